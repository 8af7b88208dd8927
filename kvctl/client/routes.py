"""Where a request may go: the owners of every key, and which nodes have answered lately.

A key goes straight to its best owner (`kvnode/protocol/ranking.py`). A node that failed or kept silent a
moment ago is the last choice for a while, and a request is not sent twice to one node
while there is another one. Sick nodes come after sound ones (`sickness.py`).

This module only chooses. `session.py` sends.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvctl.client.call import Call
from kvctl.client.sickness import Sickness
from kvnode.protocol.ranking import Ranking, outside_rack
from kvnode.protocol.requests import Get, Put, Scan, Welcome, wants_local
from kvnode.protocol.ring import Ring, hash_slot, shift_of
from kvnode.protocol.transactions import Transact
from kvnode.protocol.types import STRONG

AVOID_S = 1.0
"""How long a node is the last choice after its connection broke."""
SILENT_S = 3.0
"""How long a node is the last choice after it did not answer. This is longer than `AVOID_S`,
because asking a silent node again costs a request much of its time."""
REACH_S = 0.15
"""How long a request of mode `strong` waits for the first sign of life of the owner it would go to.
Any other owner can coordinate it, or say at once that no majority can be reached; connecting to a
node that is gone takes longer."""
SECOND_S, LONE_S = 0.15, 1.0
"""How long a client that connects waits for endpoints to which no connection stands, after the first
has answered. The longer time holds until two agree."""


class FirstAnswers:
    """What the endpoints answer to a client that connects, until it is clear which cluster they mean.

    That is the cluster whose ring lists every endpoint that answers. Other nodes at the addresses
    of its members are strangers. If there is no such cluster, the endpoints are of several.
    """

    def __init__(self, addresses: tuple[str, ...]) -> None:
        self._addresses = addresses
        self.answers: dict[str, tuple[Welcome, float]] = {}
        """Address -> its answer, and when that came."""
        self.failed: set[str] = set()
        """Addresses at which nobody listens, or a node that has no ring."""
        self.connected: set[str] = set()
        """Addresses to which a connection stands. A process runs there, so its answer is waited for."""
        self.stalled = 0.0
        """How long this client has stood still since the first answer. That time is no waiting."""

    def complete(self, now: float) -> bool:
        """Whether there are answers, and no reason to wait for more."""
        if not self.answers:
            return False
        rings = [welcome.ring for welcome, _ in self.answers.values()]
        listed = _lists(rings[0], self._addresses)
        agreed = len(rings) > 1 and len({ring.cluster_id for ring in rings}) == 1
        silent = set(self._addresses).difference(self.failed, self.answers)
        if (listed and agreed) or not silent:
            return True
        waited = now - self.stalled - min(at for _, at in self.answers.values())
        return silent.isdisjoint(self.connected) and waited >= (SECOND_S if agreed else LONE_S)

    def clusters(self) -> list[tuple[Ring, list[str]]]:
        """The cluster that is meant, with the endpoints that answered for it; all, if none is."""
        found: dict[int, tuple[Ring, list[str]]] = {}
        for address, (welcome, _) in self.answers.items():
            found.setdefault(welcome.ring.cluster_id, (welcome.ring, []))[1].append(address)
        fit = [each for each in found.values() if _lists(each[0], self.answers)]
        most = max((len(addresses) for _, addresses in fit), default=0)
        best = [each for each in fit if len(each[1]) == most]
        return best if len(best) == 1 else list(found.values())


def _lists(ring: Ring, addresses: Iterable[str]) -> bool:
    return {member.address for member in ring.members}.issuperset(addresses)


class Routes:
    """The addresses of the cluster, and what this client knows of each."""

    __slots__ = (
        "avoided",
        "greeted",
        "members",
        "owners",
        "rack",
        "ranking",
        "reached",
        "shift",
        "sick",
        "sickness",
        "slow",
    )

    def __init__(self, endpoints: tuple[str, ...], rack: str = "") -> None:
        self.rack = rack
        self.ranking: Ranking[str] = Ranking()
        self.slow = self.ranking.slow
        self.sickness = Sickness()
        self.sick = self.sickness.grades
        self.members = endpoints
        """Every member's address. Until the ring is known these are the endpoints."""
        self.owners: list[tuple[str, ...]] = []
        """The owners' addresses by partition. `owners[hash_slot(key) >> shift][0]` is where a key
        goes while nothing is wrong; `Session.start` has that line itself, for speed."""
        self.shift = 0
        self.avoided: dict[str, float] = {}
        """Address -> until when it is the last choice."""
        self.reached: set[str] = set()
        """The addresses that have answered since their connection broke last, or a hedge overtook them."""
        self.greeted: dict[str, float] = {}
        """Address -> when it was asked for a sign of life that it has not given yet."""

    def learn(self, ring: Ring) -> None:
        """Route by this ring from now on."""
        self.members = tuple(member.address for member in ring.members)
        self.owners = [tuple(self.members[i] for i in owners) for owners in ring.owners]
        if self.rack:
            nearest: Ranking[str] = Ranking()
            remote = frozenset(member.address for member in outside_rack(ring.members, self.rack))
            nearest.remote = self.ranking.remote = remote
            self.owners = [nearest.order(owners) for owners in self.owners]
        self.shift = shift_of(ring.q)

    def heard(self, address: str) -> None:
        """A node has answered: it is as good as any other one again."""
        self.avoided.pop(address, None)
        self.greeted.pop(address, None)
        self.reached.add(address)

    def lost(self, address: str, now: float) -> None:
        """The connection to a node broke."""
        self.avoided[address] = now + AVOID_S
        self.greeted.pop(address, None)
        self.reached.discard(address)

    def silent(self, address: str, now: float) -> None:
        """A node has not answered in time."""
        self.avoided[address] = now + SILENT_S

    def overtaken(self, address: str, now: float) -> None:
        """A node that was asked later has answered first."""
        self.ranking.overtaken(address, now * 1000)
        self.reached.discard(address)

    @property
    def mute(self) -> list[str]:
        """The nodes that have not answered since they were overtaken."""
        return [place for place in self.slow if place not in self.reached]

    def forgive(self, now: float) -> list[str]:
        """Give slow nodes their share back in time. Returns those that stay slow for want of any answer."""
        over = self.ranking.expire(now * 1000)
        mute = [place for place in over if place not in self.reached and place in self.members]
        for address in mute:
            self.overtaken(address, now)
        return mute

    def trouble(self, address: str) -> int:
        """0 for a sound node, and more for a worse one. The worst is one that neither its peers nor
        this client hear.
        """
        is_mute = address in self.slow and address not in self.reached
        if address in self.sickness.named and (is_mute or address in self.avoided):
            return len(self.members) + 1
        return self.sick.get(address, 0)

    def passes_by(self, address: str) -> bool:
        """Whether this node is sick, and another member is better."""
        return address in self.sick and self.trouble(address) > min(map(self.trouble, self.members))

    def owners_for(self, ask: Get | Put | Transact) -> tuple[str, ...]:
        """The owners that may coordinate a request. For the quorum `local` there may be none."""
        owners = self.owners[hash_slot(ask.key) >> self.shift]
        if isinstance(ask, Transact) or not wants_local(ask):
            return owners
        return tuple(owner for owner in owners if owner not in self.ranking.remote)

    def open_to(self, call: Call, now: float) -> list[str]:
        """The addresses worth trying for this request, best first. Empty when none is left.

        There are two cases. A get or a put goes to the owners of its key. When none of them is
        left, another member may still reach one or stand in for it, which helps a request that lost
        its connection and every request of mode `strong`. It is the better choice, too, if all owners
        are unfit. Anything else can go to every member.
        """
        ask = call.ask
        if not isinstance(ask, Get | Put | Transact):
            members = self._untried(self.members, call, now)
            if self.sick and type(ask) is Scan:  # its node must itself reach owners of every key
                members.sort(
                    key=lambda each: (self.trouble(each), self.sickness.misses_several(each))
                )
            return members
        owners = self._untried(self.owners_for(ask), call, now)
        if ask.mode == STRONG:
            return self._alive(owners, now) or self._alive(
                self._untried(self.members, call, now), now
            )
        if not owners and call.lost and not self._stays_in_rack(ask):
            return self._untried(self.members, call, now)
        if self.sickness.unfit and self._has_no_fit_owner(ask) and not self._stays_in_rack(ask):
            return self._untried(tuple(dict.fromkeys((*owners, *self.members))), call, now)
        return owners

    def _has_no_fit_owner(self, ask: Get | Put | Transact) -> bool:
        unfit = self.sickness.unfit
        return all(
            owner in unfit or self.trouble(owner) > len(self.members)
            for owner in self.owners_for(ask)
        )

    def best(self, call: Call, now: float) -> str:
        """The address to send this request to. When none is worth trying, it is the least bad."""
        found = self.open_to(call, now)
        if found:
            return found[0]
        ask, places = call.ask, self.members
        if isinstance(ask, Get | Put | Transact):
            places = self.owners_for(ask)
            if (call.lost or ask.mode == STRONG) and not self._stays_in_rack(ask):
                places = (*places, *self.members)
        return next((place for place in places if place not in call.tried), places[0])

    def not_avoided(self, now: float) -> list[str]:
        """The addresses of the members against which nothing is known."""
        return [place for place in self.members if self.avoided.get(place, 0.0) <= now]

    def _stays_in_rack(self, ask: Get | Put | Transact) -> bool:
        return not isinstance(ask, Transact) and wants_local(ask)

    def _untried(self, places: tuple[str, ...], call: Call, now: float) -> list[str]:
        tried, avoided = call.tried, self.avoided
        if self.sick:
            places = self.ranking.order(places, self.trouble)
        elif self.slow or self.rack:
            places = self.ranking.order(places)
        return [p for p in places if p not in tried and avoided.get(p, 0.0) <= now]

    def _alive(self, places: list[str], now: float) -> list[str]:
        """Leave out those that have owed a sign of life for too long."""
        return [p for p in places if now - self.greeted.get(p, now) < REACH_S]
