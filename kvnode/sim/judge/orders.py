"""Is there one order of the Redis commands on a key in which each gets the reply that it got?

Promises: the order respects time, and the order in which a client sent the commands that were
answered. A command that was refused is nowhere in it. One with an unknown outcome is anywhere after
it began, or nowhere. Never: says that there is no order before it has tried them all.

The search is that of `linear.py`, for values that are made of earlier ones. It keeps all states in
which the key may be, and does nothing before a reply forces it. Expiry is one more step, which
nobody asks for and nothing undoes. Unknown outcomes are what costs, so four things keep them cheap:

- Of two ways to one state, the one that used only some of the other's unknown commands is kept.
- Texts that no client was shown differ only in their length.
- Of unknown commands with the same words, the oldest is used first.
- A first search forgets unknown commands after a few seconds. An order that it finds is an order.
  Only if it finds none does a second one keep them for good.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Iterator, Sequence
from typing import TypeAlias

from msgspec.structs import replace

from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.linear import FOREVER, TooMuch
from kvnode.sim.judge.redis import NEVER, SECOND, RedisOp, Window, Words, carry_out

STEPS_MAX = 2_000_000
"""Steps of one search. A history that needs more is not judged."""
LINGERS = 2 * SECOND
"""How long the first search keeps an unknown command after its client has stopped waiting."""

State: TypeAlias = tuple[bytes | None, Window, int]
"""The value, when it ends, and a bit for each command that is done and still waits for its reply."""
States: TypeAlias = dict[State, list[int]]
"""State -> the least sets of unknown commands that lead to it, as bits."""


def unexplained(history: Sequence[RedisOp], most: int = STEPS_MAX) -> RedisOp | None:
    """The first command whose reply no order explains; None if the history is linearizable.

    The commands of a client must be in the order in which it sent them. Raises `TooMuch`.
    """
    ops = [op for op in history if op.fate is Fate.OK or (op.fate is Fate.UNKNOWN and op.writes)]
    ops.sort(key=lambda op: op.invoked)
    return Orders(ops, most, LINGERS).search() and Orders(ops, most, FOREVER).search()


class Orders:
    """One search through the commands of a key."""

    def __init__(self, ops: Sequence[RedisOp], most: int, lingers: int) -> None:
        self._ops = ops
        self._left = most
        self._lingers = lingers
        self._counts = any(op.words[0] == b"INCR" for op in ops)
        self._shown = sorted({op.told for op in ops if isinstance(op.told, bytes)})
        self._open: dict[int, RedisOp] = {}
        """Bit -> a command that waits for its reply, the oldest first."""
        self._unknown: dict[int, RedisOp] = {}
        """The same for commands with an unknown outcome."""
        self._states: States = {(None, NEVER, 0): [0]}

    def search(self) -> RedisOp | None:
        """The command at whose reply no state is left; None if there is none."""
        # If a call and a reply have the same time, the call comes first: they overlap.
        events = [(op.invoked, False, i) for i, op in enumerate(self._ops)]
        events += [(op.ended, True, i) for i, op in enumerate(self._ops) if op.fate is Fate.OK]
        for now, replied, i in sorted(events):
            op = self._ops[i]
            if replied:
                self._replied(1 << i, now)
                if not self._states:
                    return op
                self._forget(op.invoked - self._lingers)
            elif op.fate is Fate.OK:
                self._open[1 << i] = op
            else:
                self._unknown[1 << i] = self._alike(op)
        return None

    def _replied(self, bit: int, now: int) -> None:
        """Keep the states in which this command is done, after whatever may come before it."""
        seen, self._states = self._states, {}
        queue = deque((state, used) for state, sets in seen.items() for used in sets)
        while queue:
            state, used = queue.popleft()
            value, ends, done = state
            if done & bit:
                self._add(self._states, (value, ends, done ^ bit), used)
            elif used in seen[state]:
                queue += [step for step in self._steps(state, used, now) if self._add(seen, *step)]
        del self._open[bit]

    def _steps(self, state: State, used: int, now: int) -> Iterator[tuple[State, int]]:
        """What can happen next: the value expires, or one more command is done."""
        value, ends, done = state
        if ends[0] <= now:
            yield (None, NEVER, done), used
        clients: set[str] = set()
        for bit, op in self._open.items():
            if not done & bit and op.client not in clients:
                clients.add(op.client)
                told, after, until = carry_out(op, value, ends)
                if told == op.told and op.invoked <= ends[1]:
                    yield (self._blurred(after), until, done | bit), used
        tried: set[Words] = set()
        for bit, op in self._unknown.items():
            if not used & bit and op.words not in tried and op.invoked <= ends[1]:
                tried.add(op.words)
                _, after, until = carry_out(op, value, ends)
                yield (self._blurred(after), until, done), used | bit

    def _add(self, states: States, state: State, used: int) -> bool:
        """Add a way to a state, unless a known one can do all that it can."""
        sets = states.setdefault(state, [])
        self._left -= 1 + len(sets) // 8
        if self._left < 0:
            raise TooMuch
        for other in sets:
            if other & used == other:
                return False
        sets[:] = [other for other in sets if other & used != used]
        sets.append(used)
        return True

    def _forget(self, before: int) -> None:
        """Drop the unknown commands whose clients stopped waiting before this time."""
        old = sum(bit for bit, op in self._unknown.items() if op.ended < before)
        if old:
            self._unknown = {bit: op for bit, op in self._unknown.items() if not bit & old}
            states, self._states = self._states, {}
            for state, sets in states.items():
                for used in sets:
                    self._add(self._states, state, used & ~old)

    def _blurred(self, value: bytes | None) -> bytes | None:
        """A value, or only its length if no client was shown a text that begins with it."""
        if value is None or self._counts:
            return value
        at = bisect_left(self._shown, value)
        shown = at < len(self._shown) and self._shown[at].startswith(value)
        return value if shown else bytes(len(value))

    def _alike(self, op: RedisOp) -> RedisOp:
        """A command, with only the length of its text if no client was shown that."""
        if self._counts or op.words[0] not in (b"SET", b"APPEND"):
            return op
        name, key, text, *rest = op.words
        shown = any(text in value for value in self._shown)
        return op if shown else replace(op, words=(name, key, bytes(len(text)), *rest))
