"""Sets of leaves of the hash tree, and short hashes of leaves: how a backup says what it has and wants.

Promises: both forms are sparse, and the same on every machine. Never: reads a row.

    LeafSet      slot -> 64 bits, one for each of its leaves
    LeafHashes   slot -> the first 8 bytes of the hash of each of its leaves
"""

from __future__ import annotations

from array import array
from collections.abc import Iterable, Iterator
from itertools import compress
from operator import ne

from kvnode.core.values.hashtree import SLOT_LEAVES, HashTree

LeafSet = dict[int, int]
LeafHashes = dict[int, bytes]
SHORT_BYTES = 8
NO_HASHES = bytes(SLOT_LEAVES * SHORT_BYTES)
_BITS = [1 << place for place in range(SLOT_LEAVES)]


def short_hashes(tree: HashTree) -> LeafHashes:
    """A copy of a tree's leaves."""
    pages = ((slot, tree.page(slot)) for slot in tree.slots())
    return {slot: array("Q", page)[::2].tobytes() for slot, page in pages if page}


def differing(one: bytes, other: bytes = NO_HASHES) -> int:
    """The leaves of a slot whose hashes differ; by default those that are not empty."""
    return 0 if one == other else sum(compress(_BITS, map(ne, array("Q", one), array("Q", other))))


def leaf_set(leaves: Iterable[int]) -> LeafSet:
    """The set of these leaves."""
    masks: LeafSet = {}
    for leaf in leaves:
        masks[leaf >> 6] = masks.get(leaf >> 6, 0) | _BITS[leaf & 63]
    return masks


def each_leaf(leaves: LeafSet) -> Iterator[int]:
    """The leaves of a set, in order."""
    for slot in sorted(leaves):
        mask = leaves[slot]
        while mask:
            yield slot << 6 | (mask & -mask).bit_length() - 1
            mask &= mask - 1


def overlay(hashes: LeafHashes, newer: LeafHashes, leaves: LeafSet) -> None:
    """Give these leaves the hashes that they have in `newer`."""
    for leaf in each_leaf(leaves):
        slot, start = leaf >> 6, (leaf & 63) * SHORT_BYTES
        old, new, end = hashes.get(slot, NO_HASHES), newer.get(slot, NO_HASHES), start + SHORT_BYTES
        hashes[slot] = old[:start] + new[start:end] + old[end:]


def has_leaf(leaves: LeafSet, leaf: int) -> bool:
    """Whether a set has this leaf."""
    return bool(leaves.get(leaf >> 6, 0) >> (leaf & 63) & 1)
