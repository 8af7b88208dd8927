"""First owners in the placement `groups`: each member comes first in one replica set only.

The keys that a client routes to a member then have the same owners, and commit together without locks.

Promises: the members that come first in one set divide its partitions by their shares.
Never: changes who owns a partition.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from fractions import Fraction
from heapq import heapify, heappop, heappush

from kvnode.core.placement.assignment import Owners
from kvnode.core.placement.grouping import ReplicaSet


def first_in_one_set(owners: Sequence[tuple[int, ...]], shares: Sequence[Fraction]) -> Owners:
    """These owners, each partition with a first owner that is first in no other replica set.

    The sets must be linearly independent. Then each can have a member of its own (Hall's theorem).
    """
    partitions: dict[ReplicaSet, list[int]] = defaultdict(list)
    for partition, places in enumerate(owners):
        partitions[tuple(sorted(places))].append(partition)
    set_of = _match_members({key: len(found) for key, found in partitions.items()}, shares)
    ordered = list(owners)
    for replica_set, its_partitions in partitions.items():
        firsts = {i: shares[i] for i in replica_set if set_of.get(i) == replica_set}
        quota = _divide(len(its_partitions), firsts)
        changing = []
        for partition in its_partitions:
            if quota[owners[partition][0]]:
                quota[owners[partition][0]] -= 1
            else:
                changing.append(partition)
        for partition in changing:
            first = max(quota, key=quota.__getitem__)
            quota[first] -= 1
            ordered[partition] = (first, *(i for i in owners[partition] if i != first))
    return tuple(ordered)


def _match_members(
    sizes: Mapping[ReplicaSet, int], shares: Sequence[Fraction]
) -> dict[int, ReplicaSet]:
    """The set in which each member comes first. The set that is served worst gets the next member."""
    set_of: dict[int, ReplicaSet] = {}
    heap = [(Fraction(0), -size, replica_set) for replica_set, size in sizes.items()]
    heapify(heap)
    while heap:
        _, order, replica_set = heappop(heap)
        if _add_member(replica_set, set_of, shares):
            capacity = sum(shares[i] for i in replica_set if set_of.get(i) == replica_set)
            heappush(heap, (Fraction(capacity) / sizes[replica_set], order, replica_set))
    assert set(set_of.values()) == sizes.keys()
    return set_of


def _add_member(
    replica_set: ReplicaSet, set_of: dict[int, ReplicaSet], shares: Sequence[Fraction]
) -> bool:
    """Match one more member to a set, along an augmenting path. False if there is none."""
    handovers: dict[ReplicaSet, dict[int, ReplicaSet]] = {replica_set: {}}
    queue = [replica_set]
    for reached in queue:
        for member in sorted(reached, key=lambda i: -shares[i]):
            path = handovers[reached] | {member: reached}
            if member not in set_of:
                set_of.update(path)
                return True
            if set_of[member] not in handovers:
                handovers[set_of[member]] = path
                queue.append(set_of[member])
    return False


def _divide(total: int, shares: Mapping[int, Fraction]) -> Counter[int]:
    """Divide a whole number among members, in proportion to their shares."""
    parts: Counter[int] = Counter()
    so_far = Fraction(0)
    for member, share in shares.items():
        so_far += share
        parts[member] = total * so_far // sum(shares.values()) - parts.total()
    return parts
