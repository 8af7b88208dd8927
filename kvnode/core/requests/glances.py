"""Glances: the gets of one turn ask each other owner once whether it holds the same.

Promises: a get that is answered here shows what its full read would have shown. Every other get is
handed to that read, within `GLANCE_MS`, if it has time left. Never: writes or repairs anything; shows
or confirms what is not durable. Input: Get, Glance, Glanced, lost peers, ticks.

Nearly always the owners of a key hold the same, and a get only has to find that out. That needs no
quorum, deadline and message for each get:

    get a ┐                                               ┌─► a, c: this node's own copy is the answer
    get b ├─► Glance(a, b, c, their digests) ─► owners ─► │
    get c ┘   Glanced(b differs)             ◄─           └─► b: read in full

The full read is `reader.py`, or in mode `strong` `registers/proposer.py`. It also gets whatever is
unusual from the start: a story that was asked for, a short deadline, a moving partition, a write
under way, an intent, a damaged copy, a node that is recovering, a key of the other mode.

    mode                how many owners must hold the same, this node among them
    eventual, quorum    R
    strong              a majority, if nothing was promised since the value was accepted; else all

Warning. The last line repeats `Round.certain`. Whoever changes one must change the other.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from kvnode import config
from kvnode.core.requests.rules import needed_r, with_time_left
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.local import Local
from kvnode.core.state.modes import newest_version, strong_here
from kvnode.core.state.routes import Routes
from kvnode.core.values.consensus import EMPTY, decode_whole_register
from kvnode.core.values.store import Unreadable
from kvnode.core.values.versions import ABSENT, as_read
from kvnode.protocol.messages import Error, Failed, Get, Glance, Glanced, Got
from kvnode.protocol.replication import BALLOTS_BYTES
from kvnode.protocol.types import (
    ALL,
    DEFAULT,
    MAJORITY,
    QUORUM,
    STRONG,
    Address,
    Millis,
    NodeId,
    decode_stored_record,
    expired,
)

ReadInFull = Callable[[Address, Get], None]


class Glancing(Struct, gc=False):
    """Gets of one turn that need the same of the same owners."""

    question: Glance
    routes: Routes
    started: Millis
    need: int
    """How many more owners must answer. Invariant: at least one, and no more than are asked."""
    asked: list[NodeId]
    """Owners that were asked and have not answered."""
    spare: list[NodeId]
    """Owners that are asked if those are slow."""
    gets: dict[int, tuple[Address, Get, Got]]
    """Place in the question -> client, request, and the answer if the owners hold the same."""


class Glances:
    """The glances that this node takes, and its answers to those of others."""

    def __init__(self, local: Local, read_in_full: ReadInFull) -> None:
        self._local = local
        self._outbox = local.outbox
        self._read_in_full = read_in_full
        self._rids = local.questions.asker()
        self._under_way: dict[int, Glancing] = {}
        self.filling: dict[tuple[tuple[NodeId, ...], int, int], Glancing] = {}
        """Owners, mode and R -> the glance that gets of this turn join. Invariant: empty between
        turns, because a question that has left takes no more keys."""
        self.load = 0
        """Invariant: the number of gets in all glances."""

    # ---- asking ----------------------------------------------------------------------------

    def takes(self, client: Address, ask: Get, peers: tuple[NodeId, ...]) -> bool:
        """Begin a get of a partition that does not move. False if it must be read in full.

        peers: the other owners of its key.
        """
        local, key, mode, r = self._local, ask.key, ask.mode, ask.r
        if ask.story or 0 < ask.timeout_ms <= config.HURRIED_MS:
            return False
        may_be_eventual = False
        if mode == STRONG:
            kept = self._outbox.durable_register(key)
            if kept is None or r not in (DEFAULT, MAJORITY):
                return False
            register = decode_whole_register(kept) if kept else EMPTY
            blob, digest, may_be_eventual = register.value, kept[:BALLOTS_BYTES], ask.follow
            if blob:
                record = decode_stored_record(blob)
                if len(record) != 1 or record[0].intent:
                    return False
                if record[0].expires_at and expired(record[0], local.cluster_wall):
                    return False
                may_be_eventual &= record[0].value is None
            if may_be_eventual and newest_version(local, key):
                return False
            r = MAJORITY if register.promised == register.accepted else ALL
            got = Got(ask.rid, local.routes.epoch, blob, register=blob != ABSENT)
        else:
            try:
                held = self._outbox.read(key)
            except Unreadable:
                return False
            if self._outbox.volatile:
                return False
            digest = ABSENT if held is None else held.digest
            got = Got(ask.rid, local.routes.epoch, as_read(held, local.cluster_wall))
        one = self.filling.get((peers, mode, r))
        if one is None or len(one.gets) == config.GLANCE_KEYS_MAX:
            one = self._begin(peers, mode, r)
            if one is None:
                return False
        if may_be_eventual:
            one.question.vacant.append(len(one.gets))
        one.gets[len(one.gets)] = (client, ask, got)
        one.question.keys.append(key)
        one.question.digests.append(digest)
        self.load += 1
        return True

    def _begin(self, peers: tuple[NodeId, ...], mode: int, r: int) -> Glancing | None:
        """Ask as many owners as are needed. The keys are added until the turn ends."""
        local = self._local
        need = needed_r(r, mode, len(peers) + 1)[0] - 1
        there = [peer for peer in peers if not self._out(peer)]
        hurried = local.settings.deadline_ms <= config.HURRIED_MS
        if not 0 < need <= len(there) or hurried or not self._counts(mode):
            return None
        question = Glance(
            rid=self._rids.next(), epoch=local.routes.epoch, mode=mode, keys=[], digests=[]
        )
        one = Glancing(
            question=question,
            routes=local.routes,
            started=local.now,
            need=need,
            asked=there[:need],
            spare=there[need:],
            gets={},
        )
        self._under_way[question.rid] = self.filling[peers, mode, r] = one
        for peer in one.asked:
            self._outbox.send(peer, question)
        return one

    def _out(self, peer: NodeId) -> bool:
        return peer in self._local.peers.avoided or peer in self._local.peers.silent

    def _counts(self, mode: int) -> bool:
        """Whether this node's word counts in this mode, in all partitions."""
        standing = self._local.standing
        unsure = standing.voteless if mode == STRONG else mode == QUORUM and standing.recovering
        return not unsure and not standing.refusal

    def seal(self) -> None:
        """The turn ends, and its questions leave."""
        self.filling.clear()

    # ---- the other owner's side ------------------------------------------------------------

    def on_glance(self, sender: NodeId, ask: Glance) -> None:
        """Say of which keys this node does not hold just the same, durably."""
        if ask.epoch != self._local.routes.epoch or not self._counts(ask.mode):
            differing = list(range(len(ask.keys)))
        else:
            mine = list(map(self._ballots if ask.mode == STRONG else self._digest, ask.keys))
            pairs = () if mine == ask.digests else enumerate(zip(mine, ask.digests, strict=True))
            differing = [place for place, (ours, theirs) in pairs if ours != theirs]
            asked = (place for place in ask.vacant if place < len(ask.keys))
            differing += [place for place in asked if newest_version(self._local, ask.keys[place])]
        self._outbox.send(sender, Glanced(ask.rid, differing))

    def _ballots(self, key: bytes) -> bytes | None:
        kept = self._outbox.durable_register(key)
        return None if kept is None else kept[:BALLOTS_BYTES]

    def _digest(self, key: bytes) -> bytes | None:
        try:
            held = self._outbox.read(key)
        except Unreadable:
            return None
        if self._outbox.volatile or (self._outbox.any_registers and strong_here(self._local, key)):
            return None
        return ABSENT if held is None else held.digest

    # ---- answers ---------------------------------------------------------------------------

    def on_glanced(self, sender: NodeId, told: Glanced) -> None:
        """An owner holds the same, except for the keys that it names."""
        local, one = self._local, self._under_way.get(told.rid)
        if one is None or sender not in one.asked or self._fills(one):
            return local.ignore("glanced")
        if one.routes is not local.routes or not self._counts(one.question.mode):
            return self._give_up(one)
        one.asked.remove(sender)
        local.peers.served[sender] = one.started
        one.need -= 1
        for place in told.differing:
            if place in one.gets:
                self._hand_over(one, place)
        if not one.need or not one.gets:
            self._answer(one)
        return None

    def _fills(self, one: Glancing) -> bool:
        """Whether its question has not left yet."""
        return one.started == self._local.now and any(one is f for f in self.filling.values())

    def _answer(self, one: Glancing) -> None:
        local, send, count = self._local, self._outbox.send, len(one.gets)
        del self._under_way[one.question.rid]
        self.load -= count
        assert self.load >= 0, "a get has ended twice"
        for client, _, got in one.gets.values():
            send(client, got)
        local.latency.record(int((local.now - one.started) * 1000), count)
        local.counters["strong_one_trip" if one.question.mode == STRONG else "gets"] += count
        local.counters["glanced"] += count

    def _hand_over(self, one: Glancing, place: int) -> None:
        """Have a get read in full, in what is left of its time."""
        local = self._local
        client, ask, _ = one.gets.pop(place)
        self.load -= 1
        local.counters["glanced_in_vain"] += 1
        left = one.started + local.settings.lasts(ask.timeout_ms) - local.now
        if left >= 1:
            return self._read_in_full(client, with_time_left(ask, left))
        local.counters["failed_indeterminate"] += 1
        text = "the deadline passed while this node stood still"
        return self._outbox.send(
            client, Failed(ask.rid, local.routes.epoch, Error.INDETERMINATE, text)
        )

    def _give_up(self, one: Glancing) -> None:
        assert self.load >= len(one.gets), f"{len(one.gets)} gets wait, of {self.load} in all"
        del self._under_way[one.question.rid]
        self.seal()  # or further gets of this turn might join it
        for place in list(one.gets):
            self._hand_over(one, place)

    # ---- what goes wrong -------------------------------------------------------------------

    def on_peer_lost(self, peer: NodeId) -> None:
        """A peer cannot be reached: the full read knows who can answer in its place."""
        for one in list(self._under_way.values()):
            if peer in one.asked:
                self._give_up(one)

    def on_tick(self, now: Millis) -> None:
        """Ask the spare owners where the first ones are slow, and give up what takes too long."""
        for one in list(self._under_way.values()):
            waited = now - one.started
            if waited >= config.GLANCE_MS or any(map(self._out, one.asked)):
                self._give_up(one)
            elif waited >= config.HEDGE_MS and one.spare:
                self._local.counters["hedged"] += len(one.gets)
                for peer in one.spare:
                    self._outbox.send(peer, one.question)
                one.asked, one.spare = one.asked + one.spare, []

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not self.filling, "gets would join a question that has left"
        counted = 0
        for one in self._under_way.values():
            assert 0 < one.need <= len(one.asked), f"{one.need} of {one.asked} are to answer"
            counted += len(one.gets)
        assert self.load == counted, f"{counted} gets wait, and {self.load} are counted"

    @property
    def clients(self) -> list[Address]:
        """Those that wait for an answer, once for each request."""
        return [client for one in self._under_way.values() for client, _, _ in one.gets.values()]

    @property
    def busy(self) -> bool:
        """Whether a client still waits for an answer."""
        return bool(self._under_way)

    @property
    def wake_at(self) -> Millis:
        """At once while a glance is under way: who is known to be out is not waited for."""
        return AT_ONCE if self._under_way else NO_TIMER
