"""Roots: owners send each other the root hash of each partition, so that no difference stays unseen.

Promises: if two owners hold a partition differently while nobody writes to it, they know it within
seconds, whatever the reason. Never: takes a write under way for a difference; begins an exchange.
Input: RootsTold, ticks.

    later owner, at rest ─ RootsTold ─► earlier owner, at rest ─┬─ equal: no difference
                                                                └─ not equal: noted in `differing.py`

A coordinator that sees an owner miss a write notes that at once. This is for misses that nobody saw:
the coordinator was killed, or a round of a register was left half done.
"""

from __future__ import annotations

from collections import deque

from kvnode import config
from kvnode.core.healing.differing import Differing
from kvnode.core.healing.exchange import PREFIX_BYTES
from kvnode.core.state.dispatch import Handled, from_node
from kvnode.core.state.local import Local
from kvnode.core.values.hashtree import span_of
from kvnode.protocol.messages import RootHash, RootsTold
from kvnode.protocol.ring import Partition
from kvnode.protocol.types import Millis, NodeId


class Roots:
    """Sends this node's roots, and compares those it receives."""

    def __init__(self, local: Local, differing: Differing) -> None:
        self._local = local
        self._differing = differing
        self._routes = local.routes
        self._turns = self._who_is_told()
        """Peers and partitions that take turns, the next one first."""
        self._next: Millis = 0.0
        """When the next peer is told. Invariant: within the time in which all take turns."""
        self._known: dict[Partition, tuple[int, bytes]] = {}
        """Partition -> the second in which it was last looked at, and its root then. Most partitions
        rest most of the time."""
        self._tree = local.store.tree
        """The tree that those are of. A rebuilt table has a new one."""

    def rows_for_nodes(self) -> tuple[Handled, ...]:
        """The messages of members, and their handlers."""
        return (from_node(RootsTold, self.on_roots_told),)

    def _who_is_told(self) -> deque[tuple[NodeId, tuple[Partition, ...]]]:
        """Of each partition the owners in earlier places, which begin exchanges with this node."""
        me = self._local.me
        shared: dict[NodeId, list[Partition]] = {}
        for p, owners in enumerate(self._local.routes.owners):
            if me in owners:
                for peer in owners[: owners.index(me)]:
                    shared.setdefault(peer, []).append(Partition(p))
        most = config.ROOTS_TOLD_MAX
        return deque(
            (peer, tuple(found[at : at + most]))
            for peer, found in shared.items()
            for at in range(0, len(found), most)
        )

    def _root(self, partition: Partition) -> bytes:
        """The root of a partition; empty while it is being written to."""
        tree = self._local.store.tree
        if tree is not self._tree:
            self._tree = tree
            self._known.clear()
        looked_at, root = self._known.get(partition, (0, b""))
        if tree.last_changed < looked_at:
            return root
        span = span_of(partition, self._local.routes.ring.q)
        changed = tree.changed(span)
        if changed >= tree.second - 1:
            return b""
        if changed >= looked_at:
            root = tree.hash(span)[:PREFIX_BYTES]
        self._known[partition] = tree.second, root
        return root

    def on_tick(self, now: Millis) -> None:
        """Send the roots whose turn it is. All take turns within a thirtieth of a round of
        exchanges.
        """
        local = self._local
        local.store.tree.second = int(now) // 1_000 + 1
        if now < self._next:
            return
        if self._routes is not local.routes:
            self._routes, self._turns = local.routes, self._who_is_told()
        within = self._within
        each = within / max(1, len(self._turns))
        assert each > 0, "the turns of this tick would never end"
        self._next = max(self._next, now - within)  # it may have stood still for longer
        while self._next <= now:
            self._next += each
            if self._turns:
                self._tell(*self._turns[0])
                self._turns.rotate(-1)

    @property
    def _within(self) -> float:
        """The time in which all take turns, in ms."""
        interval = self._local.settings.repair_interval_ms
        return max(interval / config.ROOTS_A_ROUND, config.ROOTS_MS_MIN)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self._next <= self._local.now + self._within, f"nobody is told before {self._next}"

    def _tell(self, peer: NodeId, partitions: tuple[Partition, ...]) -> None:
        if peer not in self._local.peers.suspected:
            roots = tuple(RootHash(p, root) for p in partitions if (root := self._root(p)))
            if roots:
                self._local.outbox.tell(peer, RootsTold(roots))

    def on_roots_told(self, sender: NodeId, told: RootsTold) -> None:
        """A later owner sends its roots: compare them with those of this node."""
        owners, me = self._local.routes.owners, self._local.me
        for partition, theirs in ((root.partition, root.hash) for root in told.roots):
            if (
                not 0 <= partition < len(owners)
                or sender not in owners[partition]
                or me not in owners[partition]
            ):
                self._local.ignore("root")  # the sender, or this node, holds another ring
                continue
            pair, ours = (Partition(partition), sender), self._root(Partition(partition))
            if theirs == ours:
                self._differing.alike(pair, self._local.now)
            elif ours:
                self._differing.unlike(pair, (theirs, ours))
