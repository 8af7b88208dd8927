"""Batches of puts: the versions of one turn share one message to each owner, and one quorum.

Promises: a client is told what the put's own quorum would have told it. Never: mints, or deals with
trouble. Input: minted puts, BatchAnswer, the end of a turn, lost peers, ticks.

    put a ┐                                         ┌─ all is well: W answers acknowledge every put
    put b ├─► WriteBatch(a, b, c) ─► other owners ─►│
    put c ┘   BatchAnswer(skipped)  ◄─              └─ anything else: split

A batch stands for so many `PutQuorum`s, all in the same state, with consecutive request ids. To
*split* it is to make those quorums: `writer.py` goes on as if there had been no batch. An answer that
comes after that counts for each of them, and a key that its owner skipped is sent again by itself.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from kvnode import config
from kvnode.core.requests.ledger import ME, Ledger
from kvnode.core.requests.quorum import PutQuorum, put_quorum
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.local import Local
from kvnode.core.values.versions import Mint
from kvnode.protocol.messages import BatchAnswer, Put, WriteBatch, WriteReplica, Written
from kvnode.protocol.types import Address, Millis, NodeId

Minted = tuple[Address, Put, Mint, bool]
"""Client, request, what was minted, and `follow` of its `WriteReplica`."""


class PutBatch(Struct, gc=False):
    """Puts of one turn that need the same number of the same owners."""

    peers: tuple[NodeId, ...]
    need: int
    started: Millis
    puts: list[Minted]
    answered: list[NodeId]
    """Owners that hold every record durably. Invariant: the clients have their answers exactly if
    these are `need` or more."""
    size: int = 0
    deadline: Millis = NO_TIMER
    """The earliest among the puts."""


class PutBatches:
    """The batches that this node coordinates."""

    def __init__(
        self, local: Local, ledger: Ledger[PutQuorum], vote: Callable[[NodeId, int], None]
    ) -> None:
        """`vote` counts an owner in one quorum of the ledger."""
        self._local = local
        self._outbox = local.outbox
        self._ledger = ledger
        self._vote = vote
        self.filling: dict[tuple[tuple[NodeId, ...], int], PutBatch] = {}
        """Owners and W -> the batch that puts of this turn join. Invariant: empty between turns."""
        self._sent: dict[int, PutBatch] = {}
        """Request id of the first put -> its batch."""
        self.puts = 0
        self.bytes = 0
        """Invariant: this and `puts` are the sums over all batches."""

    def takes(self, put: Minted, peers: tuple[NodeId, ...], w: int) -> bool:
        """Replicate a version that was just written here. False if it needs its own quorum."""
        local = self._local
        size = len(put[2].held.blob) + config.BATCH_KEY_BYTES
        if (
            self.puts + len(self._ledger.quorums) < local.batch_from
            or self.bytes + size > config.BATCHED_BYTES_MAX
            or local.peers.avoided
            or local.peers.silent
            or local.routes.pending
        ):
            return False
        batch = self.filling.get((peers, w))
        if batch is None:
            batch = PutBatch(peers=peers, need=w, started=local.now, puts=[], answered=[])
            self.filling[peers, w] = batch
        batch.puts.append(put)
        batch.size += size
        self.puts += 1
        self.bytes += size
        if len(batch.puts) == config.BATCH_KEYS_MAX:
            self.seal()
        return True

    def seal(self) -> None:
        """Send the batches of this turn."""
        local, outbox = self._local, self._outbox
        for batch in self.filling.values():
            rid = self._ledger.rids.take(len(batch.puts))
            self._sent[rid] = batch
            timeouts = {put[1].timeout_ms for put in batch.puts}
            batch.deadline = batch.started + min(map(local.settings.lasts, timeouts))
            keys = [put[1].key for put in batch.puts]
            records = [put[2].held.blob for put in batch.puts]
            for peer in batch.peers:
                order = WriteBatch(
                    rid=rid,
                    epoch=local.routes.epoch,
                    deadline=local.until(peer),
                    keys=keys,
                    records=records,
                )
                outbox.send(peer, order)
            outbox.when_durable(self._on_own_written, BatchAnswer(rid, len(keys), []))
            local.counters["batched_puts"] += len(keys)
        self.filling.clear()

    # ---- votes -----------------------------------------------------------------------------

    def _on_own_written(self, answer: BatchAnswer) -> None:
        self.on_answer(ME, answer)

    def on_answer(self, owner: NodeId, answer: BatchAnswer) -> None:
        """An owner holds the records of a batch durably, except those that it skipped."""
        batch = self._sent.get(answer.rid)
        if batch is None or answer.skipped:
            return self._count_each(owner, answer)
        if owner in batch.answered or (owner != ME and owner not in batch.peers):
            return self._local.ignore("batch_answer")
        batch.answered.append(owner)
        if owner != ME:
            self._local.peers.served[owner] = batch.started
        if len(batch.answered) == batch.need:
            self._acknowledge(batch)
        if len(batch.answered) > len(batch.peers):
            self._forget(answer.rid)
        return None

    def _acknowledge(self, batch: PutBatch) -> None:
        local, send, w = self._local, self._outbox.send, batch.need
        epoch = local.routes.epoch
        for client, ask, mint, _ in batch.puts:
            made = mint.version
            send(client, Written(ask.rid, epoch, w, w, made.actor, made.time, made.past))
        local.latency.record(int((local.now - batch.started) * 1000), len(batch.puts))
        local.counters["puts"] += len(batch.puts)

    def _count_each(self, owner: NodeId, answer: BatchAnswer) -> None:
        """Count an answer in the quorum of each put. What was skipped is sent by itself."""
        local, skipped = self._local, set(answer.skipped)
        if answer.rid in self._sent:
            self._split(answer.rid)
        for place, rid in enumerate(self._ledger.rids.taken(answer.rid, answer.count)):
            quorum = self._ledger.quorums.get(rid)
            if quorum is None:
                continue
            if place not in skipped:
                self._vote(owner, rid)
            elif owner in quorum.waiting:
                order = WriteReplica(
                    rid=rid,
                    epoch=local.routes.epoch_of(quorum.key),
                    key=quorum.key,
                    record=quorum.record,
                    deadline=local.until(owner),
                    follow=quorum.follow,
                )
                self._outbox.send(owner, order)

    # ---- trouble ---------------------------------------------------------------------------

    def _forget(self, rid: int) -> PutBatch:
        batch = self._sent.pop(rid)
        self.puts -= len(batch.puts)
        self.bytes -= batch.size
        assert self.puts >= 0, "a put has ended twice"
        return batch

    def _split(self, first: int) -> None:
        batch, ledger = self._forget(first), self._ledger
        self._local.counters["batches_split"] += 1
        rids = ledger.rids.taken(first, len(batch.puts))
        for rid, (client, ask, mint, follow) in zip(rids, batch.puts, strict=True):
            quorum = put_quorum(client, ask, batch.peers, batch.need, mint, batch.started)
            quorum.follow = follow
            ledger.open(quorum, ledger.deadline(ask.timeout_ms, batch.started), rid)
            for owner in batch.answered:
                quorum.count(owner)
            quorum.done = quorum.enough

    def split(self, peer: NodeId | None = None) -> None:
        """Give each put its own quorum: in the batches that wait for this peer, or in all."""
        self.seal()
        for rid, batch in list(self._sent.items()):
            if peer is None or (peer in batch.peers and peer not in batch.answered):
                self._split(rid)

    def on_tick(self, now: Millis) -> None:
        """Split the batches in which a deadline has passed."""
        for rid in [rid for rid, batch in self._sent.items() if batch.deadline <= now]:
            self._split(rid)

    @property
    def wake_at(self) -> Millis:
        """When the next deadline passes."""
        return min((batch.deadline for batch in self._sent.values()), default=NO_TIMER)

    @property
    def clients(self) -> list[Address]:
        """Those that wait for an answer, once for each request."""
        batches = (*self._sent.values(), *self.filling.values())
        return [put[0] for b in batches if len(b.answered) < b.need for put in b.puts]

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not self.filling, "a batch has not left"
        batches = self._sent.values()
        counted = sum(len(b.puts) for b in batches), sum(b.size for b in batches)
        assert (self.puts, self.bytes) == counted, f"{counted} wait, and {self.puts} are counted"
        assert all(len(b.answered) <= len(b.peers) for b in batches), "a batch waits for nobody"
