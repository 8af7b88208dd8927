"""Shaping: the wiring of topology. It makes the mechanisms that change the shape of a cluster.

Promises: a message that waited for a ring is replayed only after every mechanism has heard of it.
Never: decides anything itself.

    staging, outsiders ─► steward ─► decree ─► topology ─► every mechanism that knows owners
                            ▲                     │
              taking ─ MovesReady          gate, taking, leftovers
"""

from __future__ import annotations

from collections.abc import Callable, Collection

from kvnode import config
from kvnode.core.healing.antientropy import AntiEntropy
from kvnode.core.healing.hints import Hints
from kvnode.core.liveness.membership import DOWN, UP, Membership
from kvnode.core.state.ballots import Ballots
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.dispatch import Handled, from_client, from_node
from kvnode.core.state.local import Local
from kvnode.core.state.ringchange import RingChange, RingStage, ring_hook
from kvnode.core.state.routes import Routes
from kvnode.core.topology.addresses import Addresses
from kvnode.core.topology.annotations import AnnotationStore
from kvnode.core.topology.decree import Decree
from kvnode.core.topology.gate import Gate
from kvnode.core.topology.heldring import HeldRing
from kvnode.core.topology.leftovers import Leftovers
from kvnode.core.topology.lostring import LostRing
from kvnode.core.topology.outsiders import Outsiders
from kvnode.core.topology.staged import Staging
from kvnode.core.topology.steward import Steward, Word
from kvnode.core.topology.taker import Taker
from kvnode.core.topology.voter import Voter
from kvnode.core.transfer.wiring import Transfers
from kvnode.protocol import messages as m
from kvnode.protocol.annotations import Annotate, GossipAnnotations, LockScaling
from kvnode.protocol.ring import Member, Partition, Ring
from kvnode.protocol.types import Millis, NodeId


class Shaping:
    """The mechanisms of topology in one node."""

    def __init__(
        self,
        local: Local,
        ballots: Ballots,
        *,
        membership: Membership,
        exchanges: AntiEntropy,
        hints: Hints,
        as_member: Member,
        keys: Callable[[], int],
        transfers: Transfers,
        awaits_orders: Callable[[], bool],
        answering: Callable[[int], bool],
        heard: Callable[[Collection[NodeId]], bool],
        unchecked: Callable[[], bool],
        on_doubt: Callable[[NodeId, str, str], None],
        on_superseded: Callable[[NodeId], None],
        rerouted: Callable[[Routes, frozenset[int]], None],
        replay: Callable[[NodeId, tuple[m.Message]], None],
    ) -> None:
        """as_member: this node as it would stand in a ring. keys: how many keys it holds.
        answering: whether another owner is exchanging a partition with this node. rerouted: tells
        all mechanisms of a new ring. replay: acts on a message that waited for a
        ring. unchecked: whether others may yet say that this disk has lost something.
        """
        self._local = local
        self._membership, self._exchanges, self._hints = membership, exchanges, hints
        self._keys = keys
        self._answering = answering
        self._replay = replay
        self.staging = Staging(local, ballots)
        self.annotations = AnnotationStore(local)
        self.outsiders = Outsiders(local, as_member)
        self.topology = HeldRing(
            local, staged=self.staging.hash, on_ring=rerouted, on_doubt=on_doubt
        )
        self.gate = Gate(local, self.topology.want)
        self.voter = Voter(local, on_behind=self.topology.want, heard=heard)
        self._lost_ring = LostRing(
            local, lost=lambda: self.voter.lost or unchecked(), epoch_of=membership.epoch_of
        )
        self.decree = Decree(local, ballots, self.voter, on_chosen=self.topology.announce)
        self.steward = Steward(
            local,
            self.decree,
            self.staging,
            self.outsiders,
            word=self._word,
            force=self._force,
        )
        self.addresses = Addresses(
            local,
            as_member.address,
            self.decree,
            down=self._down,
            beat_at=membership.beat_at,
            on_superseded=on_superseded,
            stewards=self.steward.stewards,
        )
        self._wire_moves(transfers, awaits_orders)

    def _wire_moves(self, transfers: Transfers, awaits_orders: Callable[[], bool]) -> None:
        local, membership = self._local, self._membership
        self._transfers = transfers
        self.taking = Taker(
            local,
            epoch_of=membership.epoch_of,
            down=self._down,
            prove=self._exchange,
            stewards=self.steward.stewards,
            fetcher=transfers.receiver,
            awaits_orders=awaits_orders,
        )
        self.leftovers = Leftovers(
            local,
            down=self._down,
            exchange=self._exchange,
            sending=transfers.source.is_sending,
        )

    def neighbours(self) -> int:
        """A number that changes when the shell must dial other nodes."""
        return self._local.routes.epoch + self.outsiders.version

    # ---- what these need of others ---------------------------------------------------------

    def _down(self, node: NodeId) -> bool:
        return self._membership.state(node) == DOWN

    def _exchange(self, partition: Partition, peer: NodeId) -> bool:
        """Begin an exchange. False if one of that partition is under way."""
        if not self._local.standing.known:
            return False
        if self._exchanges.exchanging(partition) or self._answering(partition):
            return False
        self._exchanges.begin((partition, peer))
        return True

    def _force(self, ring: Ring) -> None:
        """Have every member of a new branch hold its ring, although no majority chose it."""
        self.voter.begin_branch(ring.branch)
        self.topology.announce(ring)

    def _word(self, node: NodeId) -> Word:
        """What a member, or this node, said of itself last."""
        membership = self._membership
        own = node == self._local.me
        oldest = self.oldest_kept() if own else membership.oldest_hint_of(node)
        state = membership.state(node)
        return Word(membership.epoch_of(node), oldest, state == UP, state == DOWN)

    def oldest_kept(self) -> int:
        """Since when this node has kept records that others may lack, as hints, leftovers or files
        on their way. 0 if it keeps none.
        """
        if self._transfers.receiver.may_undo_deletes:
            return config.UNKNOWN_AGE
        return min(filter(None, (self._hints.kept.oldest(), self.leftovers.oldest)), default=0)

    # ---- the door --------------------------------------------------------------------------

    def rows_for_clients(self) -> tuple[Handled, ...]:
        """What a client may say, and who acts on it."""
        return (
            from_client(m.StageChange, self.steward.on_stage),
            from_client(m.StageRegroup, self.steward.on_stage_regroup),
            from_client(m.ClearStaged, self.steward.on_clear),
            from_client(m.AskPlan, self.steward.on_ask_plan),
            from_client(m.CommitPlan, self.steward.on_commit),
            from_client(m.CancelMoves, self.steward.on_cancel),
            from_client(Annotate, self.annotations.on_annotate),
            from_client(LockScaling, self.annotations.on_lock),
        )

    def rows_for_nodes(self) -> tuple[Handled, ...]:
        """What a node may say, and who acts on it."""
        return (
            from_node(m.AskRing, self._on_ask_ring),
            from_node(m.RingTold, self.topology.on_ring_told),
            from_node(m.StagedTold, self.staging.on_staged_told),
            from_node(GossipAnnotations, self.annotations.on_gossip),
            from_node(m.Knock, self.outsiders.on_knock),
            from_node(m.ClaimAddress, self.addresses.on_claim),
            from_node(m.ClaimRefused, self.addresses.on_refused),
            from_node(m.DecreePrepare, self.voter.on_prepare),
            from_node(m.DecreePromised, self.decree.on_promised),
            from_node(m.DecreeAccept, self.voter.on_accept),
            from_node(m.DecreeAccepted, self.decree.on_accepted),
            from_node(m.DecreeOutbid, self.decree.on_outbid),
            from_node(m.AskVotes, self.voter.on_ask_votes),
            from_node(m.VotesKnown, self.voter.on_votes_known),
            from_node(m.MovesReady, self.steward.on_moves_ready),
        )

    def _on_ask_ring(self, sender: NodeId, ask: m.AskRing) -> None:
        self.topology.on_ask_ring(sender, ask)
        if ask.staged != self.staging.hash() and sender in self._local.routes.others:
            self.staging.tell(sender)

    # ---- another ring ----------------------------------------------------------------------

    @ring_hook(RingStage.LOST_RING)
    def _check_lost_ring(self, change: RingChange) -> None:
        self._lost_ring.look()

    @ring_hook(RingStage.TOPOLOGY)
    def on_ring(self, change: RingChange) -> None:
        """Tell the mechanisms of topology, and act on the messages that waited for this ring."""
        self.taking.on_ring()
        self.leftovers.look()
        self.steward.on_ring()
        self.outsiders.on_ring()
        self.addresses.on_ring(change.before.ring)
        self.staging.on_ring()
        self.voter.on_ring()
        self.decree.on_ring()
        for parked in self.gate.on_ring():
            self._replay(parked.sender, (parked.message,))

    def on_lost(self) -> None:
        """This disk has lost something."""
        self.voter.on_lost()
        self.taking.on_lost()
        self._lost_ring.look()

    def on_exchanged(self, partition: int, peer: NodeId) -> None:
        """An exchange is over."""
        self.taking.on_exchanged(partition, peer)
        self.leftovers.on_exchanged(partition, peer)

    # ---- how it stands ---------------------------------------------------------------------

    @property
    def halt(self) -> str:
        """Why the shape of the cluster stops this node; empty while it may go on."""
        return self.topology.rival or self.topology.removed or self.addresses.halt

    @property
    def ring(self) -> Ring:
        """The ring of this node."""
        return self._local.routes.ring

    def view(self) -> m.MovesView:
        """Transfers on this node."""
        taking, pace = self.taking, self._transfers.pace
        left = taking.bytes_left
        return m.MovesView(
            partitions_left=taking.left,
            partitions_taken=taking.finished,
            bytes_received=pace.bytes,
            bytes_sent=self._transfers.source.bytes_sent,
            bytes_left=left,
            bytes_per_s=round(pace.per_s, 1),
            left_ms=int(left * 1_000 / pace.per_s) if pace.per_s else None,
            throttle_bytes_per_s=pace.limit,
            dropping=self.leftovers.count,
            waiting=taking.waiting,
            lacks_room=taking.lacks_room,
        )

    def check_invariants(self) -> None:
        """What must hold between turns, of every mechanism of topology that remembers anything."""
        self.staging.check_invariants()
        self.outsiders.check_invariants()
        self.addresses.check_invariants()
        self.topology.check_invariants()
        self.gate.check_invariants()
        self.voter.check_invariants()
        self.decree.check_invariants()
        self.steward.check_invariants()
        self.taking.check_invariants()
        self.leftovers.check_invariants()

    # ---- time ------------------------------------------------------------------------------

    @property
    def busy(self) -> bool:
        """Whether an operator waits for an answer."""
        return self.decree.busy

    @property
    def wake_at(self) -> Millis:
        """At once while anything is under way. A change that waits is looked at seldom."""
        under_way = (
            self.decree.busy
            or self.taking.working
            or self.leftovers.timed
            or self.gate.waiting
            or self.topology.coming
            or self.steward.working
        )
        if under_way:
            return AT_ONCE
        return self._local.now + config.TRANSFER_RETRY_MS if self.steward.timed else NO_TIMER

    def on_peer_lost(self, peer: NodeId) -> None:
        """Nothing to do: each mechanism asks again when its time comes."""

    def on_tick(self, now: Millis) -> None:
        """Serve the timers of all mechanisms."""
        self.topology.on_tick(now)
        self.gate.on_tick(now)
        self.voter.on_tick(now)
        self._lost_ring.look()
        self.decree.on_tick(now)
        self.outsiders.on_tick(now, self._keys() if not self._local.routes.is_member else 0)
        self.taking.on_tick(now)
        self.leftovers.on_tick(now)
        self.steward.on_tick(now)
        self.addresses.on_tick(now)
        self.annotations.on_tick(now)
