"""The microseconds that scripts get from `TIME`.

Promises: no two scripts of a node get the same time, and a script's time is later than that of every
script whose write it reads, at whichever node that ran. Never: follows a version that is more than
`SCRIPT_TIME_AHEAD_MS` ahead of the cluster's clock: one wrong clock must not end a lease early.

    version at 100.000 ─► a batch of three gets 100.001, 100.002, 100.003
                       ─► its write asks for a ballot above 100.003, which dates the next version
"""

from __future__ import annotations

from collections.abc import Iterable

from kvnode import config
from kvnode.protocol.types import Time, WallMillis

TICKS_PER_US = 65
"""A hybrid time counts to 65,535 within a millisecond."""


def time_of(micros: int) -> Time:
    """The hybrid time at which a microsecond begins."""
    return micros // 1000 << 16 | micros % 1000 * TICKS_PER_US


def micros_of(time: Time) -> int:
    """The microsecond in which a hybrid time lies."""
    return (time >> 16) * 1000 + min((time & 0xFFFF) // TICKS_PER_US, 999)


class ScriptClock:
    """The times that one node has given out."""

    def __init__(self) -> None:
        self._last = 0

    def reserve(
        self, count: int, wall: WallMillis, versions: Iterable[Time], again: int = 0
    ) -> int:
        """The first of so many microseconds in a row, for scripts on keys with these versions.

        again: what a discarded run of the same scripts has got. They keep it if it is late enough.
        """
        limit = (wall + config.SCRIPT_TIME_AHEAD_MS) * 1000
        first = wall * 1000
        for time in versions:
            if time >> 16 >= wall and first <= (floor := micros_of(time)) < limit:
                first = floor + 1
        if first <= again < limit:
            return again
        if first <= self._last < limit:
            first = self._last + 1
        self._last = first + count - 1
        return first
