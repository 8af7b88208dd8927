"""The hot cache: recently used records and registers, bounded by bytes.

Promises: never holds more than its bound and one entry; a hit costs one or two dict lookups.
Never: holds a key that is in a memtable: whoever writes a key takes it out of the cache.

It keeps two generations instead of a linked list. A hit in the old one moves to the young one. When
the young one has half of the bound it becomes the old one, and the old one is dropped.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.values.versions import Held

Cached = bytes | tuple[bytes]


class HotCache:
    """Records by key. A register is kept as the blob of a record, under `(key,)`: so both share one
    bound.
    """

    __slots__ = ("_bytes", "_half", "_old", "_young", "hits", "misses")

    def __init__(self, bytes_max: int) -> None:
        self._half = bytes_max // 2
        self._young: dict[Cached, Held] = {}
        self._old: dict[Cached, Held] = {}
        self._bytes = 0
        """Bytes of the young generation. The old one is never larger than half of the bound and one
        entry."""
        self.hits = 0
        self.misses = 0

    def get(self, key: Cached) -> Held | None:
        """The record of a key; None if it is not here."""
        held = self._young.get(key)
        if held is None:
            held = self._old.pop(key, None)
            if held is None:
                self.misses += 1
                return None
            self.put(key, held)
        self.hits += 1
        return held

    def put(self, key: Cached, held: Held) -> None:
        """Keep a record that is not here yet."""
        assert key not in self._young
        self._young[key] = held
        self._bytes += entry_bytes(key, held)
        if self._bytes > self._half:
            self._old, self._young, self._bytes = self._young, {}, 0

    def take(self, key: Cached) -> Held | None:
        """Remove the record of a key that is being written, and return it."""
        held = self._young.pop(key, None)
        if held is None:
            return self._old.pop(key, None)
        self._bytes -= entry_bytes(key, held)
        return held


def entry_bytes(key: Cached, held: Held) -> int:
    """The memory that an entry takes: its bytes, and Python's objects around them."""
    name = key if isinstance(key, bytes) else key[0]
    return len(name) + len(held.blob) + config.ENTRY_OVERHEAD_BYTES
