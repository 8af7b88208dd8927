"""Member protocol 2, in which Prepare and Accept are about one key: to and from today's batches.

Promises: while the cluster speaks it, peers get and are told only what release 0.2.0 knows, and its
messages are judged by the one acceptor. Never: decides a vote.

    sent      PrepareRegisters ─► a Prepare for each key;   their answers ─► one Votes. Accept likewise
    received  Prepare, Accept ─► a batch of one;            its vote ─► Promised, Accepted, Outbid, ...
              PrepareBatch, AcceptBatch ─► the same batch;  each key that has a vote is skipped
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from msgspec import Struct

from kvnode.core.state.deadlines import Deadlines
from kvnode.core.state.dispatch import Handled, from_node
from kvnode.core.state.local import Local
from kvnode.core.values.consensus import (
    Register,
    acceptable,
    decode_register,
    encode_register,
    pack_ballot,
)
from kvnode.protocol import messages as m
from kvnode.protocol.consensus import AcceptRegisters, KeyVote, PrepareRegisters, Verdict, Votes
from kvnode.protocol.types import NO_BALLOT, TIME_MAX, Ballot, Millis, NodeId

Reply = m.Promised | m.Accepted | m.Outbid | m.ReplicaRefused
UNKNOWN = b""
"""In place of the ballot that a sender has accepted: the acceptor then always tells its value."""


class VoteCollection(Struct, gc=False):
    """The answers of one peer to the messages of one batch."""

    rid: int
    """Of the batch."""
    places: dict[int, int]
    """Request id of each message without an answer -> the place of its key."""
    votes: list[KeyVote] = []


class Protocol2:
    """The proposer's side."""

    def __init__(self, local: Local, on_votes: Callable[[NodeId, Votes], None]) -> None:
        self._local = local
        self._on_votes = on_votes
        self._rids = local.questions.asker(
            from_node(m.Promised, self._on_reply),
            from_node(m.Accepted, self._on_reply),
            from_node(m.Outbid, self._on_reply),
            from_node(m.ReplicaRefused, self._on_reply),
        )
        self._asked: dict[int, dict[NodeId, VoteCollection]] = {}
        """Request id -> the peers that owe its answer. Invariant: each has a deadline to come."""
        self._deadlines = Deadlines()

    def send(
        self, batches: dict[NodeId, PrepareRegisters | AcceptRegisters], until: Millis
    ) -> None:
        """Send each peer a message for each key of its copy of a batch. Answers count until that time."""
        count = len(next(iter(batches.values())).keys)
        rids = self._rids.taken(self._rids.take(count), count)
        for rid in rids:
            self._asked[rid] = {}
            self._deadlines.add(rid, until)
        for peer, batch in batches.items():
            self._send(peer, batch, VoteCollection(batch.rid, {r: p for p, r in enumerate(rids)}))

    def _send(
        self, peer: NodeId, batch: PrepareRegisters | AcceptRegisters, collection: VoteCollection
    ) -> None:
        for rid, place in collection.places.items():
            key, epoch, self._asked[rid][peer] = batch.keys[place], batch.epochs[place], collection
            message: m.Prepare | m.Accept
            if isinstance(batch, PrepareRegisters):
                message = m.Prepare(
                    rid=rid,
                    epoch=epoch,
                    key=key,
                    ballot=batch.ballot,
                    deadline=batch.deadline,
                    began=batch.ranks[place],
                )
            else:
                register = decode_register(batch.registers[place])
                message = m.Accept(
                    rid=rid,
                    epoch=epoch,
                    key=key,
                    ballot=register.accepted,
                    record=register.value,
                    deadline=batch.deadline,
                    next=register.promised if register.promised > register.accepted else NO_BALLOT,
                )
            self._local.outbox.send(peer, message)

    def _on_reply(self, sender: NodeId, reply: Reply) -> None:
        collection = self._asked.get(reply.rid, {}).pop(sender, None)
        if collection is None:
            return self._local.ignore("vote")
        place, votes = collection.places.pop(reply.rid), collection.votes
        match reply:
            case m.Promised(_, accepted, record, earlier, newest):
                votes.append(
                    KeyVote(place, Verdict.YES, Ballot(earlier, 0), accepted, record, newest)
                )
            case m.Outbid(_, promised):
                votes.append(KeyVote(place, Verdict.OUTBID, promised))
            case m.ReplicaRefused(_, reason):
                votes.append(KeyVote(place, Verdict.REFUSED, reason=reason))
        return None if collection.places else self._on_votes(sender, Votes(collection.rid, votes))

    def on_tick(self, now: Millis) -> None:
        """Forget the messages whose answers would come too late."""
        for rid in self._deadlines.due(now):
            del self._asked[rid]

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not self._deadlines.lacking(self._asked), "a message would be remembered for ever"


class Voting(Protocol):
    """The acceptor."""

    def promise(self, sender: NodeId, request: PrepareRegisters) -> tuple[list[KeyVote], bool]:
        """The votes on a Prepare, and whether they may be told before the next commit."""

    def accept(self, sender: NodeId, request: AcceptRegisters) -> list[KeyVote]:
        """The votes on an Accept."""


class Protocol2Acceptor:
    """The acceptor's side."""

    def __init__(self, local: Local, acceptor: Voting) -> None:
        self._local = local
        self._acceptor = acceptor

    def rows(self) -> tuple[Handled, ...]:
        """The messages of protocol 2, and who acts on them."""
        route = self._local.questions.route
        return (
            from_node(m.Prepare, self._on_prepare),
            from_node(m.Accept, self._on_accept),
            from_node(m.PrepareBatch, self._on_prepare_batch),
            from_node(m.AcceptBatch, self._on_accept_batch),
            from_node(m.Promised, route(m.Promised)),
            from_node(m.Accepted, route(m.Accepted)),
            from_node(m.Outbid, route(m.Outbid)),
        )

    def _on_prepare(self, sender: NodeId, old: m.Prepare) -> None:
        head = old.rid, old.epoch, old.deadline, [old.key], [old.epoch]
        request = PrepareRegisters(*head, old.ballot, [UNKNOWN], [old.began])
        self._answer(sender, old.rid, self._acceptor.promise(sender, request)[0])

    def _on_accept(self, sender: NodeId, old: m.Accept) -> None:
        if not acceptable(old.ballot, old.record):
            self._local.counters["malformed_records"] += 1
            return self._local.outbox.send(sender, m.ReplicaRefused(old.rid, "malformed record"))
        register = encode_register(Register(max(old.ballot, old.next), old.ballot, old.record))
        head = old.rid, old.epoch, old.deadline, [old.key], [old.epoch]
        votes = self._acceptor.accept(sender, AcceptRegisters(*head, [register], 0))
        return self._answer(sender, old.rid, votes)

    def _answer(self, sender: NodeId, rid: int, votes: list[KeyVote]) -> None:
        outbox = self._local.outbox
        match votes:
            case []:
                outbox.ack(sender, m.Accepted(rid))
            case [KeyVote(_, Verdict.YES, earlier, accepted, record, newest)]:
                outbox.ack(sender, m.Promised(rid, accepted, record, earlier.time, newest))
            case [KeyVote(_, Verdict.OUTBID, promised)]:
                outbox.ack(sender, m.Outbid(rid, promised))
            case [vote]:
                outbox.send(sender, m.ReplicaRefused(rid, vote.reason))

    def _on_prepare_batch(self, sender: NodeId, old: m.PrepareBatch) -> None:
        votes = None
        if old.keys and old.epoch == self._local.routes.epoch:
            accepted, ranks = list(map(pack_ballot, old.accepted)), [TIME_MAX] * len(old.keys)
            request = PrepareRegisters(*self._head(old), old.ballot, accepted, ranks)
            votes = self._acceptor.promise(sender, request)[0]
        self._skip(sender, old, votes)

    def _on_accept_batch(self, sender: NodeId, old: m.AcceptBatch) -> None:
        votes, ahead = None, set(old.ahead)
        sound = old.keys and all(map(acceptable, old.ballots, old.records))
        if sound and old.epoch == self._local.routes.epoch:
            registers = [
                encode_register(Register(max(b, old.next) if place in ahead else b, b, record))
                for place, (b, record) in enumerate(zip(old.ballots, old.records, strict=True))
            ]
            votes = self._acceptor.accept(sender, AcceptRegisters(*self._head(old), registers, 0))
        self._skip(sender, old, votes)

    def _head(
        self, old: m.PrepareBatch | m.AcceptBatch
    ) -> tuple[int, int, int, list[bytes], list[int]]:
        """The first fields of today's batch, for one whose sender has this node's ring."""
        return old.rid, old.epoch, old.deadline, old.keys, self._local.routes.epochs_of(old.keys)

    def _skip(
        self, sender: NodeId, old: m.PrepareBatch | m.AcceptBatch, votes: list[KeyVote] | None
    ) -> None:
        """Answer a batch. Without votes all its keys are skipped."""
        count = len(old.keys)
        skipped = list(range(count)) if votes is None else [vote.place for vote in votes]
        self._local.outbox.ack(sender, m.BatchAnswer(old.rid, count, skipped))
