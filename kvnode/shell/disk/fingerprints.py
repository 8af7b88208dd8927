"""Fingerprints of the rows in shared leaves, by which one row is verified without reading the others.

Promises: a row passes only if the fingerprints of its leaf add up to the present hash of that leaf. So a
change that was not noted here costs a read, and lets no old row pass. Never: is stored.

A leaf's hash is the XOR of its entries (`core/values/hashtree.py`). A fingerprint is 26 bits of one entry,
so an old row passes by chance once in 67 million times for each row of its leaf.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, insort
from collections.abc import Iterable
from functools import reduce
from operator import xor

from kvnode.core.values.hashtree import SLOT_LEAVES, EntryChange

BITS = 26
MASK = (1 << BITS) - 1
_BOUNDS = [(place << BITS, place + 1 << BITS) for place in range(SLOT_LEAVES)]


class Fingerprints:
    """Those of one store. Entries and hashes are given by their first word."""

    __slots__ = ("_most", "_slots", "count")

    def __init__(self, most: int) -> None:
        self._most = most
        self._slots: dict[int, array[int]] = {}
        """Slot -> for each row the place of its leaf in the slot, and below that its fingerprint; sorted."""
        self.count = 0

    def prove(self, leaf: int, entry: int, leaf_hash: int) -> bool:
        """Whether an entry is known to be part of this hash."""
        kept = self._slots.get(leaf // SLOT_LEAVES)
        if kept is None:
            return False
        place, end = _BOUNDS[leaf % SLOT_LEAVES]
        start = bisect_left(kept, place)
        rows = kept[start : bisect_left(kept, end, start)]
        return place | entry & MASK in rows and not reduce(xor, rows, leaf_hash) & MASK

    def remember(self, leaf: int, entries: list[int]) -> None:
        """A leaf was found to consist of these entries."""
        place = leaf % SLOT_LEAVES << BITS
        kept = self._slots.pop(leaf // SLOT_LEAVES, None) or array("I")
        start, end = bisect_left(kept, place), bisect_left(kept, place + MASK + 1)
        self.count -= end - start
        rows = sorted([place | entry & MASK for entry in entries if entry])
        if len(rows) < 2 or self.count + len(rows) > self._most:
            rows = []
        kept[start:end] = array("I", rows)
        self.count += len(rows)
        if kept:
            self._slots[leaf // SLOT_LEAVES] = kept

    def follow(self, changes: Iterable[EntryChange]) -> None:
        """Note that rows were overwritten or dropped. After a new row its leaf is read again."""
        for leaf, old, new in changes:
            kept = self._slots.get(leaf // SLOT_LEAVES)
            if kept is None or not old:
                continue
            place = _BOUNDS[leaf % SLOT_LEAVES][0]
            row = place | old & MASK
            at = bisect_left(kept, row)
            if at == len(kept) or kept[at] != row:
                continue
            del kept[at]
            if new:
                insort(kept, place | new & MASK)
                continue
            self.count -= 1
            if not kept:
                del self._slots[leaf // SLOT_LEAVES]
