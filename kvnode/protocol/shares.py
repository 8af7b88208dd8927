"""Shares: how many partitions each member of a cluster should own.

Promises: shares follow the weights of the members, and add up exactly. Where copies are to be on
different hosts, no host has more than one copy of each partition. Where there are enough racks, no rack
has more than a minority of the copies, so that any one can be lost. What a host or a rack cannot take
goes to the others: racks go before balance.

Never: a whole number on purpose. Nodes round these shares when they assign partitions, and `kvctl
check` compares with them what each member owns.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from fractions import Fraction

from msgspec.structs import replace

from kvnode.protocol.ring import Member, Ring, majority
from kvnode.protocol.types import NodeId


def exact_shares(members: Sequence[Member], q: int, copies: int) -> list[Fraction]:
    """The share of each member, when `q` partitions have so many copies each."""
    hosts = by_host(members)
    if len(hosts) < copies:
        return _capped(q * copies, [member.weight for member in members], q)
    shares = [Fraction(0)] * len(members)
    for host, total in zip(hosts, _of_hosts(members, hosts, q, copies)[0], strict=True):
        inside = _capped(total, [members[i].weight for i in host], q)
        for i, share in zip(host, inside, strict=True):
            shares[i] = share
    return shares


def settled(ring: Ring) -> Ring:
    """The ring as it will be when all its moves are done. Members that leave own nothing then."""
    owners = list(ring.owners)
    for move in ring.moves:
        owners[move.partition] = move.owners
    return replace(ring, owners=tuple(owners), moves=())


def replicas(ring: Ring) -> dict[NodeId, int]:
    """How many partitions each member owns."""
    counts = [0] * len(ring.members)
    for owners in ring.owners:
        for i in owners:
            counts[i] += 1
    return {member.id: count for member, count in zip(ring.members, counts, strict=True)}


def shares(ring: Ring) -> dict[NodeId, float]:
    """How many partitions each member should own, without those that are leaving."""
    stays = [member for member in ring.members if member.id not in ring.leaving]
    found = exact_shares(stays, ring.q, min(ring.n, len(stays)))
    return {member.id: float(share) for member, share in zip(stays, found, strict=True)}


def rack_limit(copies: int) -> int:
    """How many copies of a partition one rack may have: as many as can be lost, and one at least."""
    return max(1, copies - majority(copies))


def racks_suffice(members: Sequence[Member], copies: int) -> bool:
    """Whether the copies can be placed within the `rack_limit`. Each member must name its rack, and
    hosts without weight do not count.
    """
    weighty = [host for host in by_host(members) if any(members[i].weight for i in host)]
    hosts = Counter(members[host[0]].rack for host in weighty)
    room = sum(min(count, rack_limit(copies)) for count in hosts.values())
    return room >= copies and all(member.rack for member in members)


def full_racks(members: Sequence[Member], copies: int) -> set[str]:
    """The racks that would have more than their limit by weight. Their members own less than others."""
    hosts = by_host(members)
    return _of_hosts(members, hosts, 1, copies)[1] if len(hosts) >= copies else set()


def _of_hosts(
    members: Sequence[Member], hosts: Sequence[Sequence[int]], q: int, copies: int
) -> tuple[list[Fraction], set[str]]:
    """The share of each host, and the racks that are held at their limit. A host stands in the rack of
    its first member.
    """
    weights = [sum(members[i].weight for i in host) for host in hosts]
    racks = [members[host[0]].rack for host in hosts]
    limit = q * (rack_limit(copies) if racks_suffice(members, copies) else copies)
    shares, full = [Fraction(0)] * len(hosts), set[str]()

    def divide(total: int, among: Sequence[int]) -> None:
        for at, share in zip(among, _capped(total, [weights[i] for i in among], q), strict=True):
            shares[at] = share

    while True:
        free = [at for at, rack in enumerate(racks) if rack not in full]
        divide(q * copies - limit * len(full), free)
        sums = dict.fromkeys(racks, Fraction(0))
        for at in free:
            sums[racks[at]] += shares[at]
        over = [rack for rack, share in sums.items() if share > limit]
        if not over:
            return shares, full
        for rack in over:
            divide(limit, [at for at in free if racks[at] == rack])
        full.update(over)


def by_host(members: Sequence[Member]) -> list[list[int]]:
    """The members of each host, by their position in `members`."""
    hosts: dict[str, list[int]] = {}
    for i, member in enumerate(members):
        hosts.setdefault(member.host, []).append(i)
    return list(hosts.values())


def _capped(total: int | Fraction, weights: Sequence[int], cap: int) -> list[Fraction]:
    """Divide `total` by weight. A share never exceeds `cap`; the rest goes to the others."""
    assert total <= cap * len(weights)
    full: set[int] = set()
    while True:
        free = [i for i in range(len(weights)) if i not in full]
        left = total - cap * len(full)
        weight = sum(weights[i] for i in free)
        # Members of no weight take nothing, unless there is no one else left to take it.
        shares = {
            i: Fraction(left) * (Fraction(weights[i], weight) if weight else Fraction(1, len(free)))
            for i in free
        }
        over = [i for i in free if shares[i] > cap]
        if not over:
            return [shares.get(i, Fraction(cap)) for i in range(len(weights))]
        full.update(over)
