"""Keys that are due within a minute, so that a lock or a short session begins no pass of the sweep.

Promises: a key comes out once, at the last time that it was given or up to `DUE_SOON_STEP_MS` later.
Never: holds more than `DUE_SOON_BYTES_MAX`, or lasts longer than a boot: the sweep finds whatever is
not in here.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from heapq import heappop, heappush

from kvnode import config
from kvnode.protocol.types import WallMillis


class DueSoon:
    """A priority queue of keys."""

    def __init__(self) -> None:
        self.times: dict[bytes, WallMillis] = {}
        """Key -> its time. Removing a key from here takes it out of the queue."""
        self._keys: dict[WallMillis, deque[tuple[bytes, bool]]] = {}
        """Time -> its keys, and outdated ones. Invariant: none is empty."""
        self._heap: list[WallMillis] = []
        """Invariant: has each time of `_keys` once."""
        self._bytes = 0
        """Invariant: about the memory of all entries."""

    def add(self, key: bytes, at: WallMillis, *, last: bool) -> bool:
        """Give a key its time. False if there is no room. `last` is handed back with the key."""
        at += -at % config.DUE_SOON_STEP_MS
        if self.times.get(key) != at:
            if self._bytes >= config.DUE_SOON_BYTES_MAX:
                return False
            self.times[key] = at
            self._bytes += len(key) + config.DUE_SOON_ENTRY_BYTES
            if at not in self._keys:
                self._keys[at] = deque()
                heappush(self._heap, at)
            self._keys[at].append((key, last))
        return True

    def take(self, is_due: Callable[[WallMillis], bool]) -> tuple[WallMillis, bytes, bool] | None:
        """Remove the first key if its time has come. Returns its time, the key and `last`."""
        while self._heap and is_due(at := self._heap[0]):
            key, last = self._keys[at].popleft()
            if not self._keys[at]:
                del self._keys[heappop(self._heap)]
            self._bytes -= len(key) + config.DUE_SOON_ENTRY_BYTES
            if self.times.get(key) == at:
                del self.times[key]
                return at, key, last
        return None

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert len(self._keys) == len(self._heap), "a key would never come out"
        assert bool(self._bytes) == bool(self._heap), f"{self._bytes} bytes are counted"
