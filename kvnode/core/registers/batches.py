"""Batches of rounds: the strong writes of one turn share one ballot, one Prepare and one Accept.

Promises: for each key it is the round of `proposer.py`: a value is proposed only over what a
majority has promised, and chosen only when a majority has accepted it. Never: tries a second ballot.
Input: first tries at writes, BatchAnswer, the end of a turn, lost peers, ticks.

    PrepareBatch   "promise this ballot for each key whose value you accepted under the same ballot as I"
    AcceptBatch    the next value of each key for which a majority has promised

One ballot has one value in one key. So an owner that promises has the value that this node has, and
need not send it. Registers of different keys never meet, so they may use the same ballot.

The first majority of answers decides. A key that one of them skipped goes back to the proposer, which
begins anew with a higher ballot, as after `Outbid`. So do all keys of a batch that cannot get its
majority in time. If a value was proposed, its write id tells whether it was chosen (`choice.py`).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Protocol, TypeVar

from msgspec import Struct

from kvnode import config
from kvnode.core.registers.choice import as_of
from kvnode.core.registers.proposal import Refusal, proposal_for
from kvnode.core.registers.round import Round
from kvnode.core.registers.stragglers import Stragglers
from kvnode.core.state.ballots import Ballots
from kvnode.core.state.dispatch import from_node
from kvnode.core.state.local import Local
from kvnode.core.state.modes import vacant
from kvnode.core.values.consensus import ACCEPT, PREPARE, Phase, Poll, Register
from kvnode.protocol.messages import AcceptBatch, BatchAnswer, Get, PrepareBatch
from kvnode.protocol.types import NO_BALLOT, Ballot, Millis, NodeId, Record, encode_record

T = TypeVar("T")


class SingleRounds(Protocol):
    """The proposer, which takes a round back at each of its steps."""

    def retry(self, one: Round) -> None:
        """Begin anew, with a higher ballot."""

    def promised(self, one: Round, proposal: Record | Refusal) -> None:
        """Go on with a round for which a majority has promised."""

    def chosen(self, one: Round) -> None:
        """End a round whose proposal a majority has accepted."""


class RoundBatch(Struct, gc=False):
    """Writes of different keys that have the same owners, in one phase."""

    ballot: Ballot
    poll: Poll
    """Counts the owners that have answered, whatever they skipped."""
    phase: Phase
    rounds: list[Round]
    skipped: set[int]
    """Places that an owner in `poll.agreed` has skipped."""
    keys: set[bytes] = set()
    """Kept while it fills: a key that came twice would get two values under one ballot."""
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
        self._filling: dict[tuple[frozenset[NodeId], int], RoundBatch] = {}
        """Owners and time left, within a factor of two -> the batch that writes of this turn join.
        Invariant: empty between turns."""
        self._sent: dict[int, RoundBatch] = {}
        self.load = 0
        """Invariant: the number of rounds in all batches."""

    def takes(self, one: Round, own: Register, record: Record) -> bool:
        """Make the first try at a write, or at the deletion of an expired value by a read. False if
        it needs a round of its own.

        own, record: this node's register, and the value in it.
        """
        local = self._local
        if local.peers.avoided or local.routes.pending or one.epoch != local.routes.epoch:
            return False
        group = frozenset(one.poll.members), int(one.deadline - local.now).bit_length()
        batch = self._filling.get(group)
        if batch is None:
            batch = self._filling[group] = RoundBatch(
                ballot=self._ballots.above(NO_BALLOT),
                poll=one.poll.anew(),
                phase=PREPARE,
                rounds=[],
                skipped=set(),
            )
        if own.promised.time >= batch.ballot.time or one.ask.key in batch.keys:
            return False
        batch.keys.add(one.ask.key)
        one.ballot, one.accepted, one.record, one.tries = batch.ballot, own.accepted, record, 1
        batch.rounds.append(one)
        self.load += 1
        if len(batch.rounds) == config.BATCH_KEYS_MAX:
            self.seal()
        return True

    def seal(self) -> None:
        """Ask for the promises of this turn's batches."""
        local = self._local
        for batch in self._filling.values():
            if not batch.rounds:
                continue
            rid, rounds = self._open(batch), batch.rounds
            keys, accepted = [one.ask.key for one in rounds], [one.accepted for one in rounds]
            empty = [place for place, one in enumerate(rounds) if vacant(one.record)]
            for node in batch.poll.members:
                order = PrepareBatch(
                    rid=rid,
                    epoch=local.routes.epoch,
                    deadline=local.until(node, max(0, batch.deadline - local.now)),
                    ballot=batch.ballot,
                    keys=keys,
                    accepted=accepted,
                    vacant=empty,
                )
                local.outbox.send(node, order)
            local.counters["strong_rounds"] += len(rounds)
            local.counters["batched_rounds"] += len(rounds)
        self._filling.clear()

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
            self._accept(batch, rounds, records)
        return _each(others, lambda other: self._single.promised(*other))

    def _accept(self, promised: RoundBatch, rounds: list[Round], records: list[bytes]) -> None:
        local, ballot = self._local, promised.ballot
        batch = RoundBatch(
            ballot=ballot, poll=promised.poll.anew(), phase=ACCEPT, rounds=rounds, skipped=set()
        )
        self.load += len(rounds)
        rid, keys = self._open(batch), [one.ask.key for one in rounds]
        for node in batch.poll.members:
            order = AcceptBatch(
                rid=rid,
                epoch=local.routes.epoch,
                deadline=local.until(node, batch.deadline - local.now),
                ballot=ballot,
                keys=keys,
                records=records,
            )
            local.outbox.send(node, order)

    def _finish(self, rid: int, batch: RoundBatch) -> None:
        """A majority has accepted: the values are chosen."""
        keys, poll = [one.ask.key for one in batch.rounds], batch.poll
        for node in sorted(poll.lost):
            self._stragglers.miss(keys, node)
        self._stragglers.wait(rid, keys, poll.waiting, batch.deadline)
        rounds = self._agreed(batch)
        for one in rounds:
            one.poll, one.phase, one.asked = poll, ACCEPT, batch.asked
        _each(rounds, self._single.chosen)

    # ---- trouble ---------------------------------------------------------------------------

    def _retry(self, rounds: Iterable[Round]) -> None:
        for one in rounds:
            self._local.counters["batched_rounds_retried"] += 1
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
        """Give up batches in which a deadline has passed, and owners that are known to be out."""
        suspected = self._local.peers.suspected
        for rid, batch in list(self._sent.items()):
            if now >= batch.deadline:
                self._retry(self._close(rid).rounds)
            elif suspected or now - batch.asked > config.SILENT_AGAIN_MS:
                for node in batch.poll.waiting:
                    silent = batch.phase == PREPARE and self._silent(node)
                    if rid in self._sent and (silent or node in suspected):
                        self._lose(rid, node)

    @property
    def rounds(self) -> list[Round]:
        """Every round in a batch."""
        batches = (*self._sent.values(), *self._filling.values())
        return [one for batch in batches for one in batch.rounds]

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not self._filling, "a batch has not left"
        assert self.load == len(self.rounds), f"{len(self.rounds)} wait, {self.load} are counted"
        for batch in self._sent.values():
            assert not batch.poll.enough and not batch.poll.hopeless, "a batch does not go on"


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
