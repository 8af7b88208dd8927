"""Linearizability of one register with compare-and-set, as a model for `search.py`.

Promises: unknown outcomes cost little, however many there are. Never: knows how the store works.

An unknown put is tried only right before an operation that needs it: one that shows or expects its
value, or that found another value than it expected. Anywhere else it could as well be left out or
done later.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from msgspec import Struct
from msgspec.structs import replace

from kvnode.sim.judge.search import FOREVER, STEPS_MAX, Interval, Model, Search, TooMuch

ANY = b"\0any"
"""Stands for the expected value of a put that has no condition."""
RegisterState = tuple[bytes | None]
UNSEEN = b"\0unseen"


class RegisterOp(Struct, frozen=True, kw_only=True):
    """One operation on one register. No two operations put the same value."""

    number: int
    client: str
    reads: bool
    value: bytes | None
    """The value that was put or shown; None if it was deleted or absent."""
    expects: bytes | None = ANY
    """The value that must be there for a put to be done."""
    failed: bool = False
    """Whether its client was told that another value was there than it expected."""
    sure: bool = True
    """Whether its client was told anything."""
    invoked: int
    ended: int = FOREVER


def linearizable(history: Iterable[RegisterOp], most: int = STEPS_MAX) -> bool | None:
    """Whether there is an order, beginning with an empty register. None if the search takes too long."""
    intervals = [
        Interval(
            op=op,
            invoked=op.invoked,
            ended=op.ended if op.sure else FOREVER,
            answered=op.sure,
            writes=not (op.reads or op.failed),
            signature=(op.value, op.expects),
        )
        for op in _alike([op for op in history if op.sure or not op.reads])
    ]
    try:
        return Search(intervals, RegisterModel(), most).unexplained() is None
    except TooMuch:
        return None


class RegisterModel(Model[RegisterOp, RegisterState]):
    """One register."""

    initial = (None,)

    def apply(self, op: RegisterOp, state: RegisterState) -> RegisterState | None:
        allowed, value = step(op, *state)
        return (value,) if allowed else None

    def useful(
        self,
        unknown: Iterable[Interval[RegisterOp]],
        waiting: Sequence[Interval[RegisterOp]],
        state: RegisterState,
    ) -> Iterable[Interval[RegisterOp]]:
        blocked = [each.op for each in waiting if self.apply(each.op, state) is None]
        if not blocked:
            return ()
        if any(op.failed for op in blocked):
            return unknown
        unknown = list(unknown)
        wanted = {op.value if op.reads else op.expects for op in blocked}
        while more := {each.op.expects for each in unknown if each.op.value in wanted} - wanted:
            wanted |= more
        return [each for each in unknown if each.op.value in wanted]


def _alike(ops: Sequence[RegisterOp]) -> list[RegisterOp]:
    """The same operations, with one common value for all values that nobody saw or expected. Which
    of those is there makes no difference.
    """
    known = {op.value for op in ops if op.reads} | {op.expects for op in ops} | {None}
    return [op if op.value in known else replace(op, value=UNSEEN) for op in ops]


def step(op: RegisterOp, value: bytes | None) -> tuple[bool, bytes | None]:
    """Whether an operation may be done when this value is there, and which value is there
    afterwards.
    """
    if op.reads:
        return op.value == value, value
    holds = op.expects == ANY or op.expects == value
    if not op.sure:
        return holds, op.value  # a put in vain need not be done at all
    if op.failed:
        return not holds, value
    return holds, op.value
