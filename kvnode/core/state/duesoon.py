"""Keys that are due within a minute, so that a lock or a short session begins no pass of the sweep.

Promises: a key comes out once, at the last time that it was given. Never: holds more than
`DUE_SOON_BYTES_MAX`, or lasts longer than a boot: the sweep finds whatever is not in here.
"""

from __future__ import annotations

from collections.abc import Callable
from heapq import heappop, heappush

from kvnode import config
from kvnode.protocol.types import WallMillis


class DueSoon:
    """A priority queue of keys."""

    def __init__(self) -> None:
        self.times: dict[bytes, WallMillis] = {}
        """Key -> its time. Removing a key from here takes it out of the queue."""
        self._heap: list[tuple[WallMillis, bytes, bool]] = []
        """Invariant: has an entry for each of `times`, beside outdated ones."""
        self._bytes = 0
        """Invariant: about the memory of all entries."""

    def add(self, key: bytes, at: WallMillis, *, last: bool) -> bool:
        """Give a key its time. False if there is no room. `last` is handed back with the key."""
        if self.times.get(key) != at:
            if self._bytes >= config.DUE_SOON_BYTES_MAX:
                return False
            self.times[key] = at
            self._bytes += len(key) + config.DUE_SOON_ENTRY_BYTES
            heappush(self._heap, (at, key, last))
        return True

    def take(self, is_due: Callable[[WallMillis], bool]) -> tuple[WallMillis, bytes, bool] | None:
        """Remove the first key if its time has come. Returns its time, the key and `last`."""
        heap = self._heap
        while heap and is_due(heap[0][0]):
            entry = at, key, _ = heappop(heap)
            self._bytes -= len(key) + config.DUE_SOON_ENTRY_BYTES
            if self.times.get(key) == at:
                del self.times[key]
                return entry
        return None

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert len(self.times) <= len(self._heap), "a key would never come out"
        assert bool(self._bytes) == bool(self._heap), f"{self._bytes} bytes are counted"
