"""The hot cache: recently used records and registers, bounded by bytes.

Promises: never holds more than its bound and one entry; a hit costs one or two dict lookups.
Never: is asked for a key that is in a memtable.

It keeps two generations instead of a linked list. A hit in the old one moves to the young one. When
the young one has half of the bound it becomes the old one, and the old one is dropped.

What was written last is hot, too. So a memtable that was flushed takes the place of the old generation,
as it is. Keys that were written again during its flush are out of date in it. Those stand in the next
memtable, which hides them until it is flushed itself, and takes this place in turn.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.values.store import GONE
from kvnode.core.values.versions import ABSENT, Held
from kvnode.shell.sqlite.memtable import EMPTY, Emptied, Memtable

Cached = bytes | tuple[bytes]


class HotCache:
    """Records by key. A register is kept as the blob of a record, under `(key,)`: so both share one
    bound.
    """

    __slots__ = ("_bytes", "_bytes_max", "_flushed", "_old", "_room", "_young", "hits", "misses")

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._room = bytes_max // 2
        """How large the young generation may grow."""
        self._flushed = EMPTY
        """Invariant: the memtable that was flushed last, or none. Beside one, `_old` is empty."""
        self._young: dict[Cached, Held] = {}
        self._old: dict[Cached, Held] = {}
        self._bytes = 0
        """Bytes of the young generation."""
        self.hits = 0
        self.misses = 0

    def get(self, key: Cached) -> Held | None:
        """The record of a key; None if it is not here."""
        held = self._young.get(key)
        if held is None:
            held = self._take_old(key)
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
        if self._bytes > self._room:
            self._old, self._young, self._bytes = self._young, {}, 0
            self._flushed, self._room = EMPTY, self._bytes_max // 2

    def take(self, key: Cached) -> Held | None:
        """Remove the record of a key that is being written, and return it."""
        held = self._young.pop(key, None)
        if held is None:
            return self._take_old(key)
        self._bytes -= entry_bytes(key, held)
        return held

    def _take_old(self, key: Cached) -> Held | None:
        flushed = self._flushed
        if flushed is EMPTY:
            return self._old.pop(key, None)
        if isinstance(key, bytes):
            held = flushed.records.pop(key, None)
            return None if held is GONE else held
        register = flushed.registers.pop(key[0], None)
        return Held(register, ABSENT) if register else None

    def inherit(self, flushed: Memtable) -> list[Emptied]:
        """Keep the records and registers of a memtable that is in the table now, if they fit. Returns
        what nobody needs any more.
        """
        unused = self._flushed.contents if self._flushed is not EMPTY else []
        left = self._bytes_max - flushed.bytes
        if left < self._bytes:
            self._flushed, self._room = EMPTY, self._bytes_max // 2
            return unused + flushed.contents
        unused.append(self._old)
        self._flushed, self._old, self._room = flushed, {}, min(left, self._bytes_max // 2)
        return unused


def entry_bytes(key: Cached, held: Held) -> int:
    """The memory that an entry takes: its bytes, and Python's objects around them."""
    name = key if isinstance(key, bytes) else key[0]
    return len(name) + len(held.blob) + config.ENTRY_OVERHEAD_BYTES
