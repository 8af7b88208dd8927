"""The stricter claims on a calm run: one without faults, stops or changes of the ring.

Promises: they rest on what clients were told and when, and not on the causal histories that nodes
report. Never: judges a request that has asked for fewer replicas than the default.

    nothing_fails    no request fails, except by its own condition
    reads_are_fresh  no read shows a value that a later write or delete, acknowledged before, replaces

Redis and DynamoDB clients have the second claim from their own checkers, in every run.
`tableerrors.py` has the first claim for DynamoDB clients. A cluster that is being restored refuses
clients on purpose, so the checker of shared keys leaves out the requests that overlap the restore.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping
from itertools import accumulate

from kvnode.protocol import causes
from kvnode.protocol.messages import Error, Failed, Got, Put, Scan, Scanned, Written
from kvnode.protocol.types import Record, decode_record
from kvnode.sim.judge.check import Violation
from kvnode.sim.judge.history import Dot, dot_of
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import Tenths

CALM_OUTCOMES = {
    "answered": "a Redis command has its result",
    "watched": "a watched key has changed",
    "over_limit": "it is beyond one of the seed's tiny limits",
}


def failed_calls(calls: Iterable[Call]) -> Iterator[Violation]:
    """`nothing_fails` for native clients."""
    for call in calls:
        if call.result is None or (isinstance(call.result, Failed) and not is_excused(call)):
            key = b"" if isinstance(call.ask, Scan) else call.ask.key
            yield Violation("nothing_fails", key, f"{call.ask} ended with {call.result}")


def is_excused(call: Call) -> bool:
    """Whether a failure is to be expected. Without a mode, a context is a condition on a strong key,
    and a hedge may turn its conflict into an unknown outcome (docs/limits.md "Rarer causes").
    """
    put, failed = call.ask, call.failed
    if isinstance(put, Put) and put.condition and failed.error == Error.CONFLICT:
        return True
    if isinstance(put, Put) and put.context and failed.cause == causes.KEY_CHANGED:
        return not put.condition
    return failed.cause == causes.CLIENT_CLOSED


def is_overtaken(call: Call, calls: Iterable[Call]) -> bool:
    """Whether a write's outcome is unknown because its key became strong, and a later write of its own
    client came first (docs/limits.md).
    """
    put, reply = call.ask, call.result
    if (
        type(put) is not Put
        or type(reply) is not Failed
        or reply.cause != causes.MAYBE_MADE_IN_EVENTUAL
    ):
        return False
    return any(
        type(other.ask) is Put
        and (other.ask.key, other.ask.author) == (put.key, put.author)
        and other.ask.number > put.number
        and other.invoked <= (call.replied or 0)
        for other in calls
    )


def failed_commands(outcomes: Mapping[str, int]) -> Iterator[Violation]:
    """`nothing_fails` for Redis clients, by the counts of their outcomes."""
    for outcome, count in outcomes.items():
        if count and outcome not in CALM_OUTCOMES:
            yield Violation("nothing_fails", b"", f"{count} requests ended with {outcome}")


def stale_values(calls: Iterable[Call]) -> Iterator[Violation]:
    """`reads_are_fresh`. Each value of a key must be written by one call."""
    writes: dict[bytes, list[Call]] = {}
    reads: list[tuple[Call, bytes, Record]] = []
    for call in calls:
        request, reply = call.ask, call.result
        if (request.w if isinstance(request, Put) else request.r) == 1:
            continue
        if isinstance(reply, Written):
            writes.setdefault(call.written_key, []).append(call)
        elif isinstance(reply, Got):
            reads.append((call, call.written_key, call.record))
        elif isinstance(reply, Scanned):
            reads += [(call, row.key, decode_record(row.record)) for row in reply.rows]
    replacements = {key: Replacements(calls) for key, calls in writes.items()}
    for read, key, record in reads:
        for value in replacements[key].stale(record, read.invoked) if key in writes else ():
            text = f"read {read.ask.rid} shows {value!r}, which was replaced before it began"
            yield Violation("reads_are_fresh", key, text)


class Replacements:
    """The acknowledged writes of one key. One with a context replaces what that has seen. One without
    replaces all that was acknowledged before it began, unless it asks for siblings.
    """

    def __init__(self, writes: list[Call]) -> None:
        self._acknowledged: dict[bytes | None, Tenths] = {}
        self._seen_by: dict[Dot, Tenths] = {}
        blind = []
        for call in sorted(writes, key=lambda call: call.ended):
            put = call.ask
            assert isinstance(put, Put)
            self._acknowledged[put.args[0] if put.args else put.value] = call.ended
            for dot in call.saw:
                self._seen_by.setdefault(dot, call.ended)
            if not (put.context or put.siblings):
                blind.append(call)
        self._blind_ends = [call.ended for call in blind]
        self._latest_begin = list(accumulate((call.invoked for call in blind), max, initial=0))

    def stale(self, record: Record, at: Tenths) -> Iterator[bytes]:
        """The values of a record that were replaced before this time."""
        began = self._latest_begin[bisect_left(self._blind_ends, at)]
        for version in record:
            overwritten = self._acknowledged.get(version.value, at) < began
            seen = self._seen_by.get(dot_of(version), at) < at
            if version.value is not None and (overwritten or seen):
                yield version.value
