"""The table of functions: what each protocol declares, and how the core looks it up.

Promises: the same content, arguments and time always give the same outcome, and every call gives one.
No name has two meanings. Never: knows a protocol.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Protocol

from msgspec import Struct

from kvnode import config
from kvnode.core.functions import builtin, evaluation, together
from kvnode.core.functions.content import (
    NEEDS_PAGES,
    Changes,
    Command,
    Content,
    Function,
    Outcome,
    Problem,
    Refused,
    Reply,
)
from kvnode.core.functions.paged import elements, parts
from kvnode.core.functions.replies import Replies
from kvnode.core.functions.unpacked import as_stored, with_room
from kvnode.protocol import causes
from kvnode.protocol.redis.kinds import HEAD_KINDS
from kvnode.protocol.transactions import CLIENT_READS

UNKNOWN = Outcome(Problem.of(causes.UNKNOWN_FUNCTION(), aborts=True))
"""Another node may be newer, and ask for a function that came later."""


class FunctionSet(Struct, frozen=True, kw_only=True):
    """The functions of one protocol, by the names that they have between nodes."""

    steps: Mapping[bytes, Function] = {}
    """Functions of one key that tell no version of it, so that several can share one."""
    versioned: Mapping[bytes, Function] = {}
    """Functions of one key that tell the version that it has."""
    with_cas: Mapping[bytes, Callable[[Content, Sequence[bytes], int, int], Outcome]] = {}
    """Functions of one key that are also given the version that their value will get."""
    several: Mapping[bytes, Command] = {}
    """Functions of several keys, which run under locks."""
    timed: Collection[bytes] = ()
    """Those of `several` that get the wall time as their first argument."""
    reads: Collection[bytes] = ()
    """Those that never change anything."""
    blind: Mapping[bytes, Callable[[Sequence[bytes]], bool]] = {}
    """Name -> whether with these arguments it changes a key whatever that holds."""
    unpacked: Mapping[bytes, int] = {}
    """Name -> the kind of collection that it can be given unpacked."""
    valueless: Collection[bytes] = ()
    """Those that only ask whether there is a value."""
    impatient: Collection[bytes] = ()
    """Those whose transaction is refused once it has queued for `INTENT_WAIT_MS`."""
    paged: Mapping[bytes, Function] = {}
    """Steps that only a coordinator with pages can carry out (`paged/paging.py`)."""
    on_content: Collection[bytes] = ()
    """Steps that look at nothing but value, expiry, flags and kind, which is what `kv:swap` compares."""


def always(_: Sequence[bytes]) -> bool:
    """For a function that is blind with any arguments."""
    return True


BUILTIN = FunctionSet(
    steps=builtin.SINGLE | evaluation.FUNCTIONS,
    reads=(*CLIENT_READS, builtin.READ_STORED),
    paged=parts.FUNCTIONS | elements.FUNCTIONS,
    blind={b"DEL": always},
    on_content=(b"GET", b"DEL"),
)


class KeyedStep(Protocol):
    """A step of a transaction, or a run of a front door."""

    @property
    def key(self) -> bytes: ...
    @property
    def function(self) -> bytes: ...
    @property
    def args(self) -> tuple[bytes, ...]: ...
    @property
    def more(self) -> tuple[bytes, ...]: ...


class Functions:
    """The functions of the core and of some protocols. `FunctionSet` explains the fields."""

    def __init__(self, *protocols: FunctionSet) -> None:
        sets = BUILTIN, *protocols
        self.paged = _merged(each.paged for each in sets)
        steps = _merged([*(each.steps for each in sets), dict.fromkeys(self.paged, _needs_pages)])
        combined = together.functions(steps, self.ready_for)
        self.single = _merged([steps, combined, *(each.versioned for each in sets)])
        self.several = _merged(each.several for each in sets)
        self.steps = frozenset(steps)
        self.reads = frozenset(name for each in sets for name in each.reads)
        self.on_content = frozenset(name for each in sets for name in each.on_content)
        self.impatient = frozenset(name for each in sets for name in each.impatient)
        self._timed = frozenset(name for each in sets for name in each.timed)
        self._with_cas = _merged(each.with_cas for each in sets)
        names = [*self.single, *self.several, *self._with_cas]
        assert len(set(names)) == len(names), "a name is declared for two kinds of function"
        self._blind = _merged(each.blind for each in sets)
        self._unpacked = _merged(each.unpacked for each in sets)
        self._valueless = frozenset(name for each in sets for name in each.valueless)
        self.with_pages = self.single | self.paged | parts.READ
        """In place of `single`, where heads have been opened."""
        self.on_elements = frozenset((*self._unpacked, *self.paged, *self.several))
        """Those that cannot do without the pages of a large collection."""

    def apply(
        self, name: bytes, args: Sequence[bytes], content: Content, now: int, cas: int = 0
    ) -> Outcome:
        """What a function makes of a register's content at a wall time in milliseconds.

        cas: the version that a value gets if it is written.
        """
        function = self.single.get(name)
        if function is not None:
            return function(content, args, now)
        return self._with_cas[name](content, args, now, cas) if name in self._with_cas else UNKNOWN

    def is_blind(self, name: bytes, args: Sequence[bytes]) -> bool:
        """Whether a function changes a key whatever it holds. Only these can do without consensus."""
        return name in self._blind and self._blind[name](args)

    def blind_outcome(self, name: bytes, args: Sequence[bytes], now: int) -> Outcome:
        """What a blind function answers and writes if the key has some value; nothing for the others."""
        if self.is_blind(name, args):
            return self.apply(name, args, Content(b""), now)
        return Outcome(None)

    def ready_for(
        self,
        name: bytes,
        args: Sequence[bytes],
        content: Content,
        room: int = config.PAIR_BYTES_CEILING,
    ) -> Content:
        """The content in the form that a function needs. `room`: the most bytes that its value may have."""
        if not content.kind or content.value is None or name in self._valueless:
            return content
        if self._unpacked.get(name) != content.kind:
            return as_stored(content)
        return with_room(args, content, room)

    def run(
        self,
        steps: Sequence[KeyedStep],
        contents: Mapping[bytes, Content],
        single: Callable[[KeyedStep, Content], Outcome],
        limit: int = config.TRANSACTION_BYTES,
        wall: int = 0,
    ) -> tuple[tuple[Reply, ...], Changes]:
        """The replies of all steps, and what they write. Raises `Refused` if they fail as a whole.

        single: carries out a step on one key. limit: the most bytes of replies and new values.
        """
        held, replies = dict(contents), Replies(limit)
        changed: Changes = {}
        for step in steps:
            reply, changes = self.run_step(step, held, single, wall)
            replies.count_writes(changes, changed)
            replies.add(reply)
            held |= changes
            changed |= changes
        return tuple(replies.items), {key: as_stored(content) for key, content in changed.items()}

    def run_step(
        self,
        step: KeyedStep,
        held: Changes,
        single: Callable[[KeyedStep, Content], Outcome],
        wall: int,
    ) -> tuple[Reply, Changes]:
        """One of those steps. It may unpack a collection in `held`, and its changes may be unpacked."""
        if step.function not in self.several:
            held[step.key] = content = self.ready_for(step.function, step.args, held[step.key])
            outcome = single(step, content)
            return outcome.reply, {} if outcome.content is None else {step.key: outcome.content}
        keys = (step.key, *step.more)
        held |= {key: as_stored(held[key]) for key in keys}
        try:
            _refuse_heads(keys, held)
            args = (b"%d" % wall, *step.args) if step.function in self._timed else step.args
            return self.several[step.function](keys, args, held)
        except Refused as refused:
            return refused.problem, {}


def _needs_pages(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    return Outcome(NEEDS_PAGES)


def _refuse_heads(keys: Sequence[bytes], held: Mapping[bytes, Content]) -> None:
    """A head must not be moved or copied as if it were a value."""
    if any(held[key].kind in HEAD_KINDS for key in keys):
        raise Refused(NEEDS_PAGES)


def _merged[T](tables: Iterable[Mapping[bytes, T]]) -> dict[bytes, T]:
    merged: dict[bytes, T] = {}
    for table in tables:
        assert merged.keys().isdisjoint(table), f"declared twice: {merged.keys() & table.keys()}"
        merged |= table
    return merged
