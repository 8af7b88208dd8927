"""Batches of rounds: the strong writes of one turn share one ballot, one Prepare and one Accept.

Promises: for each key it is the round of `proposer.py`: a value is proposed only over what a
majority has promised, and chosen only when a majority has accepted it. Never: tries a second ballot.
Input: first tries at writes, BatchAnswer, the end of a turn, lost peers, ticks.

    PrepareBatch   "promise this ballot for each key whose value you accepted under the same ballot as I"
    AcceptBatch    the next value of each key for which a majority has promised, in that PrepareBatch or
                   with the key's last Accept (`prepared.py`)

One ballot has one value in one key. So an owner that promises has the value that this node has, and
need not send it. Registers of different keys never meet, so they may use the same ballot.

The first majority of answers decides. A key that one of them skipped goes back to the proposer, which
begins anew with a higher ballot, as after `Outbid`. So do all keys of a batch that cannot get its
majority in time. If a value was proposed, its write id tells whether it was chosen (`choice.py`).

Warning. `takes_new` and `_acknowledge` repeat what the proposer does with a write that meets nobody.
Whoever changes one side must change the other: `tests/core/test_plain_writes.py` compares them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from itertools import filterfalse
from typing import Protocol, TypeVar

from msgspec import Struct

from kvnode import config
from kvnode.core.registers.choice import as_of
from kvnode.core.registers.lanes import Lanes
from kvnode.core.registers.prepared import PreparedBallots, prepared_by
from kvnode.core.registers.proposal import Refusal, proposal_for
from kvnode.core.registers.round import Round, own_register
from kvnode.core.registers.stragglers import Stragglers
from kvnode.core.registers.waiting import OpenPrepares, rank_of
from kvnode.core.state.ballots import Ballots
from kvnode.core.state.dispatch import from_node
from kvnode.core.state.local import Local
from kvnode.core.state.modes import vacant
from kvnode.core.values.consensus import ACCEPT, PREPARE, Phase, Poll, Register, poll_of
from kvnode.protocol.messages import AcceptBatch, BatchAnswer, Get, PrepareBatch, Put, Written
from kvnode.protocol.ring import majority
from kvnode.protocol.types import (
    NO_BALLOT,
    Address,
    Ballot,
    Millis,
    NodeId,
    Record,
    decode_stored_record,
    encode_record,
)

T = TypeVar("T")


class SingleRounds(Protocol):
    """The proposer, which takes a round back at each of its steps."""

    lanes: Lanes
    prepared: PreparedBallots
    open_prepares: OpenPrepares
    read_in_vain: set[bytes]

    def retry(self, one: Round) -> None:
        """Begin anew, with a higher ballot."""

    def promised(self, one: Round, proposal: Record | Refusal) -> None:
        """Go on with a round for which a majority has promised."""

    def chosen(self, one: Round) -> None:
        """End a round whose proposal a majority has accepted."""


class RoundBatch(Struct, gc=False):
    """Writes of different keys that have the same owners, in one phase."""

    ballot: Ballot
    """What the owners are to promise: in the phase ACCEPT, for the next write of some keys."""
    epoch: int
    """Of the ring in which it began. Promises count among the owners of that ring only."""
    poll: Poll
    """Counts the owners that have answered, whatever they skipped."""
    phase: Phase
    rounds: list[Round]
    skipped: set[int]
    """Places that an owner in `poll.agreed` has skipped."""
    keys: set[bytes] = set()
    """Kept while it fills: a key that came twice would get two values under one ballot."""
    records: list[bytes] = []
    """In the phase ACCEPT, what each round proposes."""
    size: int = 0
    heard: bool = False
    """Whether a majority had missed no heartbeat when it began to fill."""
    refused: bool = False
    """Whether an owner has skipped every key. It may still vote in rounds of their own."""
    asked: Millis = 0
    deadline: Millis = 0
    """The earliest among the rounds. No owner acts on the batch after it."""


class RoundBatches:
    """The batches that this node proposes."""

    def __init__(
        self,
        local: Local,
        ballots: Ballots,
        single: SingleRounds,
        stragglers: Stragglers,
        silent: Callable[[NodeId], bool],
    ) -> None:
        self._local = local
        self._ballots = ballots
        self._single = single
        self._stragglers = stragglers
        self._silent = silent
        self._rids = local.questions.asker(from_node(BatchAnswer, self._on_answer))
        self.filling: dict[tuple[Phase, frozenset[NodeId], int], RoundBatch] = {}
        """Phase, owners and time left, within a factor of two -> the batch that writes of this turn
        join. Invariant: empty between turns."""
        self._sent: dict[int, RoundBatch] = {}
        self.load = 0
        """Invariant: the number of rounds in all batches."""

    def takes(self, one: Round, own: Register, record: Record) -> bool:
        """Make the first try at a write, or at the deletion of an expired value by a read. False if
        it needs a round of its own.

        own, record: this node's register, and the value in it.
        """
        batch = self._open_to(one, PREPARE)
        if batch is None or own.promised.time >= batch.ballot.time:
            return False
        one.ballot, one.accepted, one.record, one.tries = batch.ballot, own.accepted, record, 1
        self._join(batch, one)
        return True

    def takes_prepared(self, one: Round, record: bytes) -> bool:
        """Have a value accepted under a prepared ballot. False if it needs a round of its own."""
        batch = self._open_to(one, ACCEPT)
        if batch is None or batch.size + len(record) > config.BATCHED_BYTES_MAX:
            return False
        batch.records.append(record)
        batch.size += len(record)
        self._join(batch, one)
        return True

    def takes_new(self, client: Address, ask: Put, owners: tuple[NodeId, ...], ms: int) -> bool:
        """Begin a write that may take so long, as `Proposer.begin` would. False if it needs more than
        a place in a batch: then at most its prepared ballot is gone.
        """
        local, single, key = self._local, self._single, ask.key
        began = rank_of(ask, local.cluster_wall)
        if single.lanes.busy(key) or single.open_prepares.older(key, began):
            return False
        own = own_register(local, key)
        if own is None or (ask.value is None and key in single.prepared):  # it may be a deletion
            return False
        deadline = local.now + ms
        prepared = None if ask.value is None else single.prepared.take(key, deadline)
        if prepared is not None and own.promised > prepared.ballot:
            prepared = None
        batch = self._batch(PREPARE if prepared is None else ACCEPT, owners, ms)
        one = Round(client, ask, local.now, deadline, batch.poll, None, batch.epoch, began=began)
        if prepared is None:
            one.ballot, one.accepted, one.tries = batch.ballot, own.accepted, 1
            one.record = decode_stored_record(own.value) if own.value else ()
            fits = own.promised.time < batch.ballot.time
        else:
            one.ballot, one.accepted = prepared.ballot, prepared.accepted
            one.record = prepared.record
            fits = batch.heard and batch.size < config.BATCHED_BYTES_MAX
        if not fits or key in batch.keys or (one.record and one.record[0].intent is not None):
            return False
        if prepared is not None and not self._adds_value(batch, one):
            return False
        single.lanes.enter(one)
        self._join(batch, one)
        return True

    def _adds_value(self, batch: RoundBatch, one: Round) -> bool:
        """Add what a put proposes under its prepared ballot. False if that is no value."""
        local = self._local
        if one.record[0].time >= one.ballot.time:
            return False
        proposal = proposal_for(local, one, as_of(local.expires_by, one.record, one.ballot))
        if len(proposal) != 1 or proposal[0].value is None:
            return False
        one.proposed = proposal
        batch.records.append(encode_record(proposal))
        batch.size += len(batch.records[-1])
        local.counters["strong_prepared"] += 1
        return True

    def _open_to(self, one: Round, phase: Phase) -> RoundBatch | None:
        """The batch of this turn that a round may join, if there is one."""
        local = self._local
        if local.peers.avoided or local.routes.pending or one.epoch != local.routes.epoch:
            return None
        batch = self._batch(phase, one.poll.members, int(one.deadline - local.now))
        return None if one.ask.key in batch.keys else batch

    def _batch(self, phase: Phase, owners: tuple[NodeId, ...], ms: int) -> RoundBatch:
        """The batch of this turn for rounds that have so much time left."""
        group = phase, frozenset(owners), ms.bit_length()
        batch = self.filling.get(group)
        if batch is None:
            batch = self.filling[group] = self._new(phase, poll_of(owners, majority(len(owners))))
            batch.heard = batch.poll.suffice(list(filterfalse(self._silent, owners)))
        return batch

    def _new(self, phase: Phase, like: Poll) -> RoundBatch:
        ballot, epoch = self._ballots.above(NO_BALLOT), self._local.routes.epoch
        return RoundBatch(ballot, epoch, like.anew(), phase, rounds=[], skipped=set())

    def _join(self, batch: RoundBatch, one: Round) -> None:
        batch.keys.add(one.ask.key)
        batch.rounds.append(one)
        self.load += 1
        if len(batch.rounds) == config.BATCH_KEYS_MAX:
            self.seal()

    def seal(self) -> None:
        """Send the batches of this turn."""
        for batch in self.filling.values():
            if batch.rounds:
                self._prepare(batch) if batch.phase == PREPARE else self._accept(batch)
                self._local.counters["batched_rounds"] += len(batch.rounds)
        self.filling.clear()

    def _prepare(self, batch: RoundBatch) -> None:
        local, rid, rounds = self._local, self._open(batch), batch.rounds
        keys, accepted = [one.ask.key for one in rounds], [one.accepted for one in rounds]
        empty = [place for place, one in enumerate(rounds) if vacant(one.record)]
        for node in batch.poll.members:
            order = PrepareBatch(
                rid=rid,
                epoch=batch.epoch,
                deadline=local.until(node, max(0, batch.deadline - local.now)),
                ballot=batch.ballot,
                keys=keys,
                accepted=accepted,
                vacant=empty,
            )
            local.outbox.send(node, order)
        local.counters["strong_rounds"] += len(rounds)

    def _accept(self, batch: RoundBatch) -> None:
        local, rid, rounds, ahead = self._local, self._open(batch), batch.rounds, []
        for place, one in enumerate(rounds):
            one.next = NO_BALLOT
            if _comes_again(one) and one.ballot.time < batch.ballot.time:
                one.next = batch.ballot
                ahead.append(place)
        keys, ballots = [one.ask.key for one in rounds], [one.ballot for one in rounds]
        for node in batch.poll.members:
            order = AcceptBatch(
                rid=rid,
                epoch=batch.epoch,
                deadline=local.until(node, max(0, batch.deadline - local.now)),
                keys=keys,
                ballots=ballots,
                records=batch.records,
                next=batch.ballot,
                ahead=ahead,
            )
            local.outbox.send(node, order)

    def _open(self, batch: RoundBatch) -> int:
        batch.asked, batch.deadline = self._local.now, min([one.deadline for one in batch.rounds])
        rid = self._rids.next()
        self._sent[rid] = batch
        return rid

    def _close(self, rid: int) -> RoundBatch:
        batch = self._sent.pop(rid)
        self.load -= len(batch.rounds)
        assert self.load >= 0, "a round has ended twice"
        return batch

    # ---- answers ---------------------------------------------------------------------------

    def _on_answer(self, sender: NodeId, answer: BatchAnswer) -> None:
        """An owner has promised, or accepted, for all keys but those that it skipped."""
        local, batch = self._local, self._sent.get(answer.rid)
        refused = len(answer.skipped) >= answer.count
        if batch is None:
            # One skipped key was outbid, and is carried on by another, or is a hole that heals.
            self._stragglers.heard(answer.rid, sender, missed=refused)
        elif local.now >= batch.deadline or sender not in batch.poll.waiting:
            local.ignore("batch_answer")
        elif refused:
            batch.refused = True
            self._lose(answer.rid, sender)
        else:
            batch.poll.agree(sender)
            batch.skipped.update(answer.skipped)
            local.peers.served[sender] = batch.asked
            if batch.poll.enough:
                self._close(answer.rid)
                self._propose(batch) if batch.phase == PREPARE else self._finish(answer.rid, batch)

    def _agreed(self, batch: RoundBatch) -> list[Round]:
        """The rounds that have their majority. The others are retried."""
        if not batch.skipped:
            return batch.rounds
        self._retry(one for place, one in enumerate(batch.rounds) if place in batch.skipped)
        return [one for place, one in enumerate(batch.rounds) if place not in batch.skipped]

    def _propose(self, batch: RoundBatch) -> None:
        """A majority has promised: ask the owners to accept the next value of each key."""
        local, ballot = self._local, batch.ballot
        if local.standing.refusal:
            return self._retry(batch.rounds)
        wall, room = local.expires_by, config.BATCHED_BYTES_MAX
        rounds, records, others = [], [], []
        for one in self._agreed(batch):
            current = as_of(wall, one.record, ballot)
            try:
                is_read = isinstance(one.ask, Get)
                proposal = current if is_read else proposal_for(local, one, current)
                record = encode_record(proposal) if len(proposal) == 1 and room > 0 else b""
            except AssertionError:
                raise
            except Exception:  # noqa: BLE001 -- a round of its own meets the bug again, and reports it
                self._retry([one])
                continue
            if record:
                one.proposed = proposal  # type: ignore[assignment]
                rounds.append(one)
                records.append(record)
                room -= len(record)
            else:
                one.poll, one.asked = batch.poll, batch.asked
                others.append((one, proposal))
        if rounds:
            accepting = self._new(ACCEPT, batch.poll)
            accepting.rounds, accepting.records = rounds, records
            self.load += len(rounds)
            self._accept(accepting)
        return _each(others, lambda other: self._single.promised(*other))

    def _finish(self, rid: int, batch: RoundBatch) -> None:
        """A majority has accepted: the values are chosen."""
        keys, poll = [one.ask.key for one in batch.rounds], batch.poll
        for node in sorted(poll.lost):
            self._stragglers.miss(keys, node)
        self._stragglers.wait(rid, keys, poll.waiting, batch.deadline)
        rounds = self._acknowledge(batch, self._agreed(batch))
        for one in rounds:
            one.poll, one.phase, one.asked = poll, ACCEPT, batch.asked
        _each(rounds, self._single.chosen)

    def _acknowledge(self, batch: RoundBatch, chosen: list[Round]) -> list[Round]:
        """End the writes that only their own clients wait for, as `Proposer.chosen` would. Returns the
        other rounds.
        """
        local, single, others, started = self._local, self._single, [], []
        epoch, acked, need = local.routes.epoch, len(batch.poll.agreed), batch.poll.need
        for one in chosen:
            key = one.ask.key
            if not one.made or key in single.read_in_vain or not single.lanes.leaves_alone(one):
                others.append(one)
                continue
            if one.next != NO_BALLOT:
                one.asked = batch.asked
                single.prepared.keep(key, prepared_by(one))
            made, reply = one.proposed[0], one.reply[0] if one.reply else b""
            local.outbox.send(
                one.client,
                Written(
                    one.ask.rid, epoch, acked, need, made.actor, made.time, {}, None, reply, True
                ),
            )
            started.append(one.started)
        for moment, count in Counter(started).items():
            local.latency.record(int((local.now - moment) * 1000), count)
        return others

    # ---- trouble ---------------------------------------------------------------------------

    def _retry(self, rounds: Iterable[Round]) -> None:
        for one in rounds:
            self._local.counters["batched_rounds_retried"] += 1
            one.poll = one.poll.anew()  # it may be the batch's own
            self._single.retry(one)

    def _lose(self, rid: int, node: NodeId) -> None:
        """An owner takes no part in a batch."""
        poll = self._sent[rid].poll
        if node in poll.waiting:
            poll.lost.add(node)
            if poll.hopeless:
                self._retry(self._close(rid).rounds)

    def on_peer_lost(self, peer: NodeId) -> None:
        """A peer cannot be reached."""
        self.seal()
        for rid in list(self._sent):
            self._lose(rid, peer)

    def on_ring(self) -> None:
        """The ring has changed, and owners act on a batch under its own ring only."""
        self.seal()
        for rid in list(self._sent):
            self._retry(self._close(rid).rounds)

    def on_tick(self, now: Millis) -> None:
        """Give up batches in which a deadline has passed, or which wait for a slow owner in place of
        one that has refused; and owners that are known to be out.
        """
        suspected = self._local.peers.suspected
        for rid, batch in list(self._sent.items()):
            slow = now - batch.asked > config.SILENT_AGAIN_MS
            if now >= batch.deadline or (slow and batch.refused):
                self._retry(self._close(rid).rounds)
            elif suspected or slow:
                for node in batch.poll.waiting:
                    silent = batch.phase == PREPARE and self._silent(node)
                    if rid in self._sent and (silent or node in suspected):
                        self._lose(rid, node)

    @property
    def rounds(self) -> list[Round]:
        """Every round in a batch."""
        batches = (*self._sent.values(), *self.filling.values())
        return [one for batch in batches for one in batch.rounds]

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not self.filling, "a batch has not left"
        assert self.load == len(self.rounds), f"{len(self.rounds)} wait, {self.load} are counted"
        for batch in self._sent.values():
            assert not batch.poll.enough and not batch.poll.hopeless, "a batch does not go on"


def _comes_again(one: Round) -> bool:
    """Whether the next write of a key is likely to be this node's. A prepared ballot that is not used
    only makes reads wait for all owners.
    """
    made = one.proposed[0]
    if isinstance(one.ask, Get) or one.blocked is not None or vacant(one.proposed):
        return False
    if made.intent is not None or one.ask.author:  # who names its writes asks the first owner
        return True
    # A new key with a time to live may be a lock, which its holder will release.
    return made.expires_at != 0 if vacant(one.record) else one.accepted.by == one.ballot.by


def _each(items: Iterable[T], act: Callable[[T], None]) -> None:
    """Act on all items even if one raises: a round that nobody holds would block its key for ever."""
    bug = None
    for item in items:
        try:
            act(item)
        except AssertionError:
            raise
        except Exception as error:  # noqa: BLE001 -- it is raised below
            bug = bug or error
    if bug is not None:
        raise bug
