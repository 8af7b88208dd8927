"""The throttle of repair: how many bytes a second exchanges may send.

Promises: over any time, no more than the limit and one step of each exchange. What a step sends
beyond the limit is held against the next seconds. Never: sends or delays anything itself.
"""

from __future__ import annotations

from kvnode.protocol.types import Millis


class Throttle:
    """The bytes that all exchanges of this node have sent lately."""

    def __init__(self, per_s: int) -> None:
        """per_s: the limit, in bytes a second."""
        self._per_s = per_s
        self._second: Millis = 0.0
        self._spent = 0
        """Bytes that count against the limit of this second and the next ones."""

    def spend(self, size: int) -> None:
        """So many bytes were sent."""
        self._spent += size

    def give_back(self, size: int) -> None:
        """So many of the bytes that were spent need not be sent after all."""
        self._spent = max(0, self._spent - size)

    def allows(self, now: Millis) -> bool:
        """Whether more may be sent now."""
        seconds = int(now - self._second) // 1_000
        if seconds >= 1:
            self._spent = max(0, self._spent - seconds * self._per_s)
            self._second += seconds * 1_000
        return self._spent <= self._per_s
