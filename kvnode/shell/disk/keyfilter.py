"""The key filter: tells without the disk that a key has no record, or no register.

Promises: it never denies a row that is there. Never: grows. `sqlite/filtersweep.py` clears the bits of
dropped rows.

Each leaf has one byte for its records and one for its registers. A key sets two bits of it, as in a
blocked Bloom filter. Of new keys 9 % pass it at a million rows of a kind, and half at five million.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import combinations
from zlib import crc32

from kvnode.core.values.hashtree import LEAVES, SLOT_LEAVES, leaves_of

RECORDS, REGISTERS = 0, LEAVES
"""Where the bytes of each kind of row begin."""
CHUNK_BYTES = 4_096
CHUNKS = 2 * LEAVES // CHUNK_BYTES
"""It is saved in so many chunks, each when it has changed."""
ANY_KEY = 0xFF
MASKS = tuple(1 << low | 1 << high for low, high in combinations(range(8), 2))
"""The bits that a key may set. Their order is part of the format."""
_MASK_COUNT = len(MASKS)
_USED = re.compile(rb"[^\0]")


def mask_of(key: bytes) -> int:
    """The bits of a key, by that part of its checksum which has not chosen its leaf."""
    return MASKS[crc32(key) // SLOT_LEAVES % _MASK_COUNT]


class KeyFilter:
    """The filter of one store. One thread changes it; others take a `copy`."""

    __slots__ = ("bits",)

    def __init__(self, bits: bytearray | None = None) -> None:
        self.bits = bytearray(2 * LEAVES) if bits is None else bits

    def copy(self) -> KeyFilter:
        """The filter as it is now."""
        return KeyFilter(self.bits.copy())

    def may_have(self, kind: int, key: bytes, leaf: int) -> bool:
        """False only if this key has no row of this kind."""
        bits = self.bits[kind + leaf]
        return bits != 0 and bits | mask_of(key) == bits

    def passing(self, kind: int, keys: Sequence[bytes]) -> dict[bytes, int]:
        """Those of these keys that `may_have` a row of this kind, each with its leaf."""
        bits = self.bits
        return {
            key: leaf
            for key, leaf in zip(keys, leaves_of(keys), strict=True)
            if (used := bits[kind + leaf]) and used | mask_of(key) == used
        }

    def is_alone(self, key: bytes, leaf: int) -> bool:
        """Whether this key is very likely the only one in its leaf."""
        return self.bits[RECORDS + leaf] | self.bits[REGISTERS + leaf] == mask_of(key)

    def add(self, kind: int, key: bytes, leaf: int) -> None:
        """Note that a key has a row."""
        self.bits[kind + leaf] |= mask_of(key)

    def add_all(self, kind: int, keys: Iterable[bytes], leaves: Mapping[bytes, int]) -> None:
        """The same for many keys."""
        bits = self.bits
        for key in keys:
            bits[kind + leaves[key]] |= mask_of(key)

    def in_used_leaves(self, leaves: Mapping[bytes, int]) -> dict[bytes, int]:
        """Those of these keys, each with its leaf, whose leaf may have a row."""
        bits = self.bits
        return {key: leaf for key, leaf in leaves.items() if bits[leaf] or bits[REGISTERS + leaf]}

    def first_used(self, start: int, end: int) -> int | None:
        """The offset of the first byte from `start` to before `end` that has a bit set."""
        found = _USED.search(self.bits, start, end)
        return found.start() if found else None

    def register_leaves(self, start: int, end: int) -> Iterator[int]:
        """The leaves from `start` to before `end` that may have a register, in order."""
        while found := _USED.search(self.bits, REGISTERS + start, REGISTERS + min(end, LEAVES)):
            start = found.end() - REGISTERS
            yield start - 1

    @property
    def any_records(self) -> bool:
        """False only if there is no record."""
        return self.bits.count(0, RECORDS, REGISTERS) < LEAVES

    @property
    def any_registers(self) -> bool:
        """False only if there is no register."""
        return self.bits.count(0, REGISTERS) < LEAVES

    def chunk(self, number: int) -> bytearray:
        """The bytes of one chunk."""
        return self.bits[number * CHUNK_BYTES : (number + 1) * CHUNK_BYTES]

    def put(self, number: int, chunk: bytes) -> None:
        """Replace one chunk."""
        self.bits[number * CHUNK_BYTES : (number + 1) * CHUNK_BYTES] = chunk

    def changed_since(self, earlier: KeyFilter | None) -> dict[int, bytearray]:
        """The chunks that differ from those of another filter, by number. Without one, all."""
        chunks = enumerate(map(self.chunk, range(CHUNKS)))
        return {n: ours for n, ours in chunks if earlier is None or ours != earlier.chunk(n)}

    def merge(self, chunks: Mapping[int, bytearray]) -> None:
        """Add all keys of these chunks."""
        for number, theirs in chunks.items():
            both = int.from_bytes(self.chunk(number)) | int.from_bytes(theirs)
            self.put(number, both.to_bytes(CHUNK_BYTES))
