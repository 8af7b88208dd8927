"""Digest reads: the gets of one turn ask each other owner once whether it holds the same.

Promises: a get that is answered here shows what its full read would have shown. Every other get is
handed to that read, within `GLANCE_MS`, if it has time left. A list of keys is answered only with values
that all held at one moment. Never: writes or repairs anything; shows or confirms what is not durable.
Input: Get, lists of keys, Glance, Glanced, lost peers, ticks.

Nearly always the owners of a key hold the same, and a get only has to find that out. That needs no
quorum, deadline and message for each get:

    get a ┐                                               ┌─► a, c: this node's own copy is the answer
    get b ├─► Glance(a, b, c, their digests) ─► owners ─► │
    get c ┘   Glanced(b differs)             ◄─           └─► b: read in full

The full read is `reader.py`, or in mode `strong` `registers/reads.py`. It also gets whatever is
unusual from the start: a story that was asked for, a short deadline, a moving partition, a write
under way, an intent, a damaged copy, a node that is recovering, a key of the other mode.

R owners must hold the same, this node among them; in mode `strong` those that `reads_in_one_trip` wants.

Why one reading of a list is enough. This node and one peer are a majority. The peer has confirmed all keys
in one turn, and this node held them before that and after it. So at that moment each value was chosen, and
no later one was.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from functools import cache
from itertools import filterfalse

from msgspec import Struct

from kvnode import config
from kvnode.config import HURRIED_MS
from kvnode.core.requests.combining import Combiner
from kvnode.core.requests.digests import (
    OwnCopies,
    accepted_in,
    own_records,
    own_registers,
    with_versions,
)
from kvnode.core.requests.rules import needed_r, with_time_left
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.dispatch import Handled, from_node
from kvnode.core.state.local import Local
from kvnode.core.state.routes import Routes
from kvnode.core.values.consensus import poll_of, reads_in_one_trip
from kvnode.protocol.messages import Error, Failed, Get, Glance, Glanced, Got
from kvnode.protocol.ring import majority
from kvnode.protocol.types import DEFAULT, LOCAL, MAJORITY, QUORUM, STRONG, Address, Millis, NodeId

ReadInFull = Callable[[Address, Get], None]
Group = tuple[tuple[NodeId, ...], int, int]
"""The other owners, the mode, and R."""


class ListRead(Struct, gc=False):
    """Registers that are to be read at one moment."""

    keys: list[bytes]
    done: Callable[[list[bytes] | None], object]
    """Is told their records, or None if one reading was not enough."""


class DigestRead(Struct, gc=False):
    """Reads of one turn that need the same of the same owners."""

    group: Group
    routes: Routes
    started: Millis
    gets: list[tuple[Address, Get]] = []
    lists: list[ListRead] = []
    """Their keys follow those of `gets`, in this order."""
    room: int = config.GLANCE_KEYS_MAX
    """For gets."""
    question: Glance | None = None
    records: list[bytes] = []
    """The answer for each key, if the owners hold the same."""
    over: set[int] = set()
    """The places of the keys that have been handed on."""
    everyone: bool = False
    """Whether all owners must confirm."""
    need: int = 0
    """How many more owners must answer. Invariant: at least one, and no more than are asked."""
    asked: list[NodeId] = []
    """Owners that were asked and have not answered."""
    spare: list[NodeId] = []
    """Owners that are asked if those are slow."""
    late: tuple[NodeId, ...] = ()
    """Owners that had not answered when a hedge was due."""

    @property
    def size(self) -> int:
        """The number of its keys."""
        return len(self.gets) + config.GLANCE_KEYS_MAX - self.room


@cache
def _confirming(owners: int, ahead: bool) -> int:
    """How many owners must hold the same register, if none has promised more; or if any may have."""
    nodes = tuple(NodeId(str(number)) for number in range(owners))
    poll, firsts = poll_of(nodes, majority(owners)), [nodes[: n + 1] for n in range(owners)]
    return min(len(some) for some in firsts if reads_in_one_trip(poll, some, () if ahead else some))


class Glances:
    """The digest reads of this node, and its answers to those of others."""

    def __init__(self, local: Local, read_in_full: ReadInFull) -> None:
        self._local = local
        self._outbox = local.outbox
        self._read_in_full = read_in_full
        self._rids = local.questions.asker()
        self._combiner = Combiner(self._rids)
        self._questions: dict[tuple[NodeId, int, int, bool], list[Glance]] = {}
        """Peer, epoch, mode and `everyone` -> what is about to leave. Invariant: empty between turns."""
        self._under_way: dict[int, DigestRead] = {}
        self._open: dict[Group, DigestRead] = {}
        self.filling: list[DigestRead] = []
        """The reads of this turn. Invariant: none between turns."""
        self._everyone_until: Millis = 0
        """Until when all owners confirm registers, because one has promised more than this node."""
        self.load = 0
        """Invariant: the number of gets that wait here."""

    def rows_for_nodes(self) -> tuple[Handled, ...]:
        """The messages of members, and their handlers."""
        return (
            from_node(Glance, self.on_glance),
            from_node(Glanced, self.on_glanced),
        )

    # ---- asking ----------------------------------------------------------------------------

    def takes(self, client: Address, gets: list[Get]) -> list[Get]:
        """Begin these gets. Returns those that must be read in full, or that others own."""
        routes, others = self._local.routes, []
        for ask in gets:
            peers = routes.sole_peers or routes.settled_peers(ask.key)
            read = self._open.get((peers, ask.mode, ask.r))  # type: ignore[arg-type]
            # A full read tells a forced get whether other owners have a register.
            if ask.story or ask.force or 0 < ask.timeout_ms <= HURRIED_MS:
                others.append(ask)
            elif read is not None and len(read.gets) < read.room:
                read.gets.append((client, ask))
            elif peers and (ask.mode != STRONG or ask.r in (DEFAULT, MAJORITY)):
                self._new((peers, ask.mode, ask.r)).gets.append((client, ask))
            else:
                others.append(ask)
        self.load += len(gets) - len(others)
        return others

    def takes_list(self, keys: list[bytes], done: Callable[[list[bytes] | None], object]) -> bool:
        """Begin a `ListRead`. False unless its keys have the same owners and do not move, and this node
        and one other are a majority of those.
        """
        routes = self._local.routes
        peers, *others = (
            [routes.sole_peers] if routes.sole_peers else set(map(routes.settled_peers, keys))
        )
        if others or not peers or majority(len(peers) + 1) > 2 or keys[config.GLANCE_KEYS_MAX :]:
            return False
        read = self._open.get((peers, STRONG, DEFAULT))
        if read is None or read.room - len(read.gets) < len(keys):
            read = self._new((peers, STRONG, DEFAULT))
        read.lists.append(ListRead(keys, done))
        read.room -= len(keys)
        return True

    def _new(self, group: Group) -> DigestRead:
        read = self._open[group] = DigestRead(group, self._local.routes, self._local.now)
        self.filling.append(read)
        return read

    def seal(self) -> None:
        """The turn ends: look at this node's own copies, and ask the other owners."""
        local, reads = self._local, self.filling[:]
        self.filling.clear()
        self._open.clear()
        of_registers: list[DigestRead] = []
        of_records: list[DigestRead] = []
        for read in reads:
            strong = read.group[1] == STRONG
            wants_everyone = strong and local.now < self._everyone_until
            chosen = wants_everyone and self._choose(read, everyone=True)
            if not chosen and not self._choose(read, everyone=False):
                self._hand_on(read, None, asked=False)
            elif strong:
                of_registers.append(read)
            else:
                of_records.append(read)
        if of_registers:
            self._look_up(of_registers, own_registers)
        if of_records:
            self._look_up(of_records, own_records)

    def _look_up(self, reads: list[DigestRead], own_copies: Callable[..., OwnCopies]) -> None:
        """Read this node's copies for all these at once, and ask the other owners."""
        keys: list[bytes] = []
        for read in reads:
            keys += [ask.key for _, ask in read.gets]
            for each in read.lists:
                keys += each.keys
        own = own_copies(self._local, keys, asking=True)
        if len(reads) == 1:
            if question := self._question(read, keys, own):
                for peer in read.asked:
                    self._outbox.send(peer, question)
            return
        start = 0
        for read in reads:
            end = start + read.size
            if question := self._question(read, keys[start:end], own.part(start, end)):
                self._queue(read.asked, question)
            start = end
        self._send_queued()

    def _choose(self, read: DigestRead, *, everyone: bool) -> bool:
        """Choose the owners to ask. False, with nothing changed, if no digest read can be made."""
        local, (peers, mode, r) = self._local, read.group
        peers = local.peers.ranked(local.routes.in_rack(peers) if r == LOCAL else peers)
        owners = len(peers) + 1
        copies = _confirming(owners, everyone) if mode == STRONG else needed_r(r, mode, owners)[0]
        need = copies - 1
        anyone_out = local.peers.avoided or local.peers.silent
        there = list(filterfalse(local.peers.is_out, peers) if anyone_out else peers)
        hurried = local.settings.deadline_ms <= HURRIED_MS
        if not 0 < need <= len(there) or hurried or not self._holds(read):
            return False
        read.need, read.asked, read.spare = need, there[:need], there[need:]
        read.everyone = everyone
        return True

    def _question(self, read: DigestRead, keys: list[bytes], own: OwnCopies) -> Glance | None:
        """Put a read under way. None if all its keys have to be read in full."""
        if own.ahead and not read.everyone and not self._choose(read, everyone=True):
            own.unfit |= own.ahead
        local, gets = self._local, read.gets
        vacant = own.vacant and [p for p in own.vacant if p >= len(gets) or gets[p][1].follow]
        rid, read.records = self._rids.next(), own.records
        epoch, mode = local.routes.epoch, read.group[1]
        read.question = Glance(rid, epoch, mode, keys, own.digests, vacant, read.everyone)
        if own.unfit or vacant:
            self._hand_on(read, own.unfit.union(with_versions(local, keys, vacant)), asked=False)
        if len(read.over) == len(keys):
            return None
        self._under_way[rid] = read
        return read.question

    def _queue(self, peers: list[NodeId], question: Glance) -> None:
        for peer in peers:
            alike = peer, question.epoch, question.mode, question.everyone
            self._questions.setdefault(alike, []).append(question)

    def _send_queued(self) -> None:
        """Send each peer its questions, as one message if they fit."""
        for (peer, _, _, _), parts in self._questions.items():
            if len(parts) == 1:
                self._outbox.send(peer, parts[0])
                continue
            for question in self._combiner.reads(peer, parts, self._local.now + config.GLANCE_MS):
                self._outbox.send(peer, question)
        self._questions.clear()

    def _holds(self, read: DigestRead) -> bool:
        """Whether this node may still count itself, and the owners that it has chosen."""
        return read.routes is self._local.routes and self._counts(read.group[1])

    def _counts(self, mode: int) -> bool:
        """Whether this node's word counts in this mode, in all partitions."""
        standing = self._local.standing
        unsure = standing.voteless if mode == STRONG else mode == QUORUM and standing.recovering
        return not unsure and not standing.refusal

    # ---- the other owner's side ------------------------------------------------------------

    def on_glance(self, sender: NodeId, ask: Glance) -> None:
        """Say of which keys this node does not hold just the same, durably."""
        local, keys = self._local, ask.keys
        if ask.epoch != local.routes.epoch or not keys or not self._counts(ask.mode):
            return self._outbox.send(sender, Glanced(ask.rid, list(range(len(keys)))))
        own = (own_registers if ask.mode == STRONG else own_records)(local, keys, asking=False)
        differing = own.unfit
        if ask.vacant:
            differing.update(with_versions(local, keys, ask.vacant))
        if own.digests != ask.digests:
            differing.update(p for p, digest in enumerate(own.digests) if digest != ask.digests[p])
        ahead = not ask.everyone and not own.ahead <= differing
        places = sorted(differing | own.ahead if ahead else differing)
        return self._outbox.send(sender, Glanced(ask.rid, places, ahead))

    # ---- answers ---------------------------------------------------------------------------

    def on_glanced(self, sender: NodeId, told: Glanced) -> None:
        """An owner holds the same, except for the keys that it names."""
        local, read = self._local, self._under_way.get(told.rid)
        if read is None and (parts := self._combiner.read_answers(sender, told)):
            for part in parts:
                self.on_glanced(sender, part)
            return None
        if read is None or read.question is None or sender not in read.asked:
            return local.ignore("glanced")
        if not self._holds(read):
            return self._give_up(told.rid)
        read.asked.remove(sender)
        local.peers.served[sender] = read.started
        read.need -= 1
        if told.ahead:
            self._everyone_until = local.now + config.EVERYONE_MS
        if told.differing:
            self._hand_on(read, told.differing)
        if not read.need or len(read.over) == len(read.records):
            if read.late:
                local.peers.on_race(read.late, read.asked, local.now)
            elif read.spare or read.everyone:
                local.peers.read_delay.note(sender, local.now - read.started, local.now)
            local.peers.hedges.answers += len(read.records)
            self._answer(self._under_way.pop(told.rid), read.question)
        return None

    def _answer(self, read: DigestRead, question: Glance) -> None:
        local, send, mode = self._local, self._outbox.send, question.mode
        if read.lists:
            self._answer_lists(read, question)
        epoch, gets, records = local.routes.epoch, read.gets, read.records
        if read.over:
            places = [place for place in range(len(gets)) if place not in read.over]
            gets, records = [gets[place] for place in places], [records[place] for place in places]
        strong, record = mode == STRONG, iter(records).__next__
        for client, ask in gets:
            send(client, Got(ask.rid, epoch, blob := record(), None, strong and blob != b""))
        self.load -= len(gets)
        assert self.load >= 0, "a get has ended twice"
        count = len(read.records) - len(read.over)
        local.latency.record(int((local.now - read.started) * 1000), count)
        local.counters["strong_one_trip" if mode == STRONG else "gets"] += count
        local.counters["glanced"] += count

    def _answer_lists(self, read: DigestRead, question: Glance) -> None:
        """Answer the lists whose registers this node has held all the while."""
        start = len(read.gets)
        now = [kept or b"" for kept in self._outbox.registers_of(question.keys[start:])]
        # After so long a register may have come, and been reaped.
        stalled = self._local.now - read.started > config.BALLOT_LIFE_MS
        if stalled or (digests := list(map(accepted_in, now))) != question.digests[start:]:
            places = range(start, len(read.records))
            self._hand_on(
                read, [p for p in places if stalled or digests[p - start] != question.digests[p]]
            )
        for each in read.lists:
            if start not in read.over:
                each.done(read.records[start : start + len(each.keys)])
            start += len(each.keys)

    def _hand_on(
        self, read: DigestRead, places: Collection[int] | None, *, asked: bool = True
    ) -> None:
        """Have the keys at these places, or all, read in full; a list together with any of its keys."""
        start = len(read.gets)
        every = range(read.size)
        wanted = set(every if places is None else places) - read.over
        for place in sorted(place for place in wanted if place < start):
            read.over.add(place)
            self._local.counters["glanced_in_vain"] += asked
            self._hand_over(read, *read.gets[place])
        for each in read.lists:
            span, start = range(start, start + len(each.keys)), start + len(each.keys)
            if not wanted.isdisjoint(span):
                read.over.update(span)
                each.done(None)

    def _hand_over(self, read: DigestRead, client: Address, ask: Get) -> None:
        """Have a get read in full, in what is left of its time."""
        local = self._local
        self.load -= 1
        left = read.started + local.settings.lasts(ask.timeout_ms) - local.now
        if left >= 1:
            waited = local.now > read.started
            return self._read_in_full(client, with_time_left(ask, left) if waited else ask)
        local.counters["failed_indeterminate"] += 1
        text = "the deadline passed while this node stood still"
        return self._outbox.send(
            client, Failed(ask.rid, local.routes.epoch, Error.INDETERMINATE, text)
        )

    def _give_up(self, rid: int) -> None:
        self._hand_on(self._under_way.pop(rid), None)

    # ---- what goes wrong -------------------------------------------------------------------

    def on_peer_lost(self, peer: NodeId) -> None:
        """A peer cannot be reached: the full read knows who can answer in its place."""
        for rid in [rid for rid, read in self._under_way.items() if peer in read.asked]:
            self._give_up(rid)

    def on_tick(self, now: Millis) -> None:
        """Ask the spare owners where the first ones are slow, and give up what takes too long."""
        for rid, read in list(self._under_way.items()):
            waited = now - read.started
            if waited >= config.GLANCE_MS or any(map(self._local.peers.is_out, read.asked)):
                self._give_up(rid)
            elif waited >= self._local.peers.read_delay.ms and (read.spare or read.everyone):
                self._hedge(rid, read)
        self._send_queued()
        self._combiner.on_tick(now)

    def _hedge(self, rid: int, read: DigestRead) -> None:
        assert read.question is not None
        denied_before = bool(read.late)
        read.late = tuple(read.asked)
        if not self._local.may_hedge(len(read.records) - len(read.over), again=denied_before):
            return
        if read.spare:
            self._queue(read.spare, read.question)
            read.asked, read.spare = read.asked + read.spare, []
        else:
            self._give_up(rid)  # with a ballot, a majority is enough

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not self.filling and not self._questions, "a question has not left"
        self._combiner.check_invariants()
        for read in self._under_way.values():
            assert 0 < read.need <= len(read.asked), f"{read.need} of {read.asked} are to answer"
        assert self.load == len(self.clients), f"{len(self.clients)} wait, {self.load} are counted"

    @property
    def clients(self) -> list[Address]:
        """Those that wait for an answer, once for each get."""
        reads = (*self._under_way.values(), *self.filling)
        return [get[0] for r in reads for place, get in enumerate(r.gets) if place not in r.over]

    @property
    def busy(self) -> bool:
        """Whether a client still waits for an answer."""
        return bool(self._under_way)

    @property
    def wake_at(self) -> Millis:
        """At once while a read is under way: who is known to be out is not waited for."""
        return AT_ONCE if self._under_way else NO_TIMER
