"""The held ring: which ring this node goes by, and how a new ring gets to all members.

Promises: a ring is durable on this disk before the node acts by it; a node that was away, for
however long, gets the latest ring from any member that has it; a node that was removed learns it,
and serves nothing. Never: goes back an epoch; holds a ring that was not chosen (`decree.py`); goes
on once it is certain that other members hold a different ring of its own epoch
(`state/witnesses.py`): the owners that a write needs would depend on the node it comes to.
Input: AskRing, RingTold, epochs that other members mention, ticks.

    a ring is chosen           ─► RingTold ─► all old and new members
    a later epoch is mentioned ─► AskRing ─► RingTold ─► noted on disk ─► durable ─► held
    once a second              ─► AskRing to a random member, in case a message was lost

A ring of another *branch* (`kvctl cluster force-remove`) is taken over only by nodes that it names,
as members or as removed, and by nodes that stand outside.
"""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b

import msgspec

from kvnode import config
from kvnode.core.placement.transitions import changed
from kvnode.core.state.local import Local
from kvnode.core.state.routes import Routes
from kvnode.core.state.witnesses import Witnesses
from kvnode.core.values.store import Store
from kvnode.protocol import events
from kvnode.protocol.ring import Ring
from kvnode.protocol.topology import AskRing, RingTold
from kvnode.protocol.types import Millis, NodeId

RING = "ring"
"""Fact: the ring held, or about to be."""
BEFORE = "ring-before"
"""Fact: the ring held while that one is on its way; empty once what follows from the change is
noted, too."""


def held_ring(store: Store, founding: Ring) -> Ring:
    """The ring that a node starts with: the last one on its disk, or else the one that it was
    founded with, or was given when it first asked.
    """
    fact = store.fact(BEFORE) or store.fact(RING)
    noted = msgspec.msgpack.decode(fact, type=Ring) if fact else founding
    return noted if noted.epoch >= founding.epoch else founding


def pending_ring(store: Store) -> Ring | None:
    """The ring that a node installs in its first turn, if it stopped while it changed to that."""
    return msgspec.msgpack.decode(store.fact(RING), type=Ring) if store.fact(BEFORE) else None


def removal(ring: Ring, node: NodeId) -> str:
    """What a removed member says as it stops, or does not start."""
    return events.NODE_REMOVED(node=node, cluster=ring.cluster, epoch=ring.epoch).text


class HeldRing:
    """The ring that one node holds."""

    def __init__(
        self,
        local: Local,
        *,
        staged: Callable[[], bytes],
        on_ring: Callable[[Routes, frozenset[int]], None],
        on_doubt: Callable[[NodeId, str, str], None],
    ) -> None:
        """`staged`: the hash of the staged changes that this node knows. `on_ring` is told when
        another ring is held: the routes before, and the partitions that changed. `on_doubt` is told
        of each claim of a member (who, in which message, what) that another ring of this epoch was
        chosen, while no other member has seconded it.
        """
        self._local = local
        self._outbox = local.outbox
        self._coming: Ring | None = None
        """A ring that is noted, but not durable yet. Invariant: it is later than the one held."""
        self._asked: dict[NodeId, Millis] = {}
        self._next_ask: Millis = 0.0
        self._staged = staged
        self._on_ring = on_ring
        self._on_doubt = on_doubt
        self.removed = ""
        """Why this node is no member any more; empty if it is one, or may become one."""
        self.rival = ""
        """Why this node must stop: others hold a different ring of its epoch. Empty in good times.
        """
        self._witnesses = Witnesses(local)
        self._hash: tuple[Ring, bytes] | None = None
        """A ring, and its hash."""
        self.left = False
        """Whether this node left as it was asked to, with nothing left to do."""
        self._judge()

    # ---- spreading -------------------------------------------------------------------------

    def want(self, node: NodeId) -> None:
        """This member holds a later ring: fetch it."""
        now = self._local.now
        if (
            now - self._asked.get(node, -config.RING_WANT_MS) >= config.RING_WANT_MS
            and node != self._local.me
        ):
            self._asked[node] = now
            self._ask(node)

    def _ask(self, node: NodeId) -> None:
        ring = self._local.routes.ring
        self._outbox.tell(
            node, AskRing(ring.branch, ring.epoch, self._staged(), self._hash_of(ring))
        )

    def _hash_of(self, ring: Ring) -> bytes:
        if self._hash is None or self._hash[0] is not ring:
            self._hash = ring, blake2b(msgspec.msgpack.encode(ring), digest_size=8).digest()
        return self._hash[1]

    def on_ask_ring(self, sender: NodeId, ask: AskRing) -> None:
        """Another node says which ring it holds. Send ours if it is behind, fetch its ring if this
        node is.
        """
        ring = self._local.routes.ring
        if ask.ring and ask.ring == self._hash_of(ring):
            self._witnesses.vouch(sender)
        if ask.branch != ring.branch or ask.epoch < ring.epoch:
            self._outbox.send(sender, RingTold(ring))
        elif ask.epoch > ring.epoch:
            self.want(sender)
        elif ask.ring not in (b"", self._hash_of(ring)):
            self._outbox.send(sender, RingTold(ring))

    def announce(self, ring: Ring) -> None:
        """A ring was chosen: send it to all old and new members, and hold it."""
        names = {member.id for member in ring.members} | set(self._local.routes.members)
        for node in sorted(names - {self._local.me}):
            self._outbox.send(node, RingTold(ring))
        if self._newer(ring, self._coming or self._local.routes.ring):
            self._take(ring)

    # ---- taking a ring ---------------------------------------------------------------------

    def on_ring_told(self, sender: NodeId, told: RingTold) -> None:
        """Another node holds this ring: it was chosen."""
        if self._newer(told.ring, self._coming or self._local.routes.ring):
            self._take(told.ring)
        else:
            self._look_at_rival(sender, told.ring)
            self._look_at_branch(sender, told.ring)

    def _take(self, ring: Ring) -> None:
        """Note a ring; it is held once that is durable."""
        self._coming = ring
        self._outbox.note(RING, msgspec.msgpack.encode(ring))
        self._outbox.note(BEFORE, msgspec.msgpack.encode(self._local.routes.ring))
        self._outbox.when_durable(self._on_noted, ring)

    def _on_noted(self, ring: Ring) -> None:
        if ring is self._coming:
            self._coming = None
            if self._newer(ring, self._local.routes.ring):
                self._install(ring)

    def _look_at_rival(self, sender: NodeId, ring: Ring) -> None:
        """If a member holds a different ring of the same epoch, the cluster is in two. This node
        stops once that is certain: only an operator can say which side is right.
        """
        held = self._local.routes.ring
        same = (ring.cluster_id, ring.branch, ring.epoch) == (
            held.cluster_id,
            held.branch,
            held.epoch,
        )
        if same and ring != held and held.member(sender) is not None:
            why = (
                f"{sender} holds another ring of epoch {ring.epoch} than {self._local.me}: the "
                f"cluster has split in two. "
                "Leave one side down, start the other, and there `kvctl cluster force-remove` "
                "those that are down"
            )
            self._witnesses.accuse(sender, why)
            self.rival = self._witnesses.verdict
            if not self.rival:
                self._on_doubt(sender, "RingTold", why)
                for member in sorted(self._witnesses.awaited):
                    self.want(member)

    def _look_at_branch(self, sender: NodeId, ring: Ring) -> None:
        """If a forced removal was a mistake, both sides may serve. With rings of one epoch neither
        gives way, and an operator must hear of it.
        """
        held, me = self._local.routes.ring, self._local.me
        named = ring.member(me) is not None or any(former.id == me for former in ring.removed)
        if named and ring.branch != held.branch and ring.epoch == held.epoch:
            text = "members were removed by force, but are still running. Stop one of the two sides"
            self._on_doubt(
                sender, "RingTold", f"a forced removal separates its ring from ours: {text}"
            )

    def _newer(self, ring: Ring, held: Ring) -> bool:
        me = self._local.me
        if ring.cluster_id != held.cluster_id or ring.q != held.q or ring.epoch <= held.epoch:
            return False
        concerned = ring.member(me) is not None or any(former.id == me for former in ring.removed)
        # A node that stands outside owns nothing in either branch, and follows the one it hears of.
        return ring.branch == held.branch or concerned or held.member(me) is None

    def go_on(self) -> None:
        """The first turn begins. If a crash came between noting a ring and acting by it, do that
        now.
        """
        if ring := pending_ring(self._local.store):
            self._install(ring)

    def _install(self, ring: Ring) -> None:
        local, before = self._local, self._local.routes
        assert ring.epoch > before.epoch, f"from epoch {before.epoch} back to {ring.epoch}"
        self._outbox.note(BEFORE, b"")
        local.routes = Routes(ring, local.me)
        local.peers.prefer_rack(local.routes)
        self.left = local.me in before.ring.leaving and local.me not in before.ring.lost
        local.event(
            events.RING_CHANGED(epoch=ring.epoch, members=len(ring.members), moves=len(ring.moves))
        )
        self._judge()
        self._on_ring(before, changed(before.ring, ring))

    def _judge(self) -> None:
        """Find out whether this node was removed."""
        ring, me = self._local.routes.ring, self._local.me
        if ring.generation(me) > self._local.generation:
            self.removed = removal(ring, me)
            ending = events.LEAVE_FINISHED if self.left else events.NODE_REMOVED
            self._local.event(ending(node=me, cluster=ring.cluster, epoch=ring.epoch))

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        coming, held = self._coming, self._local.routes.epoch
        assert coming is None or coming.epoch > held, (
            f"epoch {coming.epoch} is on its way to the disk, and {held} is held"
        )

    # ---- time ------------------------------------------------------------------------------

    @property
    def coming(self) -> bool:
        """Whether a ring is on its way to the disk."""
        return self._coming is not None

    def on_tick(self, now: Millis) -> None:
        """Ask a random member, now and then."""
        others = self._local.routes.others
        if now >= self._next_ask and others:
            self._next_ask = now + config.RING_ASK_MS
            local, ring = self._local, self._local.routes.ring
            peer = local.rng.choice(others)
            self._ask(peer)
            if peer in local.peers.suspected and ring.epoch > 1:
                # It may be up, with a ring in which it finds no member of today to ask.
                local.outbox.tell(peer, RingTold(ring))
