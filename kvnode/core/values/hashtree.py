"""The hash tree: the Merkle tree over all that a node holds. Two nodes find the keys in which they
differ by comparing hashes from the top.

Promises: equal contents give equal trees, in whatever order they were written; a write costs O(1)
and reads nothing back; so does the hash of a partition, also right after a million writes.
Never: hashes a value: versions do not change, so their dots name everything. Never rebalances.

    whole ring     16384 slots x 64 leaves         leaf = slot << 6 | crc32(key) & 63
    partition      a span of leaves, its root      4096 leaves when Q = 256
    branches       sixteenths of a span, and so on down to single leaves
    leaf           XOR of hash(key, digest) over its keys, 128 bits
    every span     XOR of its leaves

The leaves do not depend on Q or on who owns what: one node has one tree, and the tree of a
partition is a span of it. XOR as in Riak's TicTac trees: taking a key's old contribution out and
putting the new one in is the whole update, in the leaf and in the slot above it. A hash of hashes
would say no more: what a key adds depends on the key already. See Dynamo §4.7; Merkle 1987.
"""

from __future__ import annotations

import math
import struct
import sys
import zlib
from array import array
from binascii import crc_hqx
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import reduce
from hashlib import blake2b
from operator import xor
from typing import NamedTuple

from kvnode.protocol.ring import SLOTS, TAG_BEGINS, Partition, hash_slot

SLOT_LEAVES = 64
LEAVES = SLOTS * SLOT_LEAVES
FAN_OUT = 16
HASH_BYTES = 16
PAGE_BYTES = SLOT_LEAVES * HASH_BYTES
"""The leaves of one slot, as they are saved."""
SAMPLE_STEP = 127
"""One slot in so many is looked at for an estimate. A prime meets all partitions alike."""
ENTRIES_REMEMBERED = 512
NOTHING = bytes(HASH_BYTES)
"""The hash of an empty leaf, and of any span of only empty ones."""

Change = tuple[int, bytes, bytes, bytes]
"""A leaf, a key in it, its old digest and its new one."""
EntryChange = tuple[int, int, int]
"""A leaf, and the first words of the old and the new entry of one row; 0 for none."""
Words = tuple[int, int]
"""An entry or the hash of a leaf, as two words of 64 bits."""
Flip = tuple[int, int, int]
"""A leaf, and two words to lay over it."""

_words = struct.Struct("=QQ").unpack
_pack = struct.Struct("=QQ").pack
_EMPTY = bytes(PAGE_BYTES)
_leaf_hash = blake2b(digest_size=HASH_BYTES, person=b"kvctl-leaf")
"""Copied for each key, because making a new hash object takes as long as hashing."""


class Span(NamedTuple):
    """Consecutive leaves."""

    start: int
    size: int

    def parts(self) -> list[Span]:
        """Its sixteen equal parts; its single leaves if it has no more than sixteen."""
        step = max(1, self.size // FAN_OUT)
        return [Span(start, step) for start in range(self.start, self.start + self.size, step)]

    def is_branch_of(self, root: Span) -> bool:
        """Whether this is a branch of the tree under `root`, which has parts of its own."""
        start, size = self
        inside = root.start <= start and start + size <= root.start + root.size
        return inside and size > 1 and size & (size - 1) == 0 and start % size == 0

    def is_small_part_of(self, root: Span) -> bool:
        """Whether this is at most sixteen leaves of the tree under `root`."""
        start, size = self
        return root.start <= start < start + size <= root.start + root.size and size <= FAN_OUT


def span_of(partition: Partition, q: int) -> Span:
    """The leaves of a partition."""
    size = LEAVES // q
    return Span(partition * size, size)


def leaf_of(key: bytes) -> int:
    """The leaf of a key."""
    slot = hash_slot(key) if TAG_BEGINS in key else crc_hqx(key, 0) % SLOTS
    return slot * SLOT_LEAVES + zlib.crc32(key) % SLOT_LEAVES


def leaves_of(keys: Sequence[bytes]) -> list[int]:
    """The leaf of each key."""
    if TAG_BEGINS in b"".join(keys):
        return list(map(leaf_of, keys))
    return [crc_hqx(key, 0) % SLOTS * SLOT_LEAVES + zlib.crc32(key) % SLOT_LEAVES for key in keys]


def entry_of(key: bytes, digest: bytes) -> bytes:
    """What a key with this digest adds to its leaf."""
    hashed = _leaf_hash.copy()
    hashed.update(digest + key)
    return hashed.digest()


def contribution(key: bytes, digest: bytes) -> tuple[int, int]:
    """The same as two words of 64 bits; zero if the key has no record."""
    return _words(entry_of(key, digest)) if digest else (0, 0)


def leaf_hash(entries: Iterable[tuple[bytes, bytes]]) -> bytes:
    """The hash of a leaf that holds these keys with these digests."""
    first = second = 0
    for key, digest in entries:
        more_first, more_second = contribution(key, digest)
        first ^= more_first
        second ^= more_second
    return _pack(first, second)


class HashTree:
    """The tree of one node."""

    __slots__ = ("_entries", "_pages", "_slots", "_written", "last_changed", "second")

    def __init__(self) -> None:
        self._pages: dict[int, array[int]] = {}
        """Slot -> its leaves, two words each. A slot loses them with its last key."""
        self._slots = [0] * SLOTS, [0] * SLOTS
        """The first and the second word of each slot's hash. Invariant: the XOR of its leaves."""
        self.second = 1
        """The present second, on the scale that callers of `changed` use. It only grows."""
        self._written = [0] * SLOTS
        """Slot -> the second in which it changed last; 0 if it has not changed in this boot."""
        self.last_changed = 0
        """No slot has changed after this second."""
        self._entries: dict[bytes, Words] = {}
        """Digest and key -> their entry, for records that may be replaced soon."""

    # ---- writing ---------------------------------------------------------------------------

    def remember_entry(self, key: bytes, digest: bytes) -> Words:
        """`contribution`. A write that soon replaces this record does not hash it again."""
        if not digest:
            return 0, 0
        if len(self._entries) >= ENTRIES_REMEMBERED:
            self._entries.clear()
        name = digest + key
        hashed = _leaf_hash.copy()
        hashed.update(name)
        entry = self._entries[name] = _words(hashed.digest())
        return entry

    def change(self, key: bytes, old: bytes, new: bytes) -> None:
        """A key went from one digest to another; empty for no record."""
        self.change_all([(leaf_of(key), key, old, new)])

    def change_all(
        self, changes: Sequence[Change], replaced: list[EntryChange] | None = None
    ) -> None:
        """The same for many keys. `replaced` gets the changes of those that had a record."""
        # As `contribution`, without the calls: each write comes here.
        flips, begin = [], _leaf_hash.copy
        entries = self._entries
        for leaf, key, old, new in changes:
            if old == new:
                continue
            hashed = begin()
            hashed.update((new or old) + key)
            first, second = _words(hashed.digest())
            if old and new:
                entry = entries.pop(old + key, None) if entries else None
                if entry is None:
                    hashed = begin()
                    hashed.update(old + key)
                    entry = _words(hashed.digest())
                was_first, was_second = entry
                if replaced is not None:
                    replaced.append((leaf, was_first, first))
                first ^= was_first
                second ^= was_second
            elif old and replaced is not None:
                replaced.append((leaf, first, 0))
            flips.append((leaf, first, second))
        self.flip(flips)

    def flip(self, flips: Iterable[Flip]) -> None:
        """Lay words over their leaves, and over the slots of those."""
        pages, (firsts, seconds), written, now = (
            self._pages,
            self._slots,
            self._written,
            self.second,
        )
        self.last_changed = now
        for leaf, first, second in flips:
            slot = leaf >> 6
            page = pages.get(slot)
            if page is None:
                page = pages[slot] = array("Q", _EMPTY)
            at = (leaf & 63) * 2
            page[at] ^= first
            page[at + 1] ^= second
            firsts[slot] = word = firsts[slot] ^ first
            seconds[slot] ^= second
            written[slot] = now
            if not word and page.tobytes() == _EMPTY:
                del pages[slot]

    def begin_with(self, saved: Mapping[int, bytes]) -> None:
        """Start empty slots from these pages, for `add`. The hashes of the slots leave them out."""
        self._pages |= {slot: array("Q", page or _EMPTY) for slot, page in saved.items()}

    def add(self, other: HashTree, saved: Mapping[int, bytes]) -> None:
        """Make here all changes of another tree, which began with `saved` and is used up by this."""
        pages, (firsts, seconds) = self._pages, self._slots
        more_firsts, more_seconds = other._slots
        for slot, page in other._pages.items():
            own, base = self.page(slot), saved.get(slot, b"")
            pages[slot] = page if own == base else array("Q", _xor(own, base, page.tobytes()))
            firsts[slot] ^= more_firsts[slot]
            seconds[slot] ^= more_seconds[slot]
            self._written[slot] = self.last_changed = self.second

    def replace(self, leaf: int, entries: Iterable[tuple[bytes, bytes]]) -> bool:
        """Compute a leaf anew from its keys and their digests. True if it was wrong."""
        first, second = _words(self.hash(Span(leaf, 1)))
        new_first, new_second = _words(leaf_hash(entries))
        if (first, second) == (new_first, new_second):
            return False
        self.flip([(leaf, first ^ new_first, second ^ new_second)])
        return True

    # ---- reading ---------------------------------------------------------------------------

    def is_empty(self, leaf: int) -> bool:
        """Whether nothing is counted in a leaf."""
        page, at = self._pages.get(leaf >> 6), (leaf & 63) * 2
        return page is None or not (page[at] or page[at + 1])

    def words(self, leaf: int) -> tuple[int, int]:
        """The hash of a leaf, as `contribution` gives an entry."""
        page, at = self._pages.get(leaf >> 6), (leaf & 63) * 2
        return (page[at], page[at + 1]) if page else (0, 0)

    def has_exactly(self, leaf: int, entries: Iterable[tuple[bytes, bytes]]) -> bool:
        """Whether a leaf has these keys with these digests, and nothing else."""
        page, at = self._pages.get(leaf >> 6), (leaf & 63) * 2
        return leaf_hash(entries) == (_pack(page[at], page[at + 1]) if page else NOTHING)

    def changed(self, span: Span) -> int:
        """The second in which a span of whole slots changed last. This computes no hash."""
        start, size = span
        return max(self._written[start >> 6 : start + size >> 6])

    def hash(self, span: Span) -> bytes:
        """The hash of a span, 16 bytes. Two nodes have the same one if they hold the same there."""
        start, size = span
        assert 0 <= start < start + size <= LEAVES
        if size >= SLOT_LEAVES:
            slots = slice(start >> 6, start + size >> 6)
            return _pack(*[reduce(xor, filter(None, words[slots]), 0) for words in self._slots])
        page = self._pages.get(start >> 6)
        at = (start & 63) * 2
        return NOTHING if page is None else _sum(page[at : at + 2 * size])

    def slots(self) -> list[int]:
        """The slots that may hold anything."""
        return list(self._pages)

    def holds(self, span: Span) -> bool:
        """Whether a span holds anything."""
        return self.hash(span) != NOTHING

    def keys_in(self, span: Span) -> int:
        """Estimate the keys of whole slots from their empty leaves (linear counting).

        The result is too low if keys share a hash tag, or if hardly a leaf is empty.
        """
        slots = range(span.start >> 6, span.start + span.size >> 6)
        pages = [self._pages[slot] for slot in slots if slot in self._pages]
        sample = pages[:: 1 + len(pages) // SAMPLE_STEP]
        if not sample:
            return 0
        used = sum(SLOT_LEAVES - page[::2].count(0) for page in sample) * len(pages) / len(sample)
        return round(span.size * math.log(span.size / max(1, span.size - used)))

    def held_in(self, span: Span) -> list[int]:
        """The leaves of a span that hold anything."""
        return list(self.held_from(span.start, span.start + span.size))

    def held_from(self, start: int, end: int) -> Iterator[int]:
        """The leaves from `start` to before `end` that hold anything, one by one."""
        for slot in range(start >> 6, (end + SLOT_LEAVES - 1) >> 6):
            page, first = self._pages.get(slot), slot << 6
            if page is not None:
                # Most leaves hold nothing: not a call for each of them.
                for leaf in range(max(start, first), min(end, first + SLOT_LEAVES)):
                    at = (leaf - first) * 2
                    if page[at] or page[at + 1]:
                        yield leaf

    def slots_in(self, start: int, end: int) -> int:
        """How many of the slots of these leaves may hold anything."""
        return sum(slot in self._pages for slot in range(start >> 6, (end + SLOT_LEAVES - 1) >> 6))

    def leaves_used(self) -> int:
        """About how many leaves hold anything, by a sample of the slots."""
        pages = filter(None, map(self._pages.get, range(0, SLOTS, SAMPLE_STEP)))
        return SAMPLE_STEP * sum([len(page) // 2 - page[::2].count(0) for page in pages])

    # ---- keeping ---------------------------------------------------------------------------

    def page(self, slot: int) -> bytes:
        """The leaves of a slot, to be saved; empty if they hold nothing."""
        page = self._pages.get(slot)
        saved = b"" if page is None else page.tobytes()
        return saved if saved != _EMPTY else b""

    def load(self, slot: int, saved: bytes) -> None:
        """Bring back what `page` gave."""
        assert len(saved) == PAGE_BYTES
        page = self._pages[slot] = array("Q", saved)
        self._slots[0][slot], self._slots[1][slot] = _words(_sum(page))


def _xor(*pages: bytes) -> bytes:
    """Pages of leaves, laid over each other. Any may be empty."""
    return reduce(xor, map(int.from_bytes, pages)).to_bytes(PAGE_BYTES)


def _sum(hashes: array[int]) -> bytes:
    """The XOR of hashes of two words each. The upper half is laid over the lower one until one hash
    is left: an operation for each half, not for each hash.
    """
    left, total = len(hashes) // 2, int.from_bytes(hashes.tobytes(), sys.byteorder)
    while left > 1:
        left = left + 1 >> 1
        bits = left * HASH_BYTES * 8
        total = total >> bits ^ total & (1 << bits) - 1
    return total.to_bytes(HASH_BYTES, sys.byteorder)
