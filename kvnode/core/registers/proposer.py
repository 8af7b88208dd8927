"""The proposer: coordinates operations in mode `strong`. Each is a round of consensus on a register.

Promises: each key is a linearizable register with compare-and-set; a write is never made twice; a
client whose write may have been made, or may not, is told so. Never: counts the vote of its own node
before that is durable; proposes a value over one that it has not seen. Input: Get and Put in mode
`strong`, Promised, Accepted, Outbid, RegisterRead, ReplicaRefused, lost peers, ticks.

    put   Prepare ─► owners    a majority promises to take no lower ballot, and says what it accepted
          Accept  ─► owners    the new value, made from the latest of those; a majority accepts: done
          The next put of the key from here needs no Prepare (`prepared.py`)
    get   ReadRegister ─► owners    a majority agrees, and has promised nothing higher, or all agree:
                                    done in one trip. Otherwise like a put that carries on the value

    outbid (an owner has promised a higher ballot): wait a random while, begin anew with a higher one

Theory. Two majorities of the owners have an owner in common. So whoever gathers promises from a
majority sees every value that a majority accepted before, and builds on it: values form one line.
See Rystsov, "CASPaxos" (2018) §2.2, and docs/internals/strong.md "Registers".

A value is a record of one version, and the version's dot is the ballot under which it was first
proposed. A later round may carry the value on under a higher ballot, but does not change the
version. So the context that a reader got stays good.

A write must be made once, however often it is sent and by however many proposers. `choice.py` tells
from what the owners promised whether it was made already. A register is reaped only after all ballots
from before its deletion are dead, so that no round outlives the ids that it looks for.

A round that meets a transaction's intent leaves its key's queue and waits (`waiting.py`). A busy
node makes the first try at its writes in batches (`batches.py`).

Warning. A change here can lose or double a write. `tests/sim/registers/test_registers.py` tells how;
run `kvctl simulate --mode strong` with a thousand seeds after any change.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from itertools import filterfalse

from msgspec.structs import replace

from kvnode import config
from kvnode.core.registers.batches import RoundBatches
from kvnode.core.registers.choice import as_of
from kvnode.core.registers.intents import blocks
from kvnode.core.registers.lanes import Lanes
from kvnode.core.registers.prepared import PreparedBallots, prepared_by
from kvnode.core.registers.proposal import Refusal, proposal_for
from kvnode.core.registers.round import (
    ITSELF,
    Round,
    no_majority,
    own_read,
    own_register,
    poll_for,
    refuse,
    value_of,
)
from kvnode.core.registers.stragglers import Missed, Stragglers
from kvnode.core.registers.waiting import OpenPrepares, Settle, Waiters, rank_of
from kvnode.core.state.ballots import Ballots
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.dispatch import from_node
from kvnode.core.state.local import Local
from kvnode.core.state.modes import eventual_here, is_eventual, vacant
from kvnode.core.state.ports import Redirect
from kvnode.core.values.consensus import ACCEPT, PREPARE, READ, Phase
from kvnode.protocol.consensus import Accepted, Outbid, Promised, ReadRegister, RegisterRead
from kvnode.protocol.messages import Error, Get, Got, Put, ReplicaRefused
from kvnode.protocol.transactions import ENDINGS
from kvnode.protocol.types import (
    NO_BALLOT,
    TIME_MAX,
    Address,
    Ballot,
    Intent,
    Millis,
    NodeId,
    Record,
    Version,
    decode_record,
    encode_record,
    expired,
    time_to_wall,
)

Silent = Callable[[NodeId], bool]
BATCHED = 0
"""In place of the request id of a round that a batch hands back."""


class Proposer:
    """The rounds that this node proposes."""

    def __init__(
        self,
        local: Local,
        ballots: Ballots,
        *,
        silent: Silent,
        missed: Missed,
        settle: Settle,
        to_eventual: Redirect,
    ) -> None:
        """`silent`: whether a member has missed heartbeats. `missed` is explained by `Stragglers`.
        `settle` ends the transaction that has locked a key, and then calls `wake`.
        """
        self._settle_intent = settle
        self._to_eventual = to_eventual
        self._local = local
        self._silent = silent
        self._outbox = local.outbox
        self._rids = local.questions.asker(
            from_node(RegisterRead, self._on_register_read),
            from_node(Promised, self._on_promised),
            from_node(Accepted, self._on_accepted),
            from_node(Outbid, self._on_outbid),
            from_node(ReplicaRefused, self._on_refused),
        )
        self._rounds: dict[int, Round] = {}
        self.lanes = Lanes()
        self._following: list[Round] = []
        """Writes that are being begun, each because the one before it is over."""
        self.read_in_vain: set[bytes] = set()
        """Keys that are written all the time, so that reads of them never find owners that agree."""
        self.prepared = PreparedBallots()
        self._ballots = ballots
        self.waiters = Waiters()
        self.open_prepares = OpenPrepares(local)
        self.stragglers = Stragglers(local, missed)
        """Owners that may lack a value. Registers have no hints, so repair must find them."""
        self.batches = RoundBatches(local, ballots, self, self.stragglers, silent)

    def begin(self, one: Round) -> None:
        """Begin a round, or let it wait until an earlier write of its key is over."""
        one.began = one.began or rank_of(one.ask, self._local.cluster_wall)
        if isinstance(one.ask, Get):
            self._read(one)
        elif self.lanes.enter(one):
            self._write(one, batch=one.may_join_batch)

    def wake(self, key: bytes, *, settled: bool = False) -> None:
        """The intent on a key may be gone. settled: whatever this node's own register says."""
        for one in self.waiters.take(key) if self.waiters.count else ():
            one.asks_owners = settled
            self.begin(one)

    def full(self, one: Round) -> bool:
        """Whether too many writes of its key wait here already."""
        return self.lanes.full(one)

    @property
    def load(self) -> int:
        """How many rounds are under way here, or wait for their turn."""
        waiting = self.lanes.waiting + self.lanes.riding + self.waiters.count
        return len(self._rounds) + self.batches.load + waiting

    def expire(self, key: bytes) -> None:
        """Read a key that nobody reads: that deletes an expired value, and settles an intent."""
        if self.load < config.STRONG_MAX:
            one, own = own_read(self._local, key), own_register(self._local, key)
            record = decode_record(own.value) if own and own.value else ()
            unlocked = own and record and not record[0].intent
            if not (own and unlocked and self.batches.takes(one, own, record)):
                self._read(one)

    # ---- asking ----------------------------------------------------------------------------

    def _open(self, one: Round, phase: Phase) -> int:
        """Begin a phase under a new request id, so that answers to an earlier phase do not count."""
        local, poll = self._local, one.poll
        one.phase, one.again_at, one.asked = phase, 0, local.now
        if poll.agreed or poll.lost or poll.outbid or one.epoch != local.routes.epoch:
            one.poll = poll_for(local.routes, local.routes.partition(one.ask.key))
            one.epoch = local.routes.epoch
        if local.peers.suspected:
            one.poll.lost.update(local.peers.suspected.intersection(one.poll.members))
        rid = self._rids.next()
        self._rounds[rid] = one
        return rid

    def _read(self, one: Round) -> None:
        rid = self._open(one, READ)
        one.told, one.reads = {}, one.reads + 1
        for node in one.poll.waiting:
            self._outbox.send(
                node, ReadRegister(rid, self._local.routes.epoch_of(one.ask.key), one.ask.key)
            )

    def _write(self, one: Round, *, batch: bool = False) -> None:
        """Begin a write: in one trip if the owners have promised a ballot for it already.

        If they seem to be away, a Prepare is better: when it is not answered, it has left no trace.
        """
        own = None if one.asks_owners else own_register(self._local, one.ask.key)
        record = decode_record(own.value) if own and own.value else ()
        intent = record[0].intent if record else None
        if intent is not None and blocks(intent, one.writes[0]):
            return self._wait(one, intent)
        prepared = self.prepared.take(one.ask.key, one.deadline)
        one.highest = own.promised if own else one.highest
        if own is None or self.open_prepares.older(one.ask.key, one.began):
            return self._prepare(one)
        # If this node has promised a higher ballot itself, the others will have, too.
        if prepared is None or own.promised > prepared.ballot:
            batched = batch and self._crowded and self.batches.takes(one, own, record)
            return None if batched else self._prepare(one)
        heard = list(filterfalse(self._silent, one.poll.members))
        if one.deadline <= self._local.now or not one.poll.suffice(heard):
            return self._prepare(one)
        one.ballot, one.accepted, one.record = prepared.ballot, prepared.accepted, prepared.record
        self._local.counters["strong_prepared"] += 1
        return self._propose(self._open(one, PREPARE), one, old=prepared.is_old(self._local.now))

    @property
    def _crowded(self) -> bool:
        return len(self._rounds) + self.batches.load >= self._local.batch_from

    def _wait(self, one: Round, intent: Intent, seen: Ballot | None = None) -> None:
        """Wait for the end of an intent. seen: under which ballot other owners have it."""
        local, key = self._local, one.ask.key
        local.counters["intents_met"] += 1
        one.maybe_applied, one.proposals = False, {}  # the intent was chosen over them
        for each in (one, *one.riders):
            self.waiters.park(each, intent, local.now, local.cluster_wall)
        self._over(one)
        one.riders = ()
        if seen is not None and (own := own_register(self._local, key)) and own.accepted > seen:
            self.wake(key)  # the Accept that would wake it has come already

    def _prepare(self, one: Round) -> None:
        local = self._local
        if self.open_prepares.older(one.ask.key, one.began) and one.yields < config.YIELDS_MAX:
            self._open(one, PREPARE)
            one.again_at, one.yields = local.now + 1, one.yields + 1
            return None
        one.ballot = self._ballots.above(max(one.highest, one.ballot))
        one.accepted, one.record = NO_BALLOT, ()
        one.tries += 1
        local.counters["strong_rounds"] += 1
        rid = self._open(one, PREPARE)
        if one.ballot.time > TIME_MAX:
            return self._fail(rid, one, Error.CONFLICT, "the register is at the end of the clock")
        one.send_prepare(local, rid)
        return self._settle(rid, one)

    def _accept(self, rid: int, one: Round, record: Record) -> None:
        blob = encode_record(record)  # first: should it raise, the deadline still ends this round
        assert one.phase == PREPARE, f"a value of {one.ask.key!r} is proposed without promises"
        del self._rounds[rid]
        one.proposed = record
        prepared = not one.tries and one.answers is None
        if prepared and self._crowded and self.batches.takes_prepared(one, blob):
            return
        # Who is outbid has others beside him, who would only outbid a prepared ballot.
        lives = record[0].value is not None or record[0].intent is not None
        ahead = isinstance(one.ask, Put) and lives and one.tries <= 1 and one.blocked is None
        one.next = self._ballots.above(one.ballot) if ahead else NO_BALLOT
        rid = self._open(one, ACCEPT)
        one.send_accept(self._local, rid, blob)
        self._settle(rid, one)

    # ---- answers ---------------------------------------------------------------------------

    def _round(self, sender: NodeId, rid: int, phase: Phase, what: str) -> Round | None:
        one = self._rounds.get(rid)
        if one is not None and one.phase == phase and self._local.now < one.deadline:
            self._local.peers.served[sender] = one.asked
            return one
        self._local.ignore(what)
        return None

    def _on_register_read(self, sender: NodeId, told: RegisterRead) -> None:
        """An owner says what it has promised and accepted."""
        one = self._round(sender, told.rid, READ, "register_read")
        if one is None or not one.poll.agree(sender):
            return None
        one.tell(self._local.now, sender, "accepted" if told.record else "absent")
        one.told[sender] = told
        one.newest = max(one.newest, told.newest)
        one.highest = max(one.highest, told.promised)
        if one.certain(told.accepted):
            if why := self._local.standing.refusal:  # it could not tell whether a value has expired
                return self._fail(told.rid, one, Error.REFUSED, why, "kvctl check")
            record = value_of(self._local, told.accepted, told.record)
            if record and expired(record[0], self._local.expires_by) and not record[0].intent:
                del self._rounds[told.rid]
                return self._prepare(one)
            if record is not None:
                self._local.counters["strong_one_trip"] += 1
                return self._got(told.rid, one, record, told.accepted)
        if one.poll.enough and not one.again_at:
            # The remaining owners may still make up a majority that agrees. If not, it takes a
            # ballot.
            one.again_at = self._local.now + config.HEDGE_MS
        return self._settle(told.rid, one)

    def _on_promised(self, sender: NodeId, told: Promised) -> None:
        """An owner promises to take no lower ballot."""
        one = self._round(sender, told.rid, PREPARE, "promised")
        if one is None:
            return None
        record = value_of(self._local, told.accepted, told.record)
        if record is None:
            return self._miss(sender, told.rid, "malformed record")
        if not one.poll.agree(sender):
            return None
        one.tell(self._local.now, sender, "promised")
        one.newest = max(one.newest, told.newest)
        if told.earlier and time_to_wall(one.ballot.time - told.earlier) < config.BALLOTS_DEAD_MS:
            one.follows_another = True
        if told.accepted > one.accepted:
            one.accepted, one.record = told.accepted, record
        if one.poll.enough:
            return self._propose(told.rid, one)
        return self._settle(told.rid, one)

    def _propose(self, rid: int, one: Round, *, old: bool = False) -> None:
        """A majority has promised: carry on the value accepted last, or propose a new one."""
        local, ask = self._local, one.ask
        if local.standing.refusal:
            return self._fail(rid, one, Error.REFUSED, local.standing.refusal, "kvctl check")
        if one.record and one.record[0].time >= one.ballot.time:
            # Two nodes may draw ballots of one time. But who compares the times of a key's versions,
            # such as a memcached client with its `cas`, must find a later one later.
            one.highest = max(one.highest, Ballot(one.record[0].time, one.ballot.by))
            del self._rounds[rid]
            return self._prepare(one)
        current = as_of(local.expires_by, one.record, one.ballot)
        if isinstance(ask, Get):
            # This majority accepted nothing, and no lower ballot can succeed any more.
            return self._accept(rid, one, current) if current else self._got(rid, one, ())
        exempt = one.maybe_applied or ask.force or ask.function in ENDINGS
        if one.newest and not exempt and is_eventual(current, one.newest):
            return self._redirect(rid, one)
        proposal = proposal_for(local, one, current)
        if old and len(proposal) == 1 and vacant(proposal):  # it needs a new ballot (`prepared.py`)
            del self._rounds[rid]
            one.maybe_applied, one.proposals = False, {}
            return self._write(one, batch=one.may_join_batch)
        return self._carry_out(rid, one, proposal)

    def _carry_out(self, rid: int, one: Round, proposal: Record | Refusal) -> None:
        match proposal:
            case (Error() as error, str(text), str(hint)):
                return self._fail(rid, one, error, text, hint)
            case (Version() as version,):
                return self._accept(rid, one, (version,))
            case _:
                return self._written(rid, one)

    def _on_accepted(self, sender: NodeId, told: Accepted) -> None:
        """An owner has accepted the value."""
        if self.stragglers.heard(told.rid, sender):
            return None
        one = self._round(sender, told.rid, ACCEPT, "accepted")
        if one is None or not one.poll.agree(sender):
            return None
        one.tell(self._local.now, sender, "written")
        if not one.poll.enough:
            return self._settle(told.rid, one)
        for node in one.poll.lost - one.poll.agreed:
            self.stragglers.miss((one.ask.key,), node)
        self.stragglers.wait(told.rid, (one.ask.key,), one.poll.waiting, one.deadline)
        return self.chosen(one, told.rid)

    def chosen(self, one: Round, rid: int = BATCHED) -> None:
        """A majority has accepted the proposal."""
        self._rounds[rid] = one
        if one.next != NO_BALLOT:
            self.prepared.keep(one.ask.key, prepared_by(one))
        if isinstance(one.ask, Get):
            return self._got(rid, one, one.proposed, one.ballot)
        if one.ask.key in self.read_in_vain:
            self._tell_readers(one)
        if one.blocked is not None:
            del self._rounds[rid]
            return self._wait(one, one.blocked, one.ballot)
        if one.problem:
            one.maybe_applied = False  # the old value was chosen, over anything of ours
            return self._fail(rid, one, Error.CONFLICT, one.problem)
        return self._written(rid, one)

    def promised(self, one: Round, proposal: Record | Refusal) -> None:
        """A majority has promised for a write of a batch, which goes on by itself."""
        one.phase, self._rounds[BATCHED] = PREPARE, one
        self._carry_out(BATCHED, one, proposal)

    def retry(self, one: Round) -> None:
        """A write of a batch begins anew by itself."""
        own = own_register(self._local, one.ask.key)
        one.highest = own.promised if own else one.highest
        self._prepare(one)

    def _tell_readers(self, write: Round) -> None:
        """A value was chosen: give it to those who have asked for it since before it was proposed.

        There was a moment between their question and this answer at which it was the latest.
        """
        self.read_in_vain.discard(write.ask.key)
        for rid, one in list(self._rounds.items()):
            waits = one.phase == READ and one.ask.key == write.ask.key and one.client != ITSELF
            if waits and one.met is None and one.started <= write.asked and rid in self._rounds:
                self._got(rid, one, write.proposed, write.ballot)

    def _on_outbid(self, sender: NodeId, told: Outbid) -> None:
        """An owner has promised a higher ballot."""
        if self.stragglers.heard(told.rid, sender):
            return None  # the proposer that outbid us carries the value on, or overwrites it
        one = self._rounds.get(told.rid)
        if one is None or one.phase not in (PREPARE, ACCEPT) or sender not in one.poll.members:
            return self._local.ignore("outbid")
        self._local.counters["strong_outbid"] += 1
        one.tell(self._local.now, sender, "outbid", ok=False)
        one.highest = max(one.highest, told.promised)
        if sender not in one.poll.agreed:
            one.poll.outbid.add(sender)
        if not one.again_at:
            one.back_off(self._local)
        return self._settle(told.rid, one)

    # ---- the end ---------------------------------------------------------------------------

    def _settle(self, rid: int, one: Round) -> None:
        """After an answer, or a lost owner: give up a round that cannot succeed any more."""
        poll = one.poll
        if one.phase == READ and not poll.waiting and poll.enough:
            one.again_at = self._local.now
        if one.again_at or not (poll.lost or poll.outbid) or not poll.hopeless:
            return
        if one.ask.follow and not one.maybe_applied and eventual_here(self._local, one.ask.key):
            self._redirect(rid, one)
            return
        out = [node for node in poll.members if node in poll.lost]
        self._fail(rid, one, Error.UNAVAILABLE, no_majority(poll.need, poll.members, out))

    def _redirect(self, rid: int, one: Round) -> None:
        """End a round whose key has mode `eventual`."""
        del self._rounds[rid]
        for each in (one, *one.riders):
            self._to_eventual(each.client, each.ask, each.deadline)
        self._over(one)

    def _over(self, one: Round) -> None:
        """A request has its answer: the next write of the key may begin."""
        following = self.lanes.leave(one, self._local.now) if isinstance(one.ask, Put) else None
        if following is None:
            return
        self._following.append(following)
        if len(self._following) > 1:
            return  # the loop below is running: a line may be longer than the stack is deep
        try:
            for write in self._following:
                self._write(write)
        finally:
            self._following.clear()

    def _got(self, rid: int, one: Round, record: Record, seen: Ballot = NO_BALLOT) -> None:
        """Answer a read with a value that is chosen under the ballot `seen`, unless it is locked."""
        if record and (intent := record[0].intent) is not None:
            # Between two intents the key was free, and had the value that lies beside the second.
            free = intent.committed or (one.met is not None and one.met.id != intent.id)
            if not free or one.client == ITSELF or expired(record[0], self._local.expires_by):
                del self._rounds[rid]
                one.reads = 0
                return self._wait(one, intent, seen)
            record = (replace(record[0], intent=None),)
        if one.newest and one.ask.follow and is_eventual(record, one.newest):
            return self._redirect(rid, one)
        self._end(rid, one)
        blob = encode_record(record) if record else b""
        epoch, story = self._local.routes.epoch, one.story(self._local)
        return one.answer(self._local, Got(one.ask.rid, epoch, blob, story, register=bool(record)))

    def _written(self, rid: int, one: Round) -> None:
        self._end(rid, one)
        one.answer(self._local, one.written(self._local))
        self._over(one)

    def _end(self, rid: int, one: Round) -> None:
        assert one.poll.enough or one.phase != ACCEPT, f"{one.ask.key!r} has no majority yet"
        del self._rounds[rid]
        self._local.latency.record(int((self._local.now - one.started) * 1000))

    def _fail(
        self, rid: int, one: Round, error: Error, text: str, hint: str = "kvctl status"
    ) -> None:
        assert self._rounds[rid] is one, f"the client of {one.ask.key!r} would be answered twice"
        del self._rounds[rid]
        failed = one.failed(self._local, error, text, hint)
        self._local.counters["failed_" + failed.error.name.lower()] += 1
        differ = failed.acked > 0 and not one.poll.enough
        if failed.maybe_applied or differ:  # some owners may have what others have not
            for node in one.poll.members:
                self.stragglers.miss((one.ask.key,), node)
        one.answer(self._local, failed)
        self._over(one)

    # ---- what goes wrong -------------------------------------------------------------------

    def on_ring(self, changed: Collection[int]) -> None:
        """Some partitions have other owners, or are to: what is under way there begins a new try
        among them.

        What was sent to be accepted before may have been: that is known of a round, whoever its
        owners are.
        """
        routes = self._local.routes
        self.prepared.forget(lambda key: routes.partition(key) in changed)
        for rid, one in list(self._rounds.items()):
            if routes.partition(one.ask.key) in changed:
                del self._rounds[rid]
                self._read(one) if one.phase == READ else self._prepare(one)
        self.batches.on_ring()

    def _on_refused(self, sender: NodeId, refused: ReplicaRefused) -> None:
        """An owner would not vote."""
        if refused.rid in self._rounds:
            self._miss(sender, refused.rid, refused.reason)
        else:
            self.stragglers.heard(refused.rid, sender, missed=True)

    def _miss(self, node: NodeId, rid: int, why: str) -> None:
        """An owner will not answer this."""
        one = self._rounds[rid]
        if node in one.poll.waiting:
            one.poll.lost.add(node)
            one.tell(self._local.now, node, why, ok=False)
            self._settle(rid, one)

    def on_peer_lost(self, peer: NodeId) -> None:
        """A peer cannot be reached."""
        self.stragglers.on_peer_lost(peer)
        self.batches.on_peer_lost(peer)
        for rid in list(self._rounds):
            self._miss(peer, rid, "unreachable")

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        self.stragglers.check_invariants()
        self.prepared.check_invariants()
        self.waiters.check_invariants()
        self.open_prepares.check_invariants()
        self.batches.check_invariants()
        rounds = (*self._rounds.values(), *self.batches.rounds)
        self.lanes.check_invariants([r for r in rounds if not isinstance(r.ask, Get)])
        for one in self._rounds.values():
            one.check(self._local.now)

    @property
    def clients(self) -> list[Address]:
        """Those that wait for an answer, once for each request."""
        rounds = (*self._rounds.values(), *self.waiters.all, *self.batches.rounds)
        return [one.client for one in rounds if one.client != ITSELF]

    @property
    def busy(self) -> bool:
        """Whether a client still waits for an answer, and so, whether anything here has a
        deadline.
        """
        return bool(self._rounds or self.waiters.count or self.batches.load)

    @property
    def wake_at(self) -> Millis:
        """At once while a round is under way: who is known to be out is not waited for."""
        return AT_ONCE if self.busy else NO_TIMER

    def on_tick(self, now: Millis) -> None:
        """End what is overdue, begin anew what was outbid, and wait for nobody who is known to be
        out.
        """
        self.stragglers.on_tick(now)
        self.batches.on_tick(now)
        if not self._rounds:
            self.read_in_vain.clear()
        for one in self.lanes.overdue(now):
            text = "others wrote this key until its deadline passed"
            refuse(self._local, one.client, one.ask, Error.UNAVAILABLE, text)
        if self.waiters.count:
            self.waiters.on_tick(self._local, self._settle_intent)
        for rid, one in list(self._rounds.items()):
            if now >= one.deadline:
                self._fail(rid, one, *one.overdue(self._local))
            elif one.again_at and now >= one.again_at:
                del self._rounds[rid]
                # A read that meets a write does not outbid it at once: it is mostly done in a
                # moment.
                most = config.REREADS_MAX if self.lanes.busy(one.ask.key) else config.REREADS
                reads = one.phase == READ and one.reads <= most
                if reads and one.reads > config.REREADS:
                    self.read_in_vain.add(one.ask.key)
                self._read(one) if reads else self._prepare(one)
            elif self._local.peers.suspected or now - one.asked > config.SILENT_AGAIN_MS:
                for node in one.poll.waiting:
                    if rid in self._rounds and (
                        why := one.gives_up(self._local, node, self._silent)
                    ):
                        self._miss(node, rid, why)
