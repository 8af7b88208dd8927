"""The placement `groups`: few replica sets, which outlast joins and leaves.

Promises: hosts and racks are apart as in `assignment.py`. There are no more replica sets than
members, and no member is first owner in two. The size of each set is its exact size, rounded down or
up. Placing twice changes nothing. Never: depends on the order of a set, the hash seed, or chance.

The sets are chosen one by one, the largest present one first. Each gets as many partitions as it
can while every member can still reach its share. With equal members and three copies:

    members   replica sets, in units of q / members partitions
    6         abc 3   def 3
    7         abc 3   def 1   deg 1   dfg 1   efg 1
    8         abc 3   def 2   dgh 1   egh 1   fgh 1
    9         abc 3   def 3   ghi 3

With R partitions left, a rack, host or member that needs T places takes floor(T/R) or ceil(T/R) of the
next set (`bounds.py`). The set grows until one more T/R is a whole number, which then stays. So the
search never gets stuck, and the sets are linearly independent (as in Carathéodory's theorem).
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from fractions import Fraction
from heapq import heapify, heappop, heapreplace
from itertools import chain
from math import floor, lcm

from kvnode.core.placement.assignment import Group, Owners, rank, tree
from kvnode.core.placement.firstowners import first_in_one_set
from kvnode.core.placement.grouping import ReplicaSet, match_partitions
from kvnode.protocol.ring import Member
from kvnode.protocol.shares import exact_shares
from kvnode.protocol.types import NodeId

Preference = Callable[[int], tuple[int, ...]]
"""A sort key for members. The least one is wanted most."""


def in_groups(
    members: Sequence[Member], owners_before: Sequence[Sequence[NodeId]], q: int, n: int
) -> Owners:
    """As `reassign`, but the groups go before the fewest moves."""
    index = {member.id: i for i, member in enumerate(members)}
    owners = tuple(tuple(index[node] for node in old if node in index) for old in owners_before)
    shares = exact_shares(members, q, min(n, len(members)))
    if not _is_grouped(members, owners, shares):
        owners = _place(members, owners, shares)
    # Rounding may leave an imbalance. Take at once what a second plan would do about it.
    while (imbalance := _imbalance(owners, shares)) >= 1:
        placed = _place(members, owners, shares)
        if _imbalance(placed, shares) >= imbalance:
            break
        owners = placed
    return owners


def _is_grouped(members: Sequence[Member], owners: Owners, shares: Sequence[Fraction]) -> bool:
    """Whether all replica sets are complete and allowed, and no member is first owner in two."""
    firsts = {(places[:1], tuple(sorted(places))) for places in owners}
    if len(dict(firsts)) < len(firsts):
        return False
    needs = OpenPlaces(members, shares, len(owners))
    return all(map(needs.allows, {replica_set for _, replica_set in firsts}))


def _imbalance(owners: Owners, shares: Sequence[Fraction]) -> Fraction:
    """By how many partitions a member misses its share, at most."""
    held = Counter(chain.from_iterable(owners))
    return max(abs(held[member] - share) for member, share in enumerate(shares))


def _place(members: Sequence[Member], before: Owners, shares: Sequence[Fraction]) -> Owners:
    """Choose the replica sets, their partitions, and their first owners."""
    sizes = _rounded(dict(_exact_sizes(members, before, shares)))
    shuffled = sorted(range(len(before)), key=lambda partition: rank(partition, 0))
    matched = match_partitions([before[partition] for partition in shuffled], sizes)
    after = []
    for partition, replica_set in sorted(zip(shuffled, matched, strict=True)):
        kept = [member for member in before[partition] if member in replica_set]
        gained = sorted((rank(partition, i), i) for i in replica_set if i not in kept)
        after.append((*kept, *(member for _, member in gained)))
    return first_in_one_set(after, shares)


class OpenPlaces:
    """The places that each rack, host and member still needs, while replica sets are chosen."""

    def __init__(self, members: Sequence[Member], shares: Sequence[Fraction], q: int) -> None:
        self.scale = lcm(*(share.denominator for share in shares))
        """Places and partitions are counted in so many parts, so that all numbers are whole."""
        self.partitions = q * self.scale
        self._cluster = tree(members)
        self._paths = {
            leaf.member: (leaf, host, rack, self._cluster)
            for rack in self._cluster.inside
            for host in rack.inside
            for leaf in host.inside
        }
        for member, path in self._paths.items():
            for domain in path:
                domain.left += int(shares[member] * self.scale)
        self._domains = list(dict.fromkeys(chain.from_iterable(self._paths.values())))

    def of(self, member: int) -> int:
        """The places that a member still needs."""
        return self._paths[member][0].left

    def allows(self, replica_set: ReplicaSet) -> bool:
        """Whether these members can be the next set."""
        return self._room(self._places(replica_set)) > 0

    def choose(self, preference: Preference) -> ReplicaSet:
        """The allowed set with the most wanted members."""
        return tuple(sorted(self._candidates(self._cluster, preference)))

    def take(self, replica_set: ReplicaSet) -> Fraction:
        """Give an allowed set all the partitions that it can have, and return their number."""
        places = self._places(replica_set)
        size = self._room(places)
        assert size > 0
        self.partitions -= size
        for domain, count in places.items():
            domain.left -= count * size
        return Fraction(size, self.scale)

    def _places(self, replica_set: ReplicaSet) -> Counter[Group]:
        return Counter(domain for member in replica_set for domain in self._paths[member])

    def _room(self, places: Counter[Group]) -> int:
        """How many partitions can have so many places in each rack, host and member."""
        room = self.partitions
        for domain in self._domains:
            least, with_one_more = divmod(domain.left, self.partitions)
            extra = places.get(domain, 0) - least
            if extra not in (0, 1):
                return 0
            room = min(room, with_one_more if extra else self.partitions - with_one_more)
        return room

    def _candidates(self, domain: Group, preference: Preference) -> list[int]:
        """The floor(T/R) members that a domain must give, then one more if it may give one."""
        if not domain.inside:
            return [domain.member]
        required: list[int] = []
        optional: list[int] = []
        for inner in domain.inside:
            if inner.left:
                candidates = self._candidates(inner, preference)
                if inner.left % self.partitions:
                    optional.append(candidates.pop())
                required += candidates
        if len(optional) > 1:
            optional.sort(key=preference)
        most = -(-domain.left // self.partitions)
        return (required + optional)[:most]


class PresentSets:
    """The replica sets before a change, which the new ones should resemble."""

    def __init__(self, before: Owners, needs: OpenPlaces) -> None:
        self._needs = needs
        self._sizes = Counter(tuple(sorted(owners)) for owners in before)
        # Ties go by the place in the ring, not by name, so that a replacement changes nothing else.
        in_order = dict.fromkeys(chain.from_iterable(before))
        self._position = {member: at for at, member in enumerate(in_order)}
        self._shared: dict[int, Counter[int]] = defaultdict(Counter)
        """Member -> how many partitions it shares with each other one."""
        for replica_set, size in self._sizes.items():
            for member in replica_set:
                self._shared[member].update(dict.fromkeys(replica_set, size))
        self._heap = [
            (-self._keepable(owners), at, owners) for at, owners in enumerate(self._sizes)
        ]
        heapify(self._heap)

    def preference(self) -> Preference:
        """Prefer the set that can keep the most copies, then its peers, then members of its size."""
        needs, position = self._needs, self._position
        core = [member for member in self._best() if needs.of(member)]
        shared = sum((self._shared[member] for member in core), Counter[int]())
        size = min(map(needs.of, core), default=needs.partitions)
        return lambda member: (
            member not in core,
            -shared.get(member, 0),
            abs(needs.of(member) - size),
            position.get(member, len(position) + member),
        )

    def _keepable(self, replica_set: ReplicaSet) -> int:
        """How many copies of a present set could still stay where they are. That only falls."""
        needs = list(filter(None, map(self._needs.of, replica_set)))
        return len(needs) * min([self._sizes[replica_set] * self._needs.scale, *needs])

    def _best(self) -> ReplicaSet:
        while self._heap:
            recorded, at, replica_set = self._heap[0]
            keepable = self._keepable(replica_set)
            if not keepable:
                heappop(self._heap)
            elif keepable < -recorded:
                heapreplace(self._heap, (-keepable, at, replica_set))
            else:
                return replica_set
        return ()


def _exact_sizes(
    members: Sequence[Member], before: Owners, shares: Sequence[Fraction]
) -> Iterator[tuple[ReplicaSet, Fraction]]:
    """The new replica sets, with sizes that give each member exactly its share."""
    needs = OpenPlaces(members, shares, len(before))
    present = PresentSets(before, needs)
    while needs.partitions:
        replica_set = needs.choose(present.preference())
        yield replica_set, needs.take(replica_set)


def _rounded(exact: Mapping[ReplicaSet, Fraction]) -> Counter[ReplicaSet]:
    """Whole sizes with the same sum. The sets whose members lack the most are rounded up."""
    sizes = Counter({replica_set: floor(size) for replica_set, size in exact.items()})
    scale = lcm(*(size.denominator for size in exact.values()))
    lacking: Counter[int] = Counter()
    for replica_set, size in exact.items():
        lacking.update(dict.fromkeys(replica_set, int(size % 1 * scale)))
    uneven = [replica_set for replica_set, size in exact.items() if size % 1]

    def urgency(replica_set: ReplicaSet) -> tuple[bool, int, int]:
        lacks = [lacking[member] for member in replica_set]
        return min(lacks) > 0, max(lacks), sum(lacks)

    for _ in range(int(sum(exact.values())) - sizes.total()):
        chosen = max(uneven, key=urgency)
        uneven.remove(chosen)
        sizes[chosen] += 1
        lacking.subtract(dict.fromkeys(chosen, scale))
    return +sizes
