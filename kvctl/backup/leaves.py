"""Which leaves of the hash tree a backup reads, and from which node.

Promises: of each wanted leaf, every different copy is read once. A leaf is not wanted only if every node
that has anything in it has exactly what the earlier backup was made of. Never: looks at a time.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from functools import cache, reduce
from operator import or_
from typing import NamedTuple

from kvnode.core.values.hashtree import SLOT_LEAVES
from kvnode.core.values.leafsets import NO_HASHES, LeafHashes, LeafSet, differing
from kvnode.protocol.types import NodeId


class NodeLeaves(NamedTuple):
    """The leaves of one node's snapshot."""

    hashes: LeafHashes
    hinted: LeafSet


def shares_a_leaf(first: LeafHashes, second: LeafHashes) -> bool:
    """Whether two trees have the same versions in some leaf that is not empty."""
    return any(
        differing(hashes) & ~differing(hashes, second.get(slot, NO_HASHES))
        for slot, hashes in first.items()
    )


class LeafPlan:
    """The leaves of all snapshots, beside those of an earlier backup."""

    def __init__(self, nodes: Mapping[NodeId, NodeLeaves], base: LeafHashes) -> None:
        """`base` is empty for a whole backup."""
        self._nodes = nodes
        self.damaged: LeafSet = {}
        """Leaves in which some node has a damaged row. Every node sends those."""
        self._incremental = bool(base)
        self._used = cache(differing)
        slots = set(base).union(*(part for leaves in nodes.values() for part in leaves))
        changes = ((slot, self._changed(slot, base.get(slot, NO_HASHES))) for slot in sorted(slots))
        self.wanted: LeafSet = {slot: mask for slot, mask in changes if mask}

    def _copies(self, slot: int, nodes: Collection[NodeId]) -> set[bytes]:
        return {self._nodes[node].hashes.get(slot, NO_HASHES) for node in nodes} - {NO_HASHES}

    def _hinted(self, slot: int) -> int:
        return reduce(or_, [leaves.hinted.get(slot, 0) for leaves in self._nodes.values()])

    def _changed(self, slot: int, base: bytes) -> int:
        """A node with an empty leaf adds nothing to a merge, so it makes no change unless all do."""
        changed, copies = self._hinted(slot), self._copies(slot, self._nodes)
        if len(copies) == 1:
            return changed | differing(copies.pop(), base)
        emptied = differing(base)
        for copy in copies:
            changed |= differing(copy, base) & self._used(copy)
            emptied &= ~self._used(copy)
        return changed | emptied

    def selections(self, nodes: Collection[NodeId]) -> dict[NodeId, LeafSet]:
        """What each of these nodes sends. With a node fewer, the others' sets only grow.

        A whole backup takes all that it can from the first nodes, since each sender scans its whole
        table. An incremental one costs by the leaf, and is shared evenly.
        """
        names = sorted(self._nodes)
        selections: dict[NodeId, LeafSet] = {node: {} for node in nodes}
        for slot, wanted in self.wanted.items():
            first = slot % len(names) if self._incremental else 0
            sent: list[bytes] = []
            for node in filter(nodes.__contains__, names[first:] + names[:first]):
                hashes, hinted = self._nodes[node]
                copy, mask = hashes.get(slot, NO_HASHES), 0
                if copy not in sent:
                    mask = wanted & self._used(copy)
                    for other in sent:
                        mask &= differing(copy, other) if mask else 0
                    sent.append(copy)
                if mask := mask | hinted.get(slot, 0) | self.damaged.get(slot, 0):
                    selections[node][slot] = mask
        return selections

    def alike(self, leaf: int, node: NodeId, other: NodeId) -> bool:
        """Whether two nodes have the same versions in a leaf."""
        slot, place = divmod(leaf, SLOT_LEAVES)
        first, second = (self._nodes[each].hashes.get(slot, NO_HASHES) for each in (node, other))
        return not differing(first, second) >> place & 1

    def mismatches(self, read: LeafHashes, nodes: Collection[NodeId]) -> LeafSet:
        """Leaves on which the nodes agreed, and whose rows, as they were `read`, have another hash."""
        wrong: LeafSet = {}
        for slot, wanted in self.wanted.items():
            for copy in self._copies(slot, nodes):
                if mask := wanted & differing(copy, read.get(slot, NO_HASHES)):
                    for other in self._copies(slot, self._nodes):
                        mask &= ~differing(copy, other)
                    if mask := mask & ~self._hinted(slot):
                        wrong[slot] = mask
        return wrong
