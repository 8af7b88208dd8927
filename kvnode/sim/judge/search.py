"""The search for an order: can a history's operations be put in one sequence that explains each reply?

Promises: the order respects real time, and what each operation requires. An operation with an unknown
outcome is anywhere after it began, or nowhere. Never: says that there is no order before it has tried
them all, or knows what an operation does: a `Model` does.

    ann  |--- put x ---|          bob  |-- get: nothing --|      cid          |-- get: x --|
    order: get nothing, put x, get x

The search is depth-first and remembers where it has been (Wing and Gong 1993, Lowe 2017). Unknown
outcomes are what costs, and three rules keep them cheap:

- Of two ways to one state, the one that has spent only some of the other's unknown operations can do
  all that the other can, so only that one is followed.
- Of unknown operations that no reply can tell apart, the oldest is used first.
- A model may say which of them can help the answered operations that are under way.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Hashable, Iterable, Iterator, Sequence
from itertools import accumulate
from operator import attrgetter, or_
from typing import NamedTuple

from msgspec import Struct

FOREVER = 1 << 62
STEPS_MAX = 10_000_000
"""Steps of one search. A history that needs more is not checked, and does not pass."""


class TooMuch(Exception):
    """The search needs more steps than it is allowed."""


class Interval[OpT](Struct, kw_only=True, eq=False):
    """An operation, and the times between which it may take effect."""

    op: OpT
    invoked: int
    ended: int
    answered: bool
    """If not, its outcome is unknown, and it may be left out."""
    writes: bool = True
    requires: Interval[OpT] | None = None
    """An operation that has taken effect before it."""
    signature: Hashable = None
    """Equal for unknown operations that no reply can tell apart."""


class Model[OpT, StateT]:
    """The sequential specification of a store."""

    initial: StateT

    def apply(self, op: OpT, state: StateT) -> StateT | None:
        """The state after an operation. None if its client would have got another reply."""
        raise NotImplementedError

    def fingerprint(self, state: StateT) -> Hashable:
        """All of a state that the replies of the history can depend on."""
        return state

    def expiries(self, state: StateT, now: int) -> Iterable[StateT]:
        """The states that can follow by this time without any operation."""
        return ()

    def useful(
        self, unknown: Iterable[Interval[OpT]], waiting: Sequence[Interval[OpT]], state: StateT
    ) -> Iterable[Interval[OpT]]:
        """The unknown operations that the answered ones under way may need next."""
        return unknown


class Prefix[StateT](NamedTuple):
    """The beginning of an order. Answered operations are numbered by their ends."""

    first: int
    """The first answered operation that it lacks."""
    ahead: int
    """Bit `i` is set if it has the answered operation `first + i`."""
    spent: int
    """A bit for each unknown operation that it has, or for which it is too late."""
    applied: int
    """The bits of those that it has, and that another operation requires."""
    state: StateT


class Search[OpT, StateT]:
    """One search through one history."""

    def __init__(
        self, history: Sequence[Interval[OpT]], model: Model[OpT, StateT], most: int = STEPS_MAX
    ) -> None:
        self._model = model
        self._steps_left = most
        by_end = sorted(history, key=attrgetter("ended"))
        self._answered = [each for each in by_end if each.answered]
        self._places = {each: place for place, each in enumerate(self._answered)}
        self._concurrent: list[list[Interval[OpT]]] = [[] for _ in self._answered]
        """For each answered operation, those that are under way at its end."""
        ends = [each.ended for each in self._answered]
        for each, place in self._places.items():
            for earlier in range(bisect_left(ends, each.invoked), place + 1):
                self._concurrent[earlier].append(each)

        unknown = [each for each in by_end if not each.answered]
        self._unknown = sorted(unknown, key=attrgetter("invoked"))
        self._bits = {each: 1 << place for place, each in enumerate(self._unknown)}
        self._required = sum({self._bits.get(e.requires, 0) for e in history if e.requires})
        ended = list(accumulate((self._bits[each] for each in unknown), or_, initial=0))
        self._closes = {
            each: ended[bisect_left(unknown, each.invoked, key=attrgetter("ended"))]
            for each in history
        }
        """Operation -> the unknown ones that cannot follow it."""
        self._seen: dict[Hashable, list[int]] = {}

    def unexplained(self) -> OpT | None:
        """The answered operation that no order gets past; None if there is an order. Raises `TooMuch`."""
        if not self._answered:
            return None
        # The most advanced prefix goes first, and among equals the one that was found first.
        queues = {0: deque([Prefix(0, 0, 0, 0, self._model.initial)])}
        at = 0
        while at >= 0:
            if not queues.get(at):
                at -= 1
                continue
            for prefix in filter(self._is_new, self._extensions(queues[at].popleft())):
                if prefix.first == len(self._answered):
                    return None
                queues.setdefault(prefix.first, deque()).append(prefix)
                at = max(at, prefix.first)
        return self._answered[max(queues)].op

    def _extensions(self, prefix: Prefix[StateT]) -> list[Prefix[StateT]]:
        """The prefixes that are longer by one operation, or by one expiry."""
        model, state = self._model, prefix.state
        now = self._answered[prefix.first].ended
        waiting = [each for each in self._concurrent[prefix.first] if self._is_due(each, prefix)]
        found = []
        for each in (*waiting, *model.useful(self._unspent(prefix, now), waiting, state)):
            self._steps_left -= 1
            if (after := model.apply(each.op, state)) is None:
                continue
            longer = self._extended(prefix, each, after)
            if not each.writes and longer.spent == prefix.spent:
                return [longer]  # a read that fits loses nothing
            found.append(longer)
        return found + [prefix._replace(state=after) for after in model.expiries(state, now)]

    def _unspent(self, prefix: Prefix[StateT], now: int) -> Iterator[Interval[OpT]]:
        """The unknown operations that may come next, and of equal ones the oldest."""
        begun = bisect_right(self._unknown, now, key=attrgetter("invoked"))
        bits = ((1 << begun) - 1) & ~prefix.spent
        signatures = set()
        while bits:
            bit = bits & -bits
            bits ^= bit
            each = self._unknown[bit.bit_length() - 1]
            signature = each if bit & self._required else each.signature or each
            if signature not in signatures and self._is_due(each, prefix):
                signatures.add(signature)
                yield each

    def _is_due(self, each: Interval[OpT], prefix: Prefix[StateT]) -> bool:
        if self._has(prefix, each):
            return False
        return each.requires is None or self._has(prefix, each.requires)

    def _has(self, prefix: Prefix[StateT], each: Interval[OpT]) -> bool:
        if not each.answered:
            return bool(prefix.applied & self._bits[each])
        offset = self._places[each] - prefix.first
        return offset < 0 or bool(prefix.ahead >> offset & 1)

    def _extended(
        self, prefix: Prefix[StateT], each: Interval[OpT], state: StateT
    ) -> Prefix[StateT]:
        first, ahead, spent, applied, _ = prefix
        if each.answered:
            ahead |= 1 << (self._places[each] - first)
        else:
            spent |= self._bits[each]
            applied |= self._bits[each] & self._required
        while ahead & 1:
            first += 1
            ahead >>= 1
        return Prefix(first, ahead, spent | self._closes[each], applied, state)

    def _is_new(self, prefix: Prefix[StateT]) -> bool:
        """Whether no known way to this state can do all that this one can."""
        first, ahead, spent, applied, state = prefix
        # To have spent an unknown operation is no loss if another one requires it.
        place = first, ahead, applied, self._model.fingerprint(state)
        ways = self._seen.setdefault(place, [])
        self._steps_left -= len(ways) // 16
        if self._steps_left < 0:
            raise TooMuch
        if any(way & spent == way for way in ways):
            return False
        ways.append(spent)
        return True
