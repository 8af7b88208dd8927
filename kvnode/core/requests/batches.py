"""Batches of puts: the one way by which a new version reaches the other owners.

Promises: a client is told what the put's own quorum would have told it. Never: mints, or finds a fallback.
Input: minted puts, BatchAnswer, the end of a turn, lost peers, ticks.

    put a ┐                                         ┌─ all is well: W answers acknowledge every put
    put b ├─► WriteBatch(a, b, c) ─► other owners ─►│
    put c ┘   BatchAnswer(skipped)  ◄─              └─ anything else: split

A lone put is a batch of one. A batch stands for so many `PutQuorum`s, all in the same state, with
consecutive request ids. To *split* it is to make those quorums, which `writer.py` sees through: where a
partition moves, an owner is out, is late or has refused a key, a blind put has siblings, or a client wants
the story. An answer that comes after that counts for each of them.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Protocol

from msgspec import Struct
from msgspec.structs import replace

from kvnode import config
from kvnode.core.requests.contexts import with_name
from kvnode.core.requests.lateowners import LateOwners
from kvnode.core.requests.ledger import ME, Ledger
from kvnode.core.requests.quorum import PutQuorum, put_quorum
from kvnode.core.requests.rules import owners_are_late_at
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.local import Local
from kvnode.core.values.versions import Mint
from kvnode.protocol.messages import BatchAnswer, Put, WriteBatch, Written
from kvnode.protocol.refusals import STALE_EPOCH
from kvnode.protocol.types import LOCAL, Address, Millis, NodeId

Minted = tuple[Address, Put, Mint, bool]
"""Client, request, what was minted, and whether an owner that has the key in mode `strong` refuses it."""


class QuorumKeeper(Protocol):
    """The writer, as it takes the puts of a batch that is split."""

    def on_split(self, rid: int, quorum: PutQuorum, put: Minted, batch: PutBatch) -> None:
        """A put has its own quorum from its start."""

    def on_vote(self, owner: NodeId, rid: int, refusal: str, beyond: bytes) -> None:
        """An owner holds a version durably, and these `beyond` it; or says why not."""


class PutBatch(Struct, gc=False):
    """Puts that began together, and need the same number of the same owners."""

    peers: tuple[NodeId, ...]
    need: int
    started: Millis
    owned: bool
    """False if this node coordinates in place of the owners."""
    apart: bool
    """Whether it is split as it leaves."""
    puts: list[Minted] = []
    answered: list[NodeId] = []
    """Owners that hold every record durably. Invariant: the clients have their answers exactly if
    these are `need` or more."""
    size: int = 0
    deadline: Millis = NO_TIMER
    """The earliest among the puts."""
    late_at: Millis = NO_TIMER
    """When its owners are late."""
    look_at: Millis = NO_TIMER
    """When it may have to be split: at its deadline at the latest."""


class PutBatches:
    """The batches that this node coordinates."""

    def __init__(
        self, local: Local, ledger: Ledger[PutQuorum], writer: QuorumKeeper, late_owners: LateOwners
    ) -> None:
        self._local = local
        self._outbox = local.outbox
        self._ledger = ledger
        self._writer = writer
        self._late_owners = late_owners
        self.filling: dict[tuple[tuple[NodeId, ...], int, Millis, bool], PutBatch] = {}
        """Owners, W, start and `apart` -> the batch that puts join. Invariant: empty between turns."""
        self._sent: dict[int, PutBatch] = {}
        """Request id of the first put -> its batch."""
        self._filled_bytes = 0
        self.puts = 0
        """Invariant: the sum over all batches."""

    def add(
        self, put: Minted, peers: tuple[NodeId, ...], w: int, started: Millis, *, owned: bool
    ) -> None:
        """Replicate a version that was just minted."""
        routes, ask = self._local.routes, put[1]
        apart = ask.story or bool(routes.pending and routes.partition(ask.key) in routes.pending)
        if ask.w == LOCAL or (put[2].siblings > 1 and not ask.context):
            apart = True
        self.puts += 1
        if not owned:  # the next put of its key is minted over the hint, which the split keeps
            return self._send([PutBatch(peers, w, started, owned=False, apart=True, puts=[put])])
        group = peers, w, started, apart
        if (batch := self.filling.get(group)) is None:
            batch = self.filling[group] = PutBatch(peers, w, started, True, apart)
        batch.puts.append(put)
        batch.size += len(put[2].held.blob)
        self._filled_bytes += len(put[2].held.blob)
        full = (
            len(batch.puts) == config.BATCH_KEYS_MAX
            or self._filled_bytes > config.BATCHED_BYTES_MAX
        )
        return self.seal() if full else None

    def seal(self) -> None:
        """Send the batches of this turn."""
        while self.filling:
            batches = list(self.filling.values())
            self.filling.clear()
            self._filled_bytes = 0
            self._send(batches)

    def _send(self, batches: list[PutBatch]) -> None:
        local = self._local
        rids = [self._open(batch) for batch in batches]
        anyone_out = local.peers.avoided or local.peers.silent
        for rid in rids:
            batch = self._sent[rid]
            if batch.apart or (anyone_out and any(map(local.peers.is_out, batch.peers))):
                for each, quorum, put in self._split(rid):
                    self._writer.on_split(each, quorum, put, batch)

    def _open(self, batch: PutBatch) -> int:
        """Begin to count the votes of a batch, and send it to each peer. Returns its id."""
        local = self._local
        rid = self._ledger.rids.take(len(batch.puts))
        self._sent[rid] = batch
        keys, records, follow, timeouts = [], [], [], set()
        for place, (_, ask, mint, follows) in enumerate(batch.puts):
            keys.append(ask.key)
            records.append(mint.held.blob)
            timeouts.add(ask.timeout_ms)
            if follows:
                follow.append(place)
        batch.deadline = batch.started + min(map(local.settings.lasts, timeouts))
        any_sick = bool(local.peers.sick) and local.peers.any_sick(batch.peers)
        batch.late_at = owners_are_late_at(batch.started, batch.deadline, any_sick=any_sick)
        batch.look_at = min(batch.late_at, batch.deadline)
        epochs = local.routes.epochs_of(keys)
        for peer in batch.peers:
            if peer not in local.peers.suspected:
                order = WriteBatch(
                    rid, max(epochs), local.until(peer), keys, records, epochs, follow
                )
                self._outbox.send(peer, order)
        if batch.owned:
            self._outbox.when_durable(self._on_own_written, BatchAnswer(rid, len(keys), []))
        return rid

    def resend(self, rid: int, peers: Sequence[NodeId], key: bytes, record: bytes) -> None:
        """Send the record of one quorum to these owners."""
        local = self._local
        epoch = local.routes.epoch_of(key)
        for peer in peers:
            self._outbox.send(
                peer, WriteBatch(rid, epoch, local.until(peer), [key], [record], [epoch])
            )

    # ---- votes -----------------------------------------------------------------------------

    def _on_own_written(self, answer: BatchAnswer) -> None:
        self.on_answer(ME, answer)

    def on_answer(self, owner: NodeId, answer: BatchAnswer) -> None:
        """An owner holds the records of a batch durably, except those that it skipped."""
        batch = self._sent.get(answer.rid)
        if batch is None or answer.skipped or answer.beyond:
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
            past = with_name(made.past, ask) if ask.retry else made.past
            reply = Written(ask.rid, epoch, w, w, made.actor, made.time, past)
            if mint.found is not None:
                reply = replace(reply, found=mint.found)
            send(client, reply)
        local.latency.record(int((local.now - batch.started) * 1000), len(batch.puts))
        local.counters["puts"] += len(batch.puts)

    def _count_each(self, owner: NodeId, answer: BatchAnswer) -> None:
        """Count an answer in the quorum of each put."""
        refusals = dict(zip(answer.skipped, answer.reasons, strict=False))
        beyond = answer.beyond or {}
        if answer.rid in self._sent:
            self._split(answer.rid)
        elif answer.rid not in self._ledger.quorums:
            self._local.ignore("batch_answer")
        for place, rid in enumerate(self._ledger.rids.taken(answer.rid, answer.count)):
            refusal = refusals.get(place, "") or "refused" * (place in answer.skipped)
            if rid in self._ledger.quorums and refusal != STALE_EPOCH:  # the next ring sends it
                self._writer.on_vote(owner, rid, refusal, beyond.get(place, b""))

    # ---- trouble ---------------------------------------------------------------------------

    def _forget(self, rid: int) -> PutBatch:
        batch = self._sent.pop(rid)
        self.puts -= len(batch.puts)
        assert self.puts >= 0, "a put has ended twice"
        return batch

    def _split(self, first: int) -> list[tuple[int, PutQuorum, Minted]]:
        batch, ledger = self._forget(first), self._ledger
        rids = ledger.rids.taken(first, len(batch.puts))
        for rid, (client, ask, mint, follow) in zip(rids, batch.puts, strict=True):
            quorum = put_quorum(client, ask, batch.peers, batch.need, mint, batch.started)
            quorum.follow = follow
            ledger.open(quorum, ledger.deadline(ask.timeout_ms, batch.started), rid)
            for owner in batch.answered:
                quorum.count(owner)
            quorum.done = quorum.enough
            if quorum.sloppy and not quorum.done:
                self._late_owners.watch(rid, batch.late_at)
        return [(rid, ledger.quorums[rid], put) for rid, put in zip(rids, batch.puts, strict=True)]

    def split(self, peer: NodeId | None = None) -> None:
        """Give each put its own quorum: in the batches that wait for this peer, or in all."""
        self.seal()
        for rid, batch in list(self._sent.items()):
            if peer is None or (peer in batch.peers and peer not in batch.answered):
                self._split(rid)

    def on_tick(self, now: Millis) -> None:
        """Split the batches in which a deadline has passed, and the late ones that a fallback could help."""
        for rid in [rid for rid, batch in self._sent.items() if batch.look_at <= now]:
            batch = self._sent[rid]
            if batch.deadline <= now:
                self._split(rid)
            elif len(batch.answered) >= batch.need:
                batch.look_at = batch.deadline
            elif self._late_owners.prompt_nodes().difference(batch.peers):
                self._split(rid)
            else:
                batch.look_at = min(now + config.LATE_AGAIN_MS, batch.deadline)

    def unanswered(self) -> Iterator[tuple[Millis, set[NodeId]]]:
        """For each batch: when it began, and the owners that have not answered."""
        for batch in self._sent.values():
            yield batch.started, set(batch.peers).difference(batch.answered)

    @property
    def wake_at(self) -> Millis:
        """When the next batch is late, or overdue."""
        return min([batch.look_at for batch in self._sent.values()]) if self._sent else NO_TIMER

    @property
    def size(self) -> int:
        """The size of the records in all batches."""
        return sum(batch.size for batch in (*self._sent.values(), *self.filling.values()))

    @property
    def clients(self) -> list[Address]:
        """Those that wait for an answer, once for each request."""
        batches = (*self._sent.values(), *self.filling.values())
        return [put[0] for b in batches if len(b.answered) < b.need for put in b.puts]

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not self.filling, "a batch has not left"
        batches = self._sent.values()
        counted = sum(len(b.puts) for b in batches)
        assert self.puts == counted, f"{counted} wait, and {self.puts} are counted"
        assert all(len(b.answered) <= len(b.peers) for b in batches), "a batch waits for nobody"
