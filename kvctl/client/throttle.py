"""Throttles: how many requests a client sends at a time to a node that may have too much to do.

Promises: a request that is kept back is sent as the node answers others, or at a random time, so
that clients which were refused together do not return together. Never: slows a client down that has
few requests in flight and was not refused.

    answered ─► room for one more each, and after a refusal for one more in eight
    refused  ─► half the room, and no request for a random time, which doubles with each refusal

TCP finds out in the same way what a network can carry: slow start, then additive increase (Jacobson
1988). When no request waits any more the throttle is dropped.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterator
from random import Random

from kvctl.client.call import BACKOFF_S, BACKOFF_S_MAX, Call

EXPIRE_S = 0.1
"""How often a throttle looks for requests whose deadline has passed. There may be very many."""


class Throttle:
    """One node that has too much to do, as this client knows it."""

    __slots__ = (
        "_expire_at",
        "_growth",
        "_in_flight",
        "_pause",
        "_refused",
        "_rests_until",
        "_rng",
        "_room",
        "held",
    )

    def __init__(self, in_flight: int, rng: Random) -> None:
        self._rng = rng
        self._room: float = max(1, in_flight)
        """How many requests may be in flight to this node. Invariant: at least one, because only
        answers make more room."""
        self._growth = 1.0
        self._in_flight = in_flight
        self._pause = BACKOFF_S
        self._refused = 0
        self._rests_until = 0.0
        self._expire_at = 0.0
        self.held: deque[Call] = deque()
        """Requests that wait, because they were refused or have not been sent yet."""

    def refuse(self, call: Call, now: float) -> None:
        """Take back a request that the node refused. It goes before those that were never sent."""
        self.held.appendleft(call)
        self._refused += 1
        if now >= self._rests_until:  # otherwise it was sent together with one refused before
            self._room = max(1.0, self._room / 2)
            self._growth = 1 / 8
            self._rests_until = now + self._pause * (1 + self._rng.random())
            self._pause = min(2 * self._pause, BACKOFF_S_MAX)

    def expire(self, now: float) -> list[Call]:
        """Remove the requests whose deadline has passed, and return them."""
        if now < self._expire_at:
            return []
        self._expire_at = now + EXPIRE_S
        late = [call for call in self.held if call.deadline <= now]
        if late:
            self.held = deque(call for call in self.held if call.deadline > now)
        return late

    def release(self, in_flight: int, now: float) -> list[Call]:
        """Remove the requests that may be sent now, and return them.

        `in_flight` is the number of requests that this node has not answered.
        """
        answered = self._in_flight - in_flight - self._refused
        self._refused = 0
        if answered > 0:
            self._room += answered * self._growth
            self._pause = BACKOFF_S
        free = int(self._room) - in_flight if now >= self._rests_until else 0
        released = [self.held.popleft() for _ in range(min(free, len(self.held)))]
        self._in_flight = in_flight + len(released)
        return released


class Throttles(dict[str, Throttle]):
    """Address -> throttle, for every node that may have too much to do."""

    @property
    def held(self) -> int:
        """How many requests wait for these nodes."""
        return sum(len(throttle.held) for throttle in self.values())

    def release(self, in_flight: Counter[str], now: float) -> Iterator[tuple[str, Call, bool]]:
        """Yield the requests that need not wait any longer, with the address of their node.

        The last part of each is False when the request has waited until its deadline, and True when
        its node has room for it now. A throttle for which nothing waits any more is dropped.
        """
        for address, throttle in list(self.items()):
            for call in throttle.expire(now):
                yield address, call, False
            for call in throttle.release(in_flight[address], now):
                yield address, call, True
            if not throttle.held:
                del self[address]
