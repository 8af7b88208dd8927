"""Lanes: this node proposes one `strong` write of a key at a time. The others wait in line.

Promises: first come, first served; each line is bounded, and so are all of them together.
Never: sends anything.

Two writes of one key at one node would outbid each other, and an outbid write often ends with an
unknown outcome. Between nodes only the habit of clients prevents that: they ask the first owner.

A round takes a trip and a commit, so a counter could count only some hundred times a second. Functions
that wait behind each other therefore share one round: the first one takes the others along as its
*riders*. To the register they are one write, with one id. That is why only writes without a name ride:
nobody can send them again.
"""

from __future__ import annotations

from collections import deque

from kvnode import config
from kvnode.core.registers.round import Round
from kvnode.protocol.messages import Put
from kvnode.protocol.transactions import INTENT_WRITES
from kvnode.protocol.types import Millis

NOBODY: deque[Round] = deque(maxlen=0)
"""The line of every key for which no write has had to wait."""


class Lanes:
    """The keys that are being written here, and the writes that wait for them."""

    def __init__(self, steps: frozenset[bytes]) -> None:
        self._shared = steps | {b"kv:exec"}
        """Functions that tell no version of the key. A value in the middle of a round has none of its own."""
        self.writing: dict[bytes, deque[Round]] = {}
        """Key that is being written -> the writes that wait. Invariant: `waiting` is the sum of
        their lengths, and a write of each key is under way; else the others would wait for nothing.
        """
        self.waiting = 0
        self.riding = 0
        """Invariant: the number of riders in all writes under way."""

    def _rides(self, one: Round) -> bool:
        """Whether a write may share a round with others."""
        ask = one.ask
        plain = (
            isinstance(ask, Put) and ask.function in self._shared and not (ask.retry or ask.author)
        )
        return plain and not ask.story

    def full(self, one: Round) -> bool:
        """Whether too many writes of its key wait for this one to join them."""
        line = self.writing.get(one.ask.key)
        if line is None:
            return False
        of_doors = self._rides(one) or one.writes[0].function in INTENT_WRITES
        return len(line) >= (config.RIDERS_MAX if of_doors else config.STRONG_LINE_MAX)

    def enter(self, one: Round) -> bool:
        """Whether a write may begin now. If not, it waits in line."""
        line = self.writing.get(one.ask.key)
        if line is None:
            self.writing[one.ask.key] = NOBODY
            return True
        if line is NOBODY:
            line = self.writing[one.ask.key] = deque()
        line.append(one)
        self.waiting += 1
        return False

    def leave(self, over: Round, now: Millis) -> Round | None:
        """A write is over. Returns the next one in line, with its riders."""
        self.riding -= len(over.riders)
        line = self.writing[over.ask.key]
        if not line:
            del self.writing[over.ask.key]
            return None
        first, riders = line.popleft(), []
        if self._rides(first):
            # They share the earliest deadline, which must not cost any of them most of its time.
            deadline, slack = first.deadline, (first.deadline - now) / 3
            room = config.RIDING_ARGUMENTS_MAX
            while (
                room > 0
                and line
                and self._rides(line[0])
                and abs(line[0].deadline - deadline) < slack
            ):
                room -= len(line[0].writes[0].args)
                riders.append(line.popleft())
                first.deadline = min(first.deadline, riders[-1].deadline)
        first.riders = tuple(riders)
        self.waiting -= 1 + len(riders)
        self.riding += len(riders)
        return first

    def check_invariants(self, under_way: list[Round]) -> None:
        """What must hold between turns, with these writes under way. Raises AssertionError."""
        writing = [one.ask.key for one in under_way]
        assert self.riding == sum(len(one.riders) for one in under_way), f"{self.riding} riders"
        if not self.writing and not writing:
            assert not self.waiting, f"{self.waiting} writes are counted, and none waits"
            return
        assert sorted(writing) == sorted(self.writing), (
            f"{writing} are being written, and the lanes of {list(self.writing)} are taken"
        )
        counted = sum(map(len, self.writing.values()))
        assert self.waiting == counted, f"{counted} writes wait, and {self.waiting} are counted"

    def overdue(self, now: Millis) -> list[Round]:
        """Take out and return the writes that have waited until their deadline."""
        late = (
            [one for line in self.writing.values() for one in line if one.deadline <= now]
            if self.waiting
            else []
        )
        for one in late:
            self.writing[one.ask.key].remove(one)
        self.waiting -= len(late)
        return late
