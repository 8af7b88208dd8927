"""Batches of rounds: the one place where Prepare and Accept are sent, and their votes counted.

Promises: a round goes on only once a majority has said yes for its key, of each set of owners while its
partition moves. No owner acts on a batch after the deadline of any of its rounds. Never: decides what is
proposed, or tries a second ballot. Input: rounds, Votes, ReplicaRefused, lost peers, rings, ticks.

The rounds of one turn that have the same owners and about the same deadline share one message, and in a
Prepare one ballot. Registers of different keys never meet, so that is safe; a key is in a batch only once.
A lone round is a batch of one.

A Prepare names the ballot under which this node has accepted each value. One ballot has one value, so an
owner that has accepted the same says nothing of that key, and neither does one that accepts. Such keys are
counted together. A key of which an owner has more to say gets a tally of its own from then on.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from math import frexp
from zlib import crc32

from msgspec import Struct

from kvnode import config
from kvnode.core.registers.protocol2 import Protocol2
from kvnode.core.registers.round import Proposing, Round, Silent, gives_up, value_of
from kvnode.core.registers.stragglers import Stragglers
from kvnode.core.state.ballots import Ballots
from kvnode.core.state.dispatch import from_node
from kvnode.core.state.local import Local
from kvnode.core.values.consensus import (
    ACCEPT,
    NOT_ACCEPTED,
    PREPARE,
    PackedBallot,
    Phase,
    Poll,
    pack_ballot,
    pack_register,
    unpack_ballot,
)
from kvnode.core.values.hashtree import entry_of
from kvnode.core.values.marks import mark_of
from kvnode.protocol.consensus import AcceptRegisters, KeyVote, PrepareRegisters, Verdict, Votes
from kvnode.protocol.messages import Error, ReplicaRefused
from kvnode.protocol.types import NO_BALLOT, TIME_MAX, Ballot, Millis, NodeId, Record, encode_record


class RoundTally(Struct, gc=False):
    """The votes for one key of a batch."""

    one: Round
    promises: list[tuple[KeyVote, Record]] = []
    """The owners' words on what they have accepted, where that is not what this node named."""


class RoundBatch(Struct, gc=False):
    """Rounds of different keys that have the same owners, in one phase."""

    phase: Phase
    poll: Poll
    """Counts the owners that have answered: each has said yes for all keys that are not `apart`."""
    thorough: bool
    rounds: dict[bytes, Round] = {}
    values: list[bytes] = []
    """In the phase ACCEPT, what each round proposes."""
    size: int = 0
    highest: PackedBallot = NOT_ACCEPTED
    """In the phase PREPARE, what its ballot must be above."""
    apart: dict[int, RoundTally | None] = {}
    """Place -> the tally of a key that is counted by itself; None once its round has left."""
    counting: bool = True
    """Whether the other rounds are still here."""
    asked: Millis = 0
    deadline: Millis = 0

    def together(self) -> list[Round]:
        """The rounds that `poll` counts for."""
        if not (self.apart and self.counting):
            return list(self.rounds.values()) if self.counting else []
        return [one for place, one in enumerate(self.rounds.values()) if place not in self.apart]

    def tallies(self) -> list[tuple[int, RoundTally]]:
        """The open tallies of single keys, with their places."""
        return [(place, tally) for place, tally in self.apart.items() if tally is not None]

    def waiting(self) -> list[Round]:
        """All rounds that are still here."""
        return self.together() + [tally.one for _, tally in self.tallies()]


class RoundBatches:
    """The batches that this node proposes."""

    def __init__(
        self,
        local: Local,
        ballots: Ballots,
        proposer: Proposing,
        stragglers: Stragglers,
        silent: Silent,
    ) -> None:
        self._local = local
        self._ballots = ballots
        self._proposer = proposer
        self._stragglers = stragglers
        self._silent = silent
        self._rids = local.questions.asker(
            from_node(Votes, self._on_votes), from_node(ReplicaRefused, self._on_refused)
        )
        self.protocol2 = Protocol2(local, self._on_votes)
        self._open: dict[tuple[object, ...], RoundBatch] = {}
        """Phase, owners, time left within a factor of two, thoroughness -> the batch that rounds join."""
        self.filling: list[RoundBatch] = []
        """The batches of this turn. Invariant: none between turns."""
        self._sent: dict[int, RoundBatch] = {}
        self._busy = False

    # ---- asking ----------------------------------------------------------------------------

    def prepare(self, one: Round) -> None:
        """Have a ballot promised that is above `one.highest`."""
        batch = self._batch_for(one, PREPARE)
        if one.highest > batch.highest:
            if self._local.clock.too_far_ahead(unpack_ballot(one.highest).time):
                batch = self._new(one, PREPARE)  # its ballot must not date other keys
            batch.highest = one.highest
        batch.rounds[one.ask.key] = one

    def accept(self, one: Round, record: Record) -> None:
        """Have a value accepted under a ballot that a majority has promised."""
        value = encode_record(record)
        batch = self._batch_for(one, ACCEPT)
        batch.rounds[one.ask.key], one.proposed = one, record
        batch.values.append(value)
        batch.size += len(value)

    def _batch_for(self, one: Round, phase: Phase) -> RoundBatch:
        local = self._local
        poll, left = local.routes.poll(one.partition), one.deadline - local.now
        group = phase, poll.members, poll.sides, frexp(left)[1], one.thorough
        batch = self._open.get(group)
        if (
            batch is None
            or one.ask.key in batch.rounds
            or len(batch.rounds) == config.BATCH_KEYS_MAX
            or batch.size >= config.BATCHED_BYTES_MAX
        ):
            batch = self._open[group] = self._new(one, phase)
        return batch

    def _new(self, one: Round, phase: Phase) -> RoundBatch:
        local = self._local
        batch = RoundBatch(phase, local.routes.poll(one.partition).anew(), one.thorough)
        if phase == PREPARE:
            batch.highest = pack_ballot(Ballot(local.wall << 16, 0))
        self.filling.append(batch)
        return batch

    def seal(self) -> None:
        """Send the batches of this turn."""
        batches = self.filling.copy()
        self.filling.clear()
        self._open.clear()
        self._busy = self.sent_rounds + sum([len(b.rounds) for b in batches]) >= config.BUSY_ROUNDS
        for batch in batches:
            if batch.rounds:
                self._send(batch)

    def _send(self, batch: RoundBatch) -> None:
        local, poll, rounds = self._local, batch.poll, list(batch.rounds.values())
        batch.asked, batch.deadline = local.now, min([one.deadline for one in rounds])
        if out := local.peers.avoided if batch.thorough else local.peers.suspected:
            poll.lost.update(node for node in poll.members if node in out)
        for place, one in enumerate(rounds):
            one.phase, one.poll, one.asked, one.again_at = batch.phase, poll, batch.asked, 0
            if one.answers is not None:
                self._separate(batch, place, one)
        message = (self._prepare if batch.phase == PREPARE else self._accept)(batch, rounds)
        if message is None:
            return
        rid, keys = self._rids.next(), list(batch.rounds)
        self._sent[rid] = batch
        epochs = local.routes.epochs_of(keys)
        head, old = (rid, max(epochs)), {}
        left = max(0, batch.deadline - local.now)
        for node in poll.waiting:
            deadline = local.until(node, left)
            if local.protocol > 2 or node == local.me:
                local.outbox.send(node, message(*head, deadline, keys, epochs))
            else:
                old[node] = message(*head, deadline, keys, epochs)
        if old:
            self.protocol2.send(old, batch.deadline)
        if poll.lost:
            self._settle(rid, batch)

    def _prepare(
        self, batch: RoundBatch, rounds: list[Round]
    ) -> Callable[..., PrepareRegisters] | None:
        ballot = self._ballots.above(unpack_ballot(batch.highest))
        for one in rounds:
            one.ballot = ballot
        if ballot.time > TIME_MAX:
            for one in rounds:
                self._proposer.fail(one, Error.CONFLICT, "the register is at the end of the clock")
            return None
        self._local.counters["strong_rounds"] += len(rounds)
        accepted, ranks = [one.accepted for one in rounds], [one.began for one in rounds]
        return lambda *head: PrepareRegisters(*head, ballot, accepted, ranks)  # type: ignore[call-arg]

    def _accept(self, batch: RoundBatch, rounds: list[Round]) -> Callable[..., AcceptRegisters]:
        following, registers, ballot = NO_BALLOT, [], None
        self._local.counters["strong_writes"] += sum([one.made for one in rounds])
        for one, value in zip(rounds, batch.values, strict=True):
            if one.ballot is not ballot:
                mark = mark_of(accepted := pack_ballot(ballot := one.ballot))
            one.next, promised = NO_BALLOT, accepted
            if one.prepares_next(busy=self._busy):
                following = self._ballots.above(NO_BALLOT) if following is NO_BALLOT else following
                if one.ballot.time < following.time:
                    one.next, promised = following, pack_ballot(following)
            entry = entry_of(one.ask.key, mark)
            registers.append(pack_register(accepted, promised, one.proposed[0], value, entry))
        checksum = crc32(b"".join([*batch.rounds, *registers]))
        return lambda *head: AcceptRegisters(*head, registers, checksum)  # type: ignore[call-arg]

    # ---- votes -----------------------------------------------------------------------------

    def _separate(self, batch: RoundBatch, place: int, one: Round) -> None:
        """Count the votes for a key by themselves from now on."""
        one.poll = batch.poll.anew()
        one.poll.agreed.update(batch.poll.agreed)
        one.poll.lost.update(batch.poll.lost)
        batch.apart[place] = RoundTally(one)

    def _on_votes(self, sender: NodeId, answer: Votes) -> None:
        """An owner has said yes for all keys but those that it lists."""
        local, batch = self._local, self._sent.get(answer.rid)
        votes = {vote.place: vote for vote in answer.votes} if answer.votes else {}
        missed = bool(votes) and any(vote.verdict >= Verdict.REFUSED for vote in answer.votes)
        late = self._stragglers.heard(answer.rid, sender, missed=missed)
        if batch is None or local.now >= batch.deadline:
            return None if late else local.ignore("votes")
        if sender not in batch.poll.members or sender in batch.poll.agreed:
            return local.ignore("votes")
        local.peers.served[sender] = batch.asked
        for place, one in enumerate(batch.rounds.values()) if votes else ():
            if place in votes and batch.phase == ACCEPT and votes[place].verdict >= Verdict.REFUSED:
                self._stragglers.miss((one.ask.key,), sender)
            if place in votes and batch.counting and place not in batch.apart:
                self._separate(batch, place, one)
        batch.poll.agree(sender)
        for place, tally in batch.tallies() if batch.apart else ():
            self._count(tally, sender, votes.get(place))
        return self._settle(answer.rid, batch)

    def _count(self, tally: RoundTally, sender: NodeId, vote: KeyVote | None) -> None:
        local, one = self._local, tally.one
        if vote is None or vote.verdict == Verdict.YES:
            if vote is not None and one.phase == PREPARE:
                if (record := value_of(local, vote.accepted, vote.record)) is None:
                    return one.lose(local.now, sender, "malformed record")
                tally.promises.append((vote, record))
            one.poll.agree(sender)
            one.tell(local.now, sender, "promised" if one.phase == PREPARE else "written")
        elif vote.verdict == Verdict.OUTBID:
            local.counters["strong_outbid"] += 1
            one.tell(local.now, sender, "outbid", ok=False)
            one.highest = max(one.highest, pack_ballot(vote.promised))
            one.poll.outbid.add(sender)
            if not one.again_at:
                one.back_off(local)
        elif vote.verdict == Verdict.REFUSED:
            one.lose(local.now, sender, vote.reason)
        return None  # after STALE the round begins anew, once this node has the later ring

    def _settle(self, rid: int, batch: RoundBatch) -> None:
        """Hand back the rounds that have their majority, or cannot get it any more."""
        agreed: list[Round] = []
        hopeless: list[Round] = []
        poll = batch.poll
        if batch.counting and ((decided := _decided(poll, batch)) or poll.hopeless):
            (agreed if decided else hopeless).extend(batch.together())
            batch.counting = False
            if decided and batch.phase == ACCEPT:
                self._stragglers.wait(rid, list(batch.rounds), poll, batch.deadline)
        for place, tally in batch.tallies() if batch.apart else ():
            one = tally.one
            if _decided(one.poll, batch):
                one.learn(tally.promises)
                agreed.append(one)
            elif not one.again_at and one.poll.hopeless:
                hopeless.append(one)
            else:
                continue
            batch.apart[place] = None
        if not batch.counting and not any(batch.apart.values()):
            del self._sent[rid]
        if agreed:
            (self._proposer.promised if batch.phase == PREPARE else self._proposer.chosen)(agreed)
        for one in hopeless:
            self._proposer.hopeless(one)

    # ---- trouble ---------------------------------------------------------------------------

    def _on_refused(self, sender: NodeId, refused: ReplicaRefused) -> None:
        """An owner casts no vote on a batch."""
        self._stragglers.heard(refused.rid, sender, missed=True)
        self._lose(refused.rid, sender, refused.reason)

    def _lose(self, rid: int, node: NodeId, why: str) -> None:
        batch = self._sent.get(rid)
        if batch is not None and node in batch.poll.members:
            if node not in batch.poll.agreed:
                batch.poll.lost.add(node)
            for _, tally in batch.tallies():
                tally.one.lose(self._local.now, node, why)
            self._settle(rid, batch)

    def on_peer_lost(self, peer: NodeId) -> None:
        """A peer cannot be reached."""
        for rid in list(self._sent):
            self._lose(rid, peer, "unreachable")

    def on_ring(self, changed: Collection[int]) -> None:
        """Some partitions have other owners, or are to: their rounds begin anew among those.

        What was sent to be accepted may have been: that is known of a round, whoever its owners are.
        """
        batches = self.filling.copy()
        self.filling.clear()
        self._open.clear()
        for batch in batches:
            for one in batch.rounds.values():
                if batch.phase == ACCEPT and one.partition not in changed:
                    self.accept(one, one.proposed)
                else:
                    self._proposer.retry(one)
        for rid, batch in list(self._sent.items()):
            waiting = {one.ask.key for one in batch.waiting()}
            for place, one in enumerate(batch.rounds.values()):
                if one.ask.key in waiting and one.partition in changed:
                    batch.apart[place] = None
                    self._proposer.retry(one)
            self._settle(rid, batch)

    def on_tick(self, now: Millis) -> None:
        """End what is overdue, hand back what was outbid, and wait for nobody who is known to be out."""
        local = self._local
        for rid, batch in list(self._sent.items()):
            if now >= batch.deadline:
                del self._sent[rid]
                for one in batch.waiting():
                    if now >= one.deadline:
                        self._proposer.fail(one, *one.overdue(local))
                    else:
                        self._proposer.retry(one)
                continue
            for place, tally in batch.tallies():
                if 0 < tally.one.again_at <= now:
                    batch.apart[place] = None
                    self._proposer.retry(tally.one)
                    self._settle(rid, batch)
            if local.peers.suspected or now - batch.asked > config.SILENT_AGAIN_MS:
                some = next(iter(batch.waiting()), None)
                for node in batch.poll.waiting:
                    if some is not None and (why := gives_up(local, some, node, self._silent)):
                        self._lose(rid, node, why)

    @property
    def rounds(self) -> list[Round]:
        """Every round in a batch."""
        return [one for batch in (*self._sent.values(), *self.filling) for one in batch.waiting()]

    @property
    def sent_rounds(self) -> int:
        """The keys of the batches under way."""
        return sum([len(batch.rounds) for batch in self._sent.values()])

    @property
    def busy(self) -> bool:
        """Whether a batch is under way."""
        return bool(self._sent or self.filling)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not self.filling, "a batch has not left"
        self.protocol2.check_invariants()
        for batch in self._sent.values():
            assert batch.counting or batch.tallies(), "a batch counts for nobody"
        for one in self.rounds:
            one.check(self._local.now)


def _decided(poll: Poll, batch: RoundBatch) -> bool:
    """Whether a phase is over. A repair is there for the owner that lags, and so waits for all."""
    return poll.enough and not (batch.thorough and (poll.outbid or poll.waiting))
