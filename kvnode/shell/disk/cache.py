"""The hot cache: recently used records and registers, bounded by bytes.

Promises: never holds more than its bound and one entry; a lookup costs one dict lookup for each
generation. Never: is asked for a key that is in a memtable, or has a key in two generations.

It keeps a few generations instead of a linked list. What is read from the table enters the young one, which
is closed when it has a share of the bound. The oldest generation is dropped when all are over the bound.
Shortly before that, a record that is read there moves to the young one. A register is just read again.

What was written last is hot, too. So a memtable that was flushed becomes a generation as it is, less
the keys that were written again during its flush.
"""

from __future__ import annotations

from collections.abc import Iterable, KeysView, Sequence
from itertools import filterfalse

from msgspec import Struct

from kvnode import config
from kvnode.core.values.store import GONE
from kvnode.core.values.versions import Held
from kvnode.shell.disk.memtable import Emptied, Memtable


class Generation(Struct, gc=False):
    """Entries that are dropped together."""

    records: dict[bytes, Held]
    registers: dict[bytes, bytes]
    """Empty for a key that is known to have none."""
    bytes: int


class HotCache:
    """Records and registers by key, under one bound."""

    __slots__ = ("_bytes_max", "_generations", "_lent", "_room", "_tight", "hits", "misses")

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._room = bytes_max
        """The bound less the bytes of all generations, and less what is lent."""
        self._tight = bytes_max // 8
        """With less room the oldest generation is about to be dropped."""
        self._lent = 0
        self._generations = [Generation({}, {}, 0)]
        """The young one, and then the others from the newest on."""
        self.hits = 0
        self.misses = 0

    def __len__(self) -> int:
        return sum(len(g.records) + len(g.registers) for g in self._generations)

    def get(self, key: bytes) -> Held | None:
        """The record of a key; None if it is not here."""
        for generation in self._generations:
            held = generation.records.get(key)
            if held is not None and held is not GONE:
                self.hits += 1
                if self._room < self._tight and generation is self._generations[-1]:
                    self.take(key)
                    self.put(key, held)
                return held
        self.misses += 1
        return None

    def put(self, key: bytes, held: Held) -> None:
        """Keep a record that is not here yet."""
        for generation in self._generations:
            if key in generation.records:  # a flushed memtable may have it as dropped
                self.take(key)
        self._generations[0].records[key] = held
        self._grow(len(key) + len(held.blob) + config.ENTRY_OVERHEAD_BYTES)

    def missing(self, keys: list[bytes]) -> list[bytes]:
        """Those of these keys that have no entry for a record, not even as dropped."""
        for generation in self._generations:
            if records := generation.records:
                keys = list(filterfalse(records.__contains__, keys))
        self.misses += len(keys)
        return keys

    def put_all(self, records: dict[bytes, Held]) -> None:
        """Keep records whose keys are `missing`."""
        size = sum(map(len, records)) + sum([len(held.blob) for held in records.values()])
        size += len(records) * config.ENTRY_OVERHEAD_BYTES
        if size <= self._bytes_max // 2:
            self._generations[0].records |= records
            self._grow(size)
            return
        for key, held in records.items():
            self.put(key, held)

    def take(self, key: bytes) -> Held | None:
        """Remove the record of a key that is being written, and return it."""
        for generation in self._generations:
            held = generation.records.pop(key, None)
            if held is not None:
                size = len(key) + len(held.blob) + config.ENTRY_OVERHEAD_BYTES
                generation.bytes -= size
                self._room += size
                return None if held is GONE else held
        return None

    def registers(self, keys: Sequence[bytes], *above: dict[bytes, bytes]) -> list[bytes | None]:
        """The register of each key; None where it is not here. above: memtables, the oldest first."""
        found: Iterable[bytes | None] = [None] * len(keys)
        for generation in self._generations:
            if generation.registers:
                found = map(generation.registers.get, keys, found)
        for layer in above:
            if layer:
                found = map(layer.get, keys, found)
        registers = list(found)
        # A search for None costs several times as much as `all`.
        self.hits += len(keys) if all(registers) else len(keys) - registers.count(None)
        return registers

    def put_register(self, key: bytes, register: bytes) -> None:
        """Keep a register that was looked for here in vain."""
        self.misses += 1
        self._generations[0].registers[key] = register
        self._grow(len(key) + len(register) + config.ENTRY_OVERHEAD_BYTES)

    def put_absent(self, registers: dict[bytes, bytes]) -> None:
        """Keep the empty registers of keys that are not here, and have none in the table."""
        if registers:
            self._generations[0].registers |= registers
            self._grow(sum(map(len, registers)) + len(registers) * config.ENTRY_OVERHEAD_BYTES)

    def take_register(self, key: bytes) -> bytes | None:
        """Remove the register of a key that is being written, and return it."""
        for generation in self._generations:
            if key in generation.registers:
                register = generation.registers.pop(key)
                size = len(key) + len(register) + config.ENTRY_OVERHEAD_BYTES
                generation.bytes -= size
                self._room += size
                return register
        return None

    def drop_registers(self, keys: KeysView[bytes]) -> None:
        """Remove the registers of these keys."""
        for generation in self._generations:
            for key in generation.registers.keys() & keys:
                self.take_register(key)

    def _grow(self, size: int) -> None:
        young = self._generations[0]
        young.bytes += size
        self._room -= size
        if young.bytes > self._bytes_max // 2:
            self._generations.insert(0, Generation({}, {}, 0))
            self._merge()
        if self._room < 0:
            self._evict()

    def lend(self, size: int) -> None:
        """Stay so far below the bound until the next `inherit`, because memtables are over theirs."""
        if size > self._lent:
            self._room, self._lent = self._room + self._lent - size, size
            self._evict()

    def inherit(self, flushed: Memtable) -> list[Emptied]:
        """Keep the records and registers of a memtable that is in the table now, if they fit. Returns
        what nobody needs any more.
        """
        self._room, self._lent = self._room + self._lent, 0
        if flushed.bytes + self._generations[0].bytes > self._bytes_max:
            return flushed.contents
        assert not (flushed.rewritten or flushed.rewritten_registers)
        self._generations.insert(1, Generation(flushed.records, flushed.registers, flushed.bytes))
        self._room -= flushed.bytes
        dropped = self._evict()
        self._merge()
        return dropped

    def _merge(self) -> None:
        """Join closed generations that have no more than half of the bound together. So there are few
        to look into, however small the flushes are.
        """
        generations = self._generations
        for place in range(len(generations) - 2, 0, -1):
            small, large = sorted(generations[place : place + 2], key=lambda each: each.bytes)
            if small.bytes + large.bytes <= self._bytes_max // 2:
                large.records |= small.records
                large.registers |= small.registers
                large.bytes += small.bytes
                generations[place : place + 2] = [large]

    def _evict(self) -> list[Emptied]:
        dropped: list[Emptied] = []
        generations = self._generations
        while generations[1:] and self._room < 0:
            oldest = generations.pop()
            self._room += oldest.bytes
            dropped += oldest.records, oldest.registers
        return dropped
