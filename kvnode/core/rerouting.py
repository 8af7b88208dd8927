"""Rerouting: what happens to work under way when the ring changes.

Promises: in a partition whose owners or moves have changed, nothing goes on with the old ones.
Never: touches work in other partitions, except scans, which span them all.

    a get, or a put without a version     begins again, in what is left of its time
    a put that has its version            sends that version to the new owners
    an exchange, a burial of a tombstone  is dropped, and begins again by itself
    a partition that this node has come   the node does not count there until it holds everything
    to own, but does not hold
    a partition that is thinned           the same, until it has heard all owners that stay
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode.core.liveness.recovery import Recovery
from kvnode.core.registers.wiring import Registering
from kvnode.core.requests.forwarder import Forwarder
from kvnode.core.shaping import Shaping
from kvnode.core.state.dispatch import Handled, from_node
from kvnode.core.state.local import Local
from kvnode.core.state.ringchange import RingChange, RingStage, ring_hook
from kvnode.core.state.routes import Routes
from kvnode.protocol import causes
from kvnode.protocol import messages as m
from kvnode.protocol.types import Address, NodeId

Ask = Callable[[Address, m.Get | m.Put | m.Scan], object]


class Rerouting:
    """Decides where a node counts in a new ring, and begins requests again."""

    def __init__(
        self,
        local: Local,
        ask: Ask,
        *,
        shaping: Shaping,
        registering: Registering,
        recovery: Recovery,
        forwarder: Forwarder,
    ) -> None:
        """ask: acts on a request as if its client had just sent it."""
        self._local = local
        self._ask = ask
        self._shaping = shaping
        self._registering = registering
        self._recovery = recovery
        self._forwarder = forwarder

    def rows_for_nodes(self) -> tuple[Handled, ...]:
        """The messages of members, and their handlers."""
        return (from_node(m.Stale, self.on_stale),)

    @ring_hook(RingStage.VOTES)
    def on_ring(self, change: RingChange) -> None:
        """Stop counting and voting in the partitions whose data this node may lack."""
        before, changed = change.before, change.partitions
        peers = self._local.routes.peers
        gained = {p for p in changed if peers[p] is not None and before.peers[p] is None}
        thinned = {p for p in changed - gained if self._is_thinned(p, before)}
        lacking = {p for p in gained if not self._has(p, before)}
        unproven = self._recovery.mark_unproven(lacking | thinned)
        self._registering.change_owners(changed, unproven, thinned)
        if not self._local.standing.known:  # this disk may be a copy from before it owned them
            unheard = {p for p in gained - unproven if peers[p]}
            self._recovery.wait_for_owners(unheard)
            self._registering.rejoin.wait_for_owners(unheard)

    @ring_hook(RingStage.RETRIES)
    def _retry(self, change: RingChange) -> None:
        for client, ask in change.retries:
            self.again(client, ask)

    def _is_thinned(self, partition: int, before: Routes) -> bool:
        """Whether owners of a partition were removed by force, and a majority of the rest may lack
        what they helped to acknowledge. Of two owners a majority is both.
        """
        routes = self._local.routes
        return (
            routes.ring.branch != before.ring.branch
            and len(routes.peers[partition] or ()) > 1
            and not routes.known.issuperset(before.owners[partition])
        )

    def _has(self, partition: int, before: Routes) -> bool:
        """Whether this node holds everything in a partition that it has just come to own.

        That is also so if none of the former owners is left: then there is nothing to copy. But the
        owners before must have been those of the last epoch. A member on a new disk begins with the
        ring of its foundation, and may find nobody of that among the present owners.
        """
        if self._shaping.taking.proven(partition):
            return True
        routes = self._local.routes
        next_ring = routes.epoch == before.epoch + 1 and self._recovery.whole
        return next_ring and not set(before.owners[partition]).intersection(
            routes.owners[partition]
        )

    def again(self, client: Address, ask: m.Get | m.Put | m.Scan) -> None:
        """Begin a request again, in what is left of its time. A forwarded one is not forwarded a
        second time: its sender is told that the owners have changed.
        """
        if not ask.timeout_ms:  # this node or its disk stood still: a put would come too late now
            failure = causes.RING_CHANGE_TIMEOUT()
            maybe = isinstance(ask, m.Put)
            failed = m.Failed.of(failure, ask.rid, self._local.routes.epoch, maybe_applied=maybe)
            return self._local.outbox.send(client, failed)
        if isinstance(ask, m.Get | m.Put) and ask.forwarded:
            partition = self._local.routes.partition(ask.key)
            if self._local.routes.peers[partition] is None:
                return self._local.outbox.send(
                    client, m.Stale(ask.rid, self._local.routes.since[partition])
                )
        self._ask(client, ask)
        return None

    def on_stale(self, sender: NodeId, stale: m.Stale) -> None:
        """Another node knows a newer ring than this one did when it forwarded a request. Send the
        request again; if this node still lacks that ring, fetch the ring first.
        """
        asked = self._forwarder.on_stale(sender, stale.rid)
        if asked is None:
            return None
        partition = self._local.routes.partition(asked)
        if self._local.routes.since[partition] < stale.epoch:
            return self._shaping.topology.want(sender)
        for client, ask in self._forwarder.take_stale({partition}):
            self.again(client, ask)
        return None
