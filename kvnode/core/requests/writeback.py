"""Writing back: what a `quorum` read shows is on a majority before anyone is told.

Promises: once a `quorum` read of a majority has shown a version, every later one shows it or what
covers it, whoever asks; Cassandra calls these monotonic quorum reads. Never: delays a read whose
owners agreed. Input: reads whose owners differ, ReplicaWritten, ReplicaRefused, lost peers, ticks.

    owners differ ─► WriteReplica (the merge) to all who lack it ─► a majority holds it ─► Got

A version that only one owner has, since its writer failed or is still on its way, would else be
shown by one read and not by the next. In `eventual` mode a read is answered first and repaired
afterwards.
"""

from __future__ import annotations

from typing import Protocol

from kvnode.core.requests.ledger import ME, Ledger
from kvnode.core.requests.quorum import GetQuorum, Quorum
from kvnode.core.requests.rules import with_time_left
from kvnode.core.requests.sides import set_sides
from kvnode.core.state.dispatch import from_node
from kvnode.core.state.local import Local
from kvnode.core.state.ringchange import RingChange, RingStage, ring_hook
from kvnode.core.values.versions import Held
from kvnode.protocol import traces
from kvnode.protocol.messages import ReplicaRefused, WriteReplica
from kvnode.protocol.ring import majority
from kvnode.protocol.types import Millis, NodeId


class AnswersReads(Protocol):
    """What writing back needs of a reader."""

    def take_in(self, key: bytes, seen: Held) -> bool:
        """Merge what was read into this node's own copy. False where it cannot be read."""
        ...

    def answer(self, quorum: GetQuorum, held: Held | None) -> None:
        """Tell a client what was read."""
        ...


class WriteBackQuorum(Quorum, kw_only=True, gc=False):
    """A merge on its way to a majority."""

    back: GetQuorum
    """The read that waits for it. Invariant: it is done, so that nobody else answers it."""
    held: Held
    """What is written back and then shown: late answers may have brought more since."""


class WriteBack:
    """The merges this node is writing back."""

    def __init__(self, local: Local, reads: AnswersReads) -> None:
        self._local = local
        self._reads = reads
        self.ledger: Ledger[WriteBackQuorum] = Ledger(
            local,
            "r",
            local.questions.asker(from_node(ReplicaRefused, self._on_refused), written=self._count),
        )
        self._quorums = self.ledger.quorums

    def begin(self, read: GetQuorum) -> bool:
        """Write back what a read is about to show. False when a majority holds it already."""
        assert read.done
        held, local = read.held, self._local
        stale = read.stale()
        if not stale or held is None:
            return False
        owners = len(read.peers) + 1
        agree = [
            peer
            for i, peer in enumerate(read.peers)
            if read.answered >> i & 1 and peer not in stale
        ]
        mine = read.answered >> len(read.peers) & 1 and ME not in stale
        if not read.sides and len(agree) + mine >= majority(owners):
            return False
        quorum = WriteBackQuorum(
            client=read.client,
            rid=read.rid,
            key=read.key,
            peers=read.peers,
            need=majority(owners),
            mode=read.mode,
            started=read.started,
            trace=read.trace,
            asked=(1 << owners) - 1,
            back=read,
            held=held,
        )
        if local.routes.pending:
            set_sides(local.routes, local.me, local.routes.partition(read.key), quorum, majority)
        rid = self.ledger.open(quorum, read.deadline)
        for node in (*agree, *([ME] if mine else [])):
            quorum.count(node)
        for peer in read.peers:
            if peer in local.peers.avoided:
                quorum.lose(peer)
        if read.lost >> len(read.peers) & 1:
            quorum.lose(ME)  # damaged, or not sure of itself: its word does not count
        elif not mine and self._reads.take_in(read.key, held):
            local.outbox.when_durable(self._on_own_written, rid)
        elif not mine:
            quorum.lose(ME)
        for peer in quorum.waiting:
            order = WriteReplica(
                rid=rid,
                epoch=local.routes.epoch_of(read.key),
                key=read.key,
                record=held.blob,
                deadline=local.until(peer),
            )
            local.outbox.send(peer, order)
        if quorum.trace is not None:
            quorum.trace.begin_round(local.now, traces.WRITE_BACK, quorum.need, quorum.have)
            quorum.trace.send(local.now, quorum.waiting)
        local.counters["write_backs"] += 1
        if quorum.enough:  # on the way to other owners what both sides have is counted here
            quorum.done = True
            self._reads.answer(read, held)
            self.ledger.close_if_finished(rid, quorum)
        self.ledger.settle(rid, quorum, local.me, "no other replica can be reached")
        return True

    @ring_hook(RingStage.READS)
    def on_ring(self, change: RingChange) -> None:
        """Some partitions have other owners, or are to: what was read there is to be read anew."""
        reads = [quorum.back for quorum in self.ledger.give_up(change.partitions)]
        now = self._local.now
        change.retries += [
            (r.client, with_time_left(r.request, r.deadline - now))
            for r in reads
            if r.request is not None
        ]

    def _on_own_written(self, rid: int) -> None:
        """This node, an owner itself, holds the merge durably."""
        self._count(ME, rid)

    def _count(self, owner: NodeId, rid: int) -> None:
        """An owner holds the merge durably."""
        quorum = self._quorums.get(rid)
        if quorum is None or not quorum.count(owner):
            return self._local.ignore("replica_written")
        assert quorum.back.done, f"the read of {quorum.key!r} could be answered twice"
        if quorum.trace is not None:
            now, node = self._local.now, owner or self._local.me
            quorum.trace.add(now, traces.ANSWERED, node, "written", quorum.have, quorum.need)
        if not quorum.done and quorum.enough:
            quorum.done = True
            self._reads.answer(quorum.back, quorum.held)
        return self.ledger.close_if_finished(rid, quorum)

    def _on_refused(self, sender: NodeId, refused: ReplicaRefused) -> None:
        """An owner would not."""
        quorum = self._quorums.get(refused.rid)
        if quorum is None:
            return self._local.ignore("replica_refused")
        self.ledger.out(refused.rid, quorum, sender, refused.reason)
        return None

    def on_peer_lost(self, peer: NodeId) -> None:
        """A peer cannot be reached."""
        for rid, quorum in list(self._quorums.items()):
            self.ledger.out(rid, quorum, peer, "unreachable")

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        self.ledger.check_invariants()
        for quorum in self._quorums.values():
            assert quorum.back.done, f"the read of {quorum.key!r} could be answered twice"

    @property
    def busy(self) -> bool:
        """Whether a client still waits for an answer."""
        return any(not quorum.done for quorum in self._quorums.values())

    @property
    def wake_at(self) -> Millis:
        """When the next deadline here passes."""
        return self.ledger.wake_at

    def on_tick(self, now: Millis) -> None:
        """End what is overdue."""
        self.ledger.expire(now)
