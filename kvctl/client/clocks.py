"""Clocks: the client's own, and what it knows of the nodes' clocks.

A put carries the time at which it expires, by the clock of the node that receives it, so a put that
has lain in a socket for minutes is not applied. The name of a write carries the time of day. A
client reads both from a node's answer to `Hello`, and counts on from there by its own clock.

Clocks drift, so a reading expires. An answer tells the time at which it was sent, so a reading is
behind by as long as the answer took to be read. If it may have lain unread, it serves only the calls
that had begun when it was asked for.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from math import inf
from typing import NamedTuple

from kvnode.protocol.requests import Welcome

monotonic: Callable[[], float] = partial(
    time.clock_gettime, getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
)
"""The client's one clock, in seconds. Unlike `time.monotonic` it goes on while the machine is
suspended, and libraries that freeze time in tests leave it alone."""

FRESH_S = 0.25
"""An answer that took longer than this is slow."""
RENEW_S, EXPIRES_S = 30.0, 60.0
"""The age of a reading at which a put asks for a new one, and at which it has to wait for that."""


class ClockReading(NamedTuple):
    """Another clock, relative to the client's."""

    ahead_ms: float
    renew_at: float
    expires_at: float
    """It serves the calls that have begun before this time."""


UNKNOWN = ClockReading(0.0, -inf, -inf)


class Clocks:
    """The readings of one session."""

    __slots__ = ("_alive_at", "_awake_since", "_polled_at", "_questions", "date", "nodes")

    def __init__(self) -> None:
        self.nodes: dict[str, ClockReading] = {}
        """Address -> the steady clock of that node. Deadlines go by it."""
        self.date = UNKNOWN
        """The time of day. Invariant: it expires no earlier than any of `nodes`."""
        self._questions: dict[str, dict[int, float]] = {}
        """Address -> request id of each question without an answer -> when it was asked."""
        self._alive_at: dict[str, float] = {}
        """Address -> when the latest question was asked that it has answered."""
        self._polled_at = -inf
        self._awake_since = -inf
        """Since when the client has looked for answers without a pause."""

    def polls(self, now: float) -> None:
        """Note that the client looks for answers."""
        if now - self._polled_at > FRESH_S:
            self._awake_since = now
        self._polled_at = max(now, self._polled_at)

    def wall_ms(self, now: float) -> int:
        """The time of day, by the cluster's clocks."""
        return int(now * 1000 + self.date.ahead_ms)

    def knows(self, address: str, now: float) -> bool:
        """Whether there is a reading of this node's clock that has not expired."""
        return now < self.nodes.get(address, UNKNOWN).expires_at

    def age(self, address: str, now: float) -> float:
        """How old the reading of this node's clock is."""
        return now + EXPIRES_S - self.nodes.get(address, UNKNOWN).expires_at

    def has_just_asked(self, address: str, now: float) -> bool:
        """Whether a fresh answer of this node may still come."""
        return any(now - asked <= FRESH_S for asked in self._questions.get(address, {}).values())

    def has_answered_since(self, address: str, since: float) -> bool:
        """Whether this node has answered a question that was asked at this time or later."""
        return self._alive_at.get(address, -inf) >= since

    def is_question(self, address: str, rid: int) -> bool:
        """Whether this is the id of an unanswered question to this node."""
        return rid in self._questions.get(address, ())

    def ask(self, address: str, rid: int, now: float) -> None:
        """Note that a node is being asked for the time."""
        earlier = self._questions.get(address, {})
        recent = {each: asked for each, asked in earlier.items() if now - asked < EXPIRES_S}
        self._questions[address] = recent | {rid: now}

    def learn(self, address: str, welcome: Welcome, now: float) -> None:
        """Take the time from a node's answer."""
        self.polls(now)
        asked = self._questions.get(address, {}).pop(welcome.rid, -inf)
        self._alive_at[address] = max(asked, self._alive_at.get(address, -inf))
        fresh = now - asked <= FRESH_S
        read_at_once = fresh or self._awake_since - asked <= FRESH_S
        steady = ClockReading(
            ahead_ms=welcome.wall_ms - now * 1000,
            renew_at=now + RENEW_S if fresh else asked,
            expires_at=now + EXPIRES_S if read_at_once else asked + FRESH_S,
        )
        # Where the wall clock was wrong when the node started, its steady clock stays wrong. So that
        # is the time of day only for want of another.
        date = steady._replace(ahead_ms=(welcome.date_ms or welcome.wall_ms) - now * 1000)
        known = self.nodes.get(address, UNKNOWN)
        if fresh or _improves(steady, known, now):
            self.nodes[address] = steady
        if date.expires_at < self.date.expires_at:
            return
        due = fresh or now >= self.date.renew_at
        if now >= self.date.expires_at or (due and welcome.date_ms):
            self.date = date
        else:
            self.date = self.date._replace(expires_at=date.expires_at)

    def forget(self, address: str) -> None:
        """The clock of this node may have changed: it is asked for the time before the next put."""
        self.nodes.pop(address, None)
        self._questions.pop(address, None)


def _improves(slow: ClockReading, known: ClockReading, now: float) -> bool:
    """Whether a slow reading is better than the known one. No reading is ahead of its clock."""
    needed = now >= known.expires_at or slow.ahead_ms > known.ahead_ms
    return needed and slow.expires_at > known.expires_at
