"""MULTI and EXEC: the queued commands as one request.

Promises: a transaction is exact: all its commands take effect at one moment. On one key they are one
function, decided in one round. Never: writes several keys: that is refused as a whole, with the reason.

A transaction may read and watch other keys than the one that it writes. Then it takes four steps:

    look    ask for the version of each key, and compare it with what WATCH was told
    link    the key that is written (`core/registers/links.py`)
    read    the other keys, if they still have those versions
    write   if the link is whole

At the moment between link and read the other keys held what was read, and nobody has seen the written
key since. So that is the moment of the transaction. If a step finds that somebody came in between,
nothing was written, and it begins anew. Without a write, look and read are enough.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from kvnode import config
from kvnode.core.functions import READS, Problem, Reply, pack_step
from kvnode.core.functions.together import LINK, LINKED
from kvnode.fronts.asking import NOT_SURE, Fan, Known, Request, Run, Then, first_problem
from kvnode.protocol.types import STRONG

SEVERAL_KEYS = Problem(
    "EXECABORT Transaction discarded because it writes several keys, and this server decides each key "
    "by itself. Send the commands without MULTI, or keep the values in one hash."
)
NOT_ONE_KEY = Problem(
    "EXECABORT Transaction discarded because one of its commands is not about a single key."
)
NOT_STRONG = Problem(
    "EXECABORT Transaction discarded because only mode strong can make it exact. "
    "Send KV.MODE strong first."
)
BUSY = Problem("TRYAGAIN Transaction discarded because other clients kept using its keys.")
UNLINKED = Problem(
    "TRYAGAIN Transaction discarded because the owners of its key did not agree in time."
)
TOO_MANY = Problem(
    f"EXECABORT Transaction discarded because it uses more than {config.KEYS_MAX} keys."
)


def transaction(parts: Sequence[Request], watched: Mapping[bytes, Reply]) -> Request:
    """The requests of the queued commands as one. `watched` may still be filled by a WATCH that is
    under way: it is read when this begins.
    """
    runs: list[Run] = []
    for part in parts:
        match part:
            case Run():
                runs.append(part)
            case Fan(several):
                runs += several
            case Known():
                continue
            case _:
                return Known(NOT_ONE_KEY)
    if any(run.mode != STRONG for run in runs):
        return Known(NOT_STRONG)
    keys = frozenset([run.key for run in runs]) | watched.keys()
    written = {run.key for run in runs if run.function not in READS}
    if len(written) > 1:
        return Known(SEVERAL_KEYS)
    if max(len(keys), len(runs) - len(parts)) > config.KEYS_MAX:
        return Known(TOO_MANY)
    if not keys:
        return Known(_apart(parts, ()))

    def begin(_: Reply) -> Request:
        problem = first_problem(list(watched.values()))
        if problem is not None:
            return Known(problem)
        tokens = {key: token for key, token in watched.items() if isinstance(token, bytes)}
        if len(keys) > 1:
            together = Spanning(runs, tokens, min(written, default=None)).look()
        else:
            (key,) = keys
            steps = [pack_step(run.function, run.args) for run in runs]
            together = Run(key, b"kv:exec", (tokens.get(key, b""), *steps))
        return Then(together, lambda replies: Known(_apart(parts, replies)))

    return Then(Known(None), begin, keys)


class Spanning:
    """A transaction over several keys. Its reply is that of `kv:exec`: one for each run, or null."""

    def __init__(self, runs: list[Run], watched: dict[bytes, bytes], written: bytes | None) -> None:
        self._runs, self._watched, self._written = runs, watched, written
        self._steps: dict[bytes, list[bytes]] = {key: [] for key in watched}
        for run in runs:
            self._steps.setdefault(run.key, []).append(pack_step(run.function, run.args))
        self._versions: dict[bytes, bytes] = {}
        self._replies: dict[bytes, tuple[Reply, ...]] = {}
        self._link = b""
        self._tries = 0

    def look(self) -> Request:
        """Begin, or begin anew."""
        self._tries += 1
        if self._tries > config.TRANSACTION_TRIES:
            return Known(BUSY)
        return self._ask([Run(key, b"kv:version") for key in self._steps], self._on_looked)

    def _ask(self, runs: list[Run], then: Callable[[dict[bytes, Any]], Request]) -> Request:
        """One step. A problem ends the transaction, and a null begins it anew."""

        def on_replies(replies: Reply) -> Request:
            if not isinstance(replies, tuple):
                return Known(replies)
            if None in replies:
                return self.look()
            return then({run.key: reply for run, reply in zip(runs, replies, strict=True)})

        return Then(Fan(tuple(runs), lambda told: first_problem(told) or tuple(told)), on_replies)

    def _on_looked(self, versions: dict[bytes, bytes]) -> Request:
        self._versions = versions
        if not self._watched.items() <= versions.items():
            return Known(None)
        if self._written is None:
            return self._read()
        return Then(Run(self._written, LINK), self._on_linked)

    def _on_linked(self, reply: Reply) -> Request:
        key = self._written
        assert key is not None
        match reply:
            case (bytes(link), bytes(before), bytes(after)):
                if self._watched.get(key, before) != before:
                    return Known(None)
                if key in self._watched:
                    self._watched[key] = after  # a key that never was has a deletion now
                self._link, self._versions[key] = link, after
                return self._read()
            case Problem(text) if not text.startswith(NOT_SURE):
                return Known(reply)
            case _:
                return Known(UNLINKED)  # whatever became of the link, nothing was written

    def _read(self) -> Request:
        others = [key for key in self._steps if key != self._written]
        if len(others) == 1 and others[0] not in self._watched:
            # The only read is itself the moment. So a key that changes all the time stops nothing.
            self._versions[others[0]] = b""
        return self._ask([Run(key, b"kv:exec", self._args(key)) for key in others], self._write)

    def _write(self, replies: dict[bytes, tuple[Reply, ...]]) -> Request:
        self._replies, key = replies, self._written
        if key is None:
            return self._end({})
        return self._ask([Run(key, LINKED, (self._link, *self._args(key)))], self._end)

    def _args(self, key: bytes) -> tuple[bytes, ...]:
        return self._versions[key], *self._steps[key]

    def _end(self, replies: dict[bytes, tuple[Reply, ...]]) -> Request:
        rest = {key: iter(each) for key, each in (self._replies | replies).items()}
        return Known(tuple(next(rest[run.key]) for run in self._runs))


def _apart(parts: Sequence[Request], replies: Reply) -> Reply:
    """One reply for each command, from one for each run."""
    if not isinstance(replies, tuple):
        return replies
    rest = iter(replies)
    shown: list[Reply] = []
    for part in parts:
        match part:
            case Known(reply):
                shown.append(reply)
            case Fan(runs, join):
                shown.append(join([next(rest) for _ in runs]))
            case _:
                shown.append(next(rest))
    return tuple(shown)
