"""The verdict on one group of keys in one stage.

Promises: each answer is judged by the promises of the mode in which it was given. Never: judges all that
mode `eventual` promises: the native clients of `native.py` do, on keys of their own.

    serializable        all answers in mode `strong`, conversions and the restore fit into one order. In it
                        a transaction has one time, and no value expires early
    backup_is_a_moment  a backup holds what the registers held at one point of such an order
    reads_are_served    no read is refused for the mode of a key
    no_lost_write       a value of mode `eventual` is there in the end, unless a write may have come after
                        it, or a conversion has kept it or said that it drops it
    converts_once       no version is copied into a register twice: that would undo what came between
    deletes_count       a delete in mode `eventual` is carried out, by a conversion too, or reported
    strays_named        a scan for strays names the strong keys with values of mode `eventual`, and no key
                        without such a value or delete
    mode_followed       where nothing breaks, a key that was strong once is served in that mode ever after,
                        and no get finds nothing in the middle of a conversion
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping

from msgspec.structs import replace

from kvnode import config
from kvnode.protocol import causes
from kvnode.protocol.backup.restores import BackupEntry, BackupValue
from kvnode.protocol.messages import Failed, Get, Got, Put, Scan, Written
from kvnode.protocol.redis.databases import client_key, stored_key
from kvnode.protocol.types import STRONG, Version
from kvnode.sim.cases.calm import is_excused
from kvnode.sim.judge.check import Violation
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.linear import ANY
from kvnode.sim.judge.redis import TTL_UNITS, ErrorReply, Words, WrongClock
from kvnode.sim.judge.search import FOREVER
from kvnode.sim.judge.transactions import FORGET, Transaction, with_window
from kvnode.sim.workloads.base import RunContext
from kvnode.sim.workloads.history import (
    UNSURE,
    ConversionRun,
    MergedKey,
    TimedBackup,
    backup_problem,
    single,
    unexplained,
)
from kvnode.sim.workloads.packets import keys_of
from kvnode.sim.workloads.shared.clients import SCRIPT
from kvnode.sim.workloads.shared.plan import SKEW_MS, database_of, has_right_clocks
from kvnode.sim.world.clients import Call
from kvnode.sim.world.clock import START, WALL, Tenths, tenths

ENDING = frozenset((FORGET, *b"DEL GETDEL RENAME RENAMENX COPY PX PXAT PEXPIRE".split()))
"""Words of a command by which a key may lose its value."""
LastReads = Mapping[bytes, tuple[Call, Call]]
"""Key -> the reads of its versions and of its register, after the faults have ended."""
CLOCKS: Tenths = tenths(2 * SKEW_MS + 10)
"""How far two clocks may be apart, unless one is wrong."""


class GroupVerdict:
    """The claims about one group."""

    def __init__(
        self, run: RunContext, group: bytes, last_reads: LastReads, strays: frozenset[bytes]
    ) -> None:
        self._run = run
        self._group = group
        self._last_reads = last_reads
        self._strays = strays
        self._record = run.records[group]
        self._transactions = run.packets.histories.get(group, [])
        self._right_clocks = has_right_clocks(run.case)
        self._keys = keys_of(group)
        restored = self._entries(self._run.restored)
        self._eventual_from = {key: 0 for key, entry in restored.items() if entry.siblings}
        """Key -> from when on it may have had mode `eventual`."""
        for call in self._record.calls:
            if isinstance(call.ask, Put) and call.ask.value is not None and call.ask.follow:
                self._eventual_from.setdefault(call.ask.key, call.invoked)
        self.history = list(self._strong_history())

    def violations(self) -> Iterator[Violation]:
        """Everything that is wrong. Raises `TooMuch`."""
        group = self._group
        if text := unexplained(self.history):
            yield Violation("serializable", group, text)
        starts = [t.invoked for t in self._transactions] + [c.invoked for c in self._record.calls]
        for backup in () if self._run.restored else self._run.backups_since(min(starts, default=0)):
            history = [*self.history, *self._refused_beside(backup)]
            if text := backup_problem(history, backup, database_of(group), self._keys):
                yield Violation("backup_is_a_moment", group, text)
        for transaction in self._transactions:
            reads = not (transaction.writes or transaction.client.startswith(SCRIPT))
            if reads and _is_refused_for_mode(transaction):
                yield Violation("reads_are_served", group, f"{transaction.commands} is refused")
        claims = {
            "no_lost_write": self._lost_values,
            "converts_once": self._second_copies,
            "deletes_count": self._lost_deletes,
            "strays_named": self._misnamed,
            "mode_followed": self._astray,
        }
        for key in self._last_reads:
            for claim, find in claims.items():
                yield from (Violation(claim, key, text) for text in find(key))

    def _entries(self, backup: TimedBackup | None) -> dict[bytes, BackupEntry]:
        own = {stored_key(database_of(self._group), key): key for key in self._keys}
        return {own[e.key]: e for e in (backup.entries if backup else ()) if e.key in own}

    def _calls(self, key: bytes) -> list[Call]:
        return [call for call in self._record.calls if call.written_key == key]

    def _writes(self, key: bytes) -> list[Call]:
        """The writes without a mode that were made, or may have been."""
        puts = (call for call in self._calls(key) if isinstance(call.ask, Put))
        return [call for call in puts if isinstance(call.result, Written) or _is_unsure(call)]

    def _runs(self, key: bytes) -> list[ConversionRun]:
        return [run for run in self._record.conversions if run.key == key]

    def _may_be_eventual(self, key: bytes, by: Tenths) -> bool:
        return self._eventual_from.get(key, by + 1) <= by

    # ---- mode strong -----------------------------------------------------------------------

    def _strong_history(self) -> Iterator[Transaction]:
        record = self._record
        for transaction in self._transactions:
            words = [word for command in transaction.commands for word in command]
            if not any(self._may_be_eventual(word, transaction.ended) for word in words) or (
                transaction.writes
                and not (_is_refused_for_mode(transaction) or left_value_alone(transaction))
            ):
                yield self._dated(transaction)
        converting = [call for run in record.conversions for call in run.calls]
        last = [register for _, register in self._last_reads.values()]
        for call in (*record.calls, *converting, *last):
            if strong := self._as_strong(call):
                conditional = call.expects is not ANY
                yield (
                    replace(strong, watched={call.written_key: call.expects})
                    if conditional
                    else strong
                )
        for flush in record.flushes:
            for key in self._keys:
                delete = single("flush", (FORGET, key), UNSURE, flush.began, flush.ended)
                yield replace(delete, lingers=not flush.finished)
        for merge in record.merges:
            yield from self._merged(merge)
        if restored := self._run.restored:
            entries = self._entries(restored).items()
            commands = tuple(_restoring(key, entry.register) for key, entry in entries)
            yield Transaction(
                client="restore",
                commands=commands,
                told=[None if words[0] == FORGET else b"OK" for words in commands],
                invoked=restored.began,
                ended=restored.ended,
            )

    def _refused_beside(self, backup: TimedBackup) -> Iterator[Transaction]:
        """The native writes that were under way at a backup, which may have them, and failed later."""
        for call in self._record.calls:
            is_refused = isinstance(call.result, Failed) and not call.result.maybe_applied
            is_beside = call.invoked <= backup.ended and (call.replied or 0) >= backup.began
            if is_refused and is_beside and (write := self._as_strong(call, unknown=True)):
                yield write

    def _merged(self, merge: MergedKey) -> Iterator[Transaction]:
        """A merge as writes of the register. An eventual value goes there if the key has become strong."""
        entry, key = merge.entry, client_key(merge.entry.key)
        strong = not self._may_be_eventual(key, merge.ended)
        for value in [entry.register] if entry.register else entry.siblings:
            words = _restoring(key, value)
            if words[0] == FORGET:
                continue
            if not merge.overwrite:
                words = (*words[:3], b"NX", *words[3:])
            if merge.written and (strong or entry.register):
                yield single("merge", words, [b"OK"], merge.began, merge.ended)
            elif merge.written is not False:
                yield single("merge", words, UNSURE, merge.began, merge.ended)
            elif strong and not value.expires_at:
                yield single("merge", words, [None], merge.began, merge.ended)

    def _dated(self, transaction: Transaction) -> Transaction:
        """A transaction whose expiries are the earliest times at which any clock shows them. Nothing
        is known of one that may have passed before it was set.
        """
        if transaction.commands[0][0] in TTL_UNITS:
            if not self._right_clocks:
                return replace(transaction, ends=(0, FOREVER))
            return with_window(
                transaction, [WrongClock(0, FOREVER, off) for off in (-CLOCKS, CLOCKS)]
            )
        if not any(b"PXAT" in words for words in transaction.commands):
            return transaction
        commands = []
        for *words, ends in transaction.commands:
            earliest = START + tenths(int(ends) - WALL) - CLOCKS
            known = transaction.fate is Fate.OK and transaction.ended < earliest
            commands.append((*words, b"%d" % (earliest * (known and self._right_clocks))))
        return replace(transaction, commands=tuple(commands))

    def _as_strong(self, call: Call, *, unknown: bool = False) -> Transaction | None:
        """A request as a transaction; None if it has not met the register."""
        request, reply, ended = call.ask, call.result, call.replied or 0
        if isinstance(request, Scan) or not (request.follow or request.mode == STRONG):
            return None
        key, told = request.key, None
        named = request.mode == STRONG and not (
            request.follow and self._may_be_eventual(key, ended)
        )
        strong = isinstance(reply, Got | Written) and (reply.register or named)
        if isinstance(request, Get):
            if not strong:
                return None
            told = call.values[0] if call.values else None
            return single("native", (b"GET", key), [told], call.invoked, ended)
        value, expires = _value_of(request)
        words: Words = (FORGET, key) if value is None else (b"SET", key, value)
        if value is not None:
            words, told = words + (b"PX", b"0") * expires, b"OK"
        client = "convert" if request.force else "native"
        if strong:
            return single(client, words, [told], call.invoked, ended)
        # A node that has forwarded a named write may have asked two owners.
        twice = isinstance(reply, Written) and request.author and not self._run.case.calm
        unknown = unknown or bool(twice) or _is_unsure(call)
        return single(client, words, UNSURE, call.invoked, ended) if unknown else None

    # ---- mode eventual ---------------------------------------------------------------------

    def _lost_values(self, key: bytes) -> Iterator[str]:
        versions = self._last_reads[key][0]
        writes, restored = self._writes(key), self._run.restored
        acknowledged: list[tuple[bytes | None, Tenths, Call | None]] = [
            (value, call.invoked, call)
            for call in filter(_is_eventual, writes)
            for value, expires in [_value_of(call.ask)]
            if not expires
        ]
        if restored and (entry := self._entries(restored).get(key)):
            acknowledged += [
                (v.value, restored.began, None) for v in entry.siblings if not v.expires_at
            ]
        for value, began, call in acknowledged:
            later = any(
                c is not call and c.ended + _lingers(_is_unsure(c)) >= began for c in writes
            )
            flushed = any(flush.ended >= began for flush in self._record.flushes)
            if value is None or later or flushed or self._is_converted(key, value):
                continue
            if value not in versions.values:
                yield f"{value!r} was written in mode eventual, and is gone: {versions.values}"

    def _is_converted(self, key: bytes, value: bytes) -> bool:
        """Whether a conversion has kept a value or said that it drops it, or has failed with it."""
        for run in self._runs(key):
            read = any(version.value == value for version in _versions_read(run))
            if read and (run.kept is None or value in (run.kept[0], *run.kept[1])):
                return True
            if any(version.value == value for version in _copies(run)):
                return True
        return False

    def _second_copies(self, key: bytes) -> Iterator[str]:
        copies = Counter((v.actor, v.time, v.value) for r in self._runs(key) for v in _copies(r))
        for (_, _, value), times in copies.items():
            if times > 1:
                yield f"{value!r} was copied into the register {times} times"

    def _lost_deletes(self, key: bytes) -> Iterator[str]:
        writes, left = self._writes(key), self._last_reads[key][1].values
        for delete in writes:
            if not _is_eventual(delete) or _value_of(delete.ask)[0] is not None:
                continue
            for run in self._runs(key):
                if _undoes(run, delete.written):
                    yield f"a conversion has kept {run.kept}, and has seen its delete"
            others = [call for call in writes if call is not delete]
            others += [c for run in self._runs(key) for c in run.calls if isinstance(c.ask, Put)]
            ends = [call.ended + _lingers(_is_unsure(call)) for call in others]
            ends += [flush.ended + _lingers(not flush.finished) for flush in self._record.flushes]
            ends += [
                t.ended + _lingers(t.fate is not Fate.OK)
                for t in self.history
                if t.possible and t.writes and t.client != "native"
                if any(key in words for words in t.commands)
            ]
            last = self._right_clocks and max(ends, default=0) + CLOCKS < delete.invoked
            if last and left and key not in self._strays:
                yield f"a delete was acknowledged, {left} is still there, and nothing reports it"

    def _misnamed(self, key: bytes) -> Iterator[str]:
        versions, register = self._last_reads[key]
        newest = max((v.time for v in versions.record if v.value is not None), default=0)
        beside = newest and any(v.value is not None or v.time >= newest for v in register.record)
        # The deletes of the first stage are not known in the second.
        deleted = bool(self._record.flushes or self._run.restored)
        deleted |= any(_value_of(call.ask)[0] is None for call in self._writes(key))
        named = key in self._strays
        if bool(beside) != named and not (named and deleted and register.values):
            yield f"it is {'not ' * (not named)}named: {versions.record} beside {register.record}"

    def _astray(self, key: bytes) -> Iterator[str]:
        """Judged until the first request that may end the value."""
        if not self._run.case.calm or self._run.restored:
            return
        ends = [
            t.invoked
            for t in (*self._transactions, *self.history)
            for words in t.commands
            if key in words and not ENDING.isdisjoint(words)
        ]
        for call in self._writes(key):
            value, expires = _value_of(call.ask)
            ends += [call.invoked] * (value is None or expires)
        calls = [call for call in self._calls(key) if all(call.ended < end for end in ends)]
        for call in calls:
            if isinstance(call.result, Failed) and is_excused(call):
                continue
            before = [c for c in calls if isinstance(c.result, Written) and c.ended < call.invoked]
            strong = isinstance(call.result, Got | Written) and call.result.register
            if not strong and any(c.written.register for c in before):
                yield f"the key is strong, and {call.ask} ended with {call.result}"
            elif before and isinstance(call.result, Got) and not call.values:
                yield f"the key has a value, and {call.ask} found none"


def _restoring(key: bytes, register: BackupValue | None) -> Words:
    if register is None or register.value is None:
        return FORGET, key
    return (b"SET", key, register.value) + (b"PX", b"0") * bool(register.expires_at)


def _value_of(request: Get | Put | Scan) -> tuple[bytes | None, bool]:
    """What a put writes, and whether that expires."""
    assert isinstance(request, Put)
    if request.function:
        return (request.args[0] if request.args else None), len(request.args) > 1
    return request.value, bool(request.expiry(0))


def _lingers(unsure: bool) -> Tenths:
    """How long after its answer a write may still be made."""
    return tenths(2 * config.BALLOT_LIFE_MS) * unsure


def _is_unsure(call: Call) -> bool:
    return call.result is None or (isinstance(call.result, Failed) and call.result.maybe_applied)


def _is_eventual(call: Call) -> bool:
    """Whether a write was acknowledged in mode `eventual`."""
    return isinstance(call.result, Written) and not call.result.register


def left_value_alone(transaction: Transaction) -> bool:
    """Whether a write says that it found a value, and has changed nothing."""
    if not isinstance(transaction.told, list) or len(transaction.told) != 1:
        return False
    words, reply = transaction.commands[0], transaction.told[0]
    if words[0] == b"INCR":
        return isinstance(reply, ErrorReply)
    return words[0] == b"SET" and words[3:] == (b"NX",) and reply is None


def _is_refused_for_mode(transaction: Transaction) -> bool:
    replies = transaction.told if isinstance(transaction.told, list) else []
    return any(
        isinstance(reply, ErrorReply) and causes.EVENTUAL_KEY.appears_in(reply.text)
        for reply in replies
    )


def _reads_of_versions(run: ConversionRun) -> list[Call]:
    return [c for c in run.calls if isinstance(c.result, Got) and not c.result.register]


def _versions_read(run: ConversionRun) -> list[Version]:
    return [version for call in _reads_of_versions(run) for version in call.record]


def _copies(run: ConversionRun) -> Iterator[Version]:
    """The versions that a conversion has written to the register.

    A merge may write the same bytes again, so what was read before the mark counts first.
    """
    for place, call in enumerate(run.calls):
        if isinstance(call.result, Written) and (value := _value_of(call.ask)[0]) is not None:
            before_mark = ConversionRun(run.key, run.calls[: place - 2])
            read = [*_versions_read(run), *_versions_read(before_mark)]
            yield {version.value: version for version in read}[value]


def _undoes(run: ConversionRun, delete: Written) -> bool:
    """Whether a conversion has kept a version although it has seen this delete of it."""
    seen = any((v.actor, v.time) == (delete.actor, delete.time) for v in _versions_read(run))
    deleted = [v.value for v in _copies(run) if delete.past.get(v.actor, 0) >= v.time]
    registers = [c for c in run.calls if isinstance(c.result, Got) and c.result.register]
    still_there = bool(registers) and any(value in deleted for value in registers[-1].values)
    return seen and still_there and run.kept is not None and run.kept[0] in deleted
