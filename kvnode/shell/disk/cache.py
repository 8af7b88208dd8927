"""The hot cache: recently used records and registers, bounded by bytes.

Promises: never holds more than its bound and one entry; a lookup costs one dict lookup for each
generation. Never: is asked for a key that is in a memtable, or has a key in two generations.

It keeps a few generations instead of a linked list. A hit in an older one moves to the young one, which
is closed when it has a share of the bound. The oldest generation is dropped when all are over the bound.

What was written last is hot, too. So a memtable that was flushed becomes a generation as it is, less
the keys that were written again during its flush.
"""

from __future__ import annotations

from msgspec import Struct

from kvnode import config
from kvnode.core.values.store import GONE
from kvnode.core.values.versions import Held
from kvnode.shell.disk.memtable import Emptied, Memtable

Cached = bytes | tuple[bytes]


class Generation(Struct, gc=False):
    """Entries that are dropped together."""

    records: dict[Cached, Held] | dict[bytes, Held]
    registers: dict[bytes, bytes]
    """Those of a flushed memtable. Registers that were read are among `records`."""
    bytes: int


class HotCache:
    """Records by key. A register is kept as the blob of a record, under `(key,)`: so both share one
    bound.
    """

    __slots__ = ("_bytes_max", "_older", "_room", "_young", "_young_bytes", "hits", "misses")

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._room = bytes_max
        """The bound less the bytes of all generations."""
        self._young: dict[Cached, Held] = {}
        self._young_bytes = 0
        self._older: list[Generation] = []
        """The newest first."""
        self.hits = 0
        self.misses = 0

    def __len__(self) -> int:
        return len(self._young) + sum(len(g.records) + len(g.registers) for g in self._older)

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

    def register(self, key: bytes) -> bytes | None:
        """The register of a key; None if it is not here. One of a flushed memtable stays there:
        most are read only to be written.
        """
        if (held := self._young.get((key,))) is None:
            for generation in self._older:
                if (register := generation.registers.get(key)) is not None:
                    self.hits += 1
                    return register
            held = self.get((key,))
        else:
            self.hits += 1
        return None if held is None else held.blob

    def take_register(self, key: bytes) -> bytes | None:
        """Remove the register of a key that is being written, and return it."""
        for generation in self._older:
            if (register := generation.registers.pop(key, None)) is not None:
                size = len(key) + len(register) + config.ENTRY_OVERHEAD_BYTES
                generation.bytes -= size
                self._room += size
                return register
        held = self.take((key,))
        return None if held is None else held.blob

    def put(self, key: Cached, held: Held) -> None:
        """Keep a record that is not here yet."""
        assert key not in self._young
        self._young[key] = held
        size = entry_bytes(key, held)
        self._young_bytes += size
        self._room -= size
        if self._young_bytes > self._bytes_max // 2:
            self._older.insert(0, Generation(self._young, {}, self._young_bytes))
            self._young, self._young_bytes = {}, 0
        if self._room < 0:
            self._evict()

    def take(self, key: Cached) -> Held | None:
        """Remove the record of a key that is being written, and return it."""
        held = self._young.pop(key, None)
        if held is None:
            return self._take_old(key)
        size = entry_bytes(key, held)
        self._young_bytes -= size
        self._room += size
        return held

    def _take_old(self, key: Cached) -> Held | None:
        for generation in self._older:
            held = generation.records.pop(key, None)  # type: ignore[arg-type]
            if held is not None:
                size = entry_bytes(key, held)
                generation.bytes -= size
                self._room += size
                return None if held is GONE else held
        return None

    def inherit(self, flushed: Memtable) -> list[Emptied]:
        """Keep the records and registers of a memtable that is in the table now, if they fit. Returns
        what nobody needs any more.
        """
        if flushed.bytes + self._young_bytes > self._bytes_max:
            return flushed.contents
        self._older.insert(0, Generation(flushed.records, flushed.registers, flushed.bytes))
        self._room -= flushed.bytes
        for key in flushed.rewritten:
            self.take_register(key[0]) if isinstance(key, tuple) else self._take_old(key)
        return self._evict()

    def _evict(self) -> list[Emptied]:
        dropped: list[Emptied] = []
        while self._older and (self._room < 0 or len(self._older) > config.CACHE_GENERATIONS):
            oldest = self._older.pop()
            self._room += oldest.bytes
            dropped += oldest.records, oldest.registers
        return dropped


def entry_bytes(key: Cached, held: Held) -> int:
    """The memory that an entry takes: its bytes, and Python's objects around them."""
    name = key if isinstance(key, bytes) else key[0]
    return len(name) + len(held.blob) + config.ENTRY_OVERHEAD_BYTES
