"""Peers: which of them are worth waiting for. A peer whose connection is down, or that has been silent
for too long, is *avoided*. One that has only missed a deadline is asked last.

Promises: a peer that speaks again is no longer suspected; one without a connection is tried again
after `avoid_ms`, or once it is heard. Never: decides that a node is down: that takes more than one
observer (`liveness/membership.py`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from kvnode import config
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.routes import Routes
from kvnode.protocol.ranking import HedgeBudget, HedgeDelay, Ranking, outside_rack
from kvnode.protocol.types import EVENTUAL, Millis, NodeId

UNTIL_HEARD = NO_TIMER


class Peers:
    """What this node alone thinks of its peers."""

    __slots__ = (
        "_avoid_ms",
        "_missed",
        "abstaining",
        "avoided",
        "excused_at",
        "full",
        "hedges",
        "ranking",
        "read_delay",
        "served",
        "sick",
        "silent",
        "stopping",
        "suspected",
    )

    def __init__(self, avoid_ms: int) -> None:
        self._avoid_ms = avoid_ms
        self.avoided: dict[NodeId, Millis] = {}
        """Peer -> until when nobody waits for it. Empty in good times, so test that first."""
        self.suspected: set[NodeId] = set()
        """Peers that have been silent for too long. Invariant: a subset of `avoided`."""
        self.silent: set[NodeId] = set()
        """Peers that missed two heartbeats, and whom others can stand in for. It is too early to
        refuse anything because of that, but `eventual` requests go on without them."""
        self.sick: dict[NodeId, Millis] = {}
        """Peer whose link or disk is slow or lossy -> how long its answer would take (`liveness/health.py`).
        It is asked last, and never given up for that."""
        self.excused_at: Millis = 0
        """When this node last stood still or did not read. No peer is blamed for an earlier request."""
        self.full: set[NodeId] = set()
        """Peers whose disks are full, as they said last."""
        self.abstaining: set[NodeId] = set()
        """Peers that cast no ballot in some partitions, as they said last."""
        self.stopping: set[NodeId] = set()
        """Peers that have announced a stop, until their next boot."""
        self.ranking: Ranking[NodeId] = Ranking()
        self.hedges = HedgeBudget()
        self.read_delay = HedgeDelay(config.HEDGE_MS)
        """How long a read waits for a replica before it asks another one."""
        self.served: dict[NodeId, Millis] = {}
        """Peer -> when the request began that it answered last. Whoever counts an answer notes it."""
        self._missed: dict[NodeId, tuple[Millis, Millis]] = {}
        """Peer -> when the request began whose deadline it missed last, and when that passed."""

    def prefer_rack(self, routes: Routes) -> None:
        """Prefer this node's rack in this ring."""
        remote = outside_rack(routes.ring.members, routes.rack)
        self.ranking.remote = frozenset(member.id for member in remote)

    @property
    def all_equal(self) -> bool:
        """Whether no peer is better to ask than another."""
        ranking = self.ranking
        unwell = self.avoided or self.silent or self.sick or self.stopping or self.full
        return not (unwell or ranking.slow or ranking.remote)

    @property
    def ranks(self) -> object:
        """A value that stays equal for as long as `ranked`, `lags` and `is_out` give the same."""
        sets = self.avoided, self.silent, self.sick, self.stopping, self.full, self.ranking.slow
        return self.ranking.remote, *map(frozenset, sets)

    def ranked(self, nodes: tuple[NodeId, ...]) -> tuple[NodeId, ...]:
        """These nodes, the best one to ask first."""
        return nodes if self.all_equal else self.ranking.order(nodes, self._trouble)

    def _trouble(self, peer: NodeId) -> int:
        if peer in self.avoided:
            return 3
        if peer in self.silent or peer in self.sick or peer in self.stopping:
            return 2
        return peer in self.full

    def lags(self, peer: NodeId) -> bool:
        """Whether a prompt answer of this peer is not to be expected."""
        return peer in self.ranking.slow or self._trouble(peer) > 1

    def any_sick(self, peers: Iterable[NodeId]) -> bool:
        """Whether one of these is sick."""
        return not self.sick.keys().isdisjoint(peers)

    def answers_within(self, peer: NodeId, ms: Millis) -> bool:
        """Whether this peer is in reach, and not known to take longer."""
        return peer not in self.avoided and self.sick.get(peer, 0) < ms

    def on_race(self, late: Iterable[NodeId], unanswered: Collection[NodeId], now: Millis) -> None:
        """A read has enough answers, after a hedge was due for these `late` peers."""
        overtaken = [peer for peer in late if peer in unanswered]
        for peer in overtaken:
            self.ranking.overtaken(peer, now)
        if unanswered and not overtaken:
            self.read_delay.in_vain(now)

    def out(self, mode: int) -> Collection[NodeId]:
        """The peers that a request in this mode does not wait for."""
        if self.silent and mode == EVENTUAL:
            return self.avoided.keys() | self.silent
        return self.avoided

    def is_out(self, peer: NodeId) -> bool:
        """Whether some mode does not wait for this peer."""
        return peer in self.avoided or peer in self.silent

    def avoid(self, peer: NodeId, now: Millis) -> bool:
        """There is no connection to this peer. True if the peer was not avoided before."""
        news = peer not in self.avoided
        if peer not in self.suspected:
            self.avoided[peer] = now + self._avoid_ms
        return news

    def timed_out(self, peer: NodeId, asked: Millis, now: Millis) -> bool:
        """This peer has not answered by the deadline, and is asked last. True if that is news.

        It is not avoided: other requests may need it for their quorum, and may have more time.
        A peer that has answered a later request is not blamed: what lost the message is over.
        Neither is one that was asked with the last moment of a request's time, or whose answer this
        node could not hear.
        """
        is_excused = now - asked < config.BLAME_AFTER_MS or asked < self.excused_at
        if is_excused or peer in self.avoided or self.served.get(peer, asked) > asked:
            return False
        self.ranking.overtaken(peer, now)
        last = self._missed.get(peer)
        self._missed[peer] = asked, now
        return last is None or now - last[1] > config.SLOW_FOR_MS

    def overdue(self, members: Collection[NodeId], now: Millis) -> dict[NodeId, Millis]:
        """Member that has lately missed a deadline, and answered no later request -> how long it had."""
        return {
            peer: ended - asked
            for peer, (asked, ended) in self._missed.items()
            if peer in members
            and now - ended < config.SICK_FOR_MS
            and self.served.get(peer, asked) <= asked
        }

    def heard(self, peer: NodeId) -> bool:
        """A message came from this peer. True if it is no longer avoided because of that."""
        return peer not in self.suspected and self.avoided.pop(peer, None) is not None

    def suspect(self, peer: NodeId) -> None:
        """This peer has been silent for too long."""
        self.suspected.add(peer)
        self.avoided[peer] = UNTIL_HEARD

    def clear(self, peer: NodeId) -> None:
        """The silence of a suspected peer is over."""
        self.suspected.discard(peer)
        self.silent.discard(peer)
        self.avoided.pop(peer, None)

    def on_tick(self, now: Millis) -> None:
        """Trust peers again that have been avoided for long enough."""
        if self.ranking.slow:
            self.ranking.expire(now)
        for peer in [p for p, until in self.avoided.items() if until <= now]:
            assert peer not in self.suspected, f"{peer} is trusted again, and has not spoken"
            del self.avoided[peer]

    @property
    def wake_at(self) -> Millis:
        """When `on_tick` will trust an avoided peer again."""
        return min(self.avoided.values()) if self.avoided else NO_TIMER

    def reachable(self, peers: Iterable[NodeId]) -> int:
        """How many of these are worth waiting for."""
        return sum(peer not in self.avoided for peer in peers)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        trusted = self.suspected - self.avoided.keys()
        assert not trusted, f"{trusted} failed, and everybody waits for them"
