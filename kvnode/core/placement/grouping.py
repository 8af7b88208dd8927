"""Grouping: a placement with few distinct replica sets, so that each member has few peers.

Promises: all that `assignment.py` promises, with no more replica sets than members. A placement that
has as few already does not change. Never: depends on the order of a set, the hash seed, or chance.

The members' shares are written one after the other, rack by rack and host by host, into one row of q
places for each copy (McNaughton's wrap-around rule). Each column is the replica set of one partition:

    six members    a a a a a b b b b b       five members    a a a a a a b b b b
                   c c c c c d d d d d                       b b c c c c c c d d
                   e e e e e f f f f f                       d d d d e e e e e e

A rack, host or member with T consecutive places is in each column floor(T/q) or ceil(T/q) times, which
is the rule of `bounds.py`. A new replica set begins only where a member does.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from fractions import Fraction
from itertools import chain
from math import floor

from kvnode.core.placement.assignment import Group, Owners, rank, tree
from kvnode.core.placement.reassignment import reassign
from kvnode.protocol.ring import Member
from kvnode.protocol.shares import exact_shares
from kvnode.protocol.types import NodeId

ReplicaSet = tuple[int, ...]
"""Indices of members, sorted."""


def regrouped(
    members: Sequence[Member], owners_before: Sequence[Sequence[NodeId]], q: int, n: int
) -> Owners:
    """As `reassign`, but with few replica sets in place of the fewest moves."""
    index = {member.id: i for i, member in enumerate(members)}
    before = [[index[node] for node in owners if node in index] for owners in owners_before]
    copies = min(n, len(members))
    wanted = _replica_sets(members, before, q, copies)
    balanced = reassign(members, owners_before, q, n)
    if len(set(map(frozenset, balanced))) <= len(wanted):
        return balanced
    after = match_partitions(before, wanted)
    # The sets depend on the present ones. Take at once what a second regrouping would find.
    while len(fewer := _replica_sets(members, after, q, copies)) < len(set(after)):
        after = match_partitions(before, fewer)
    names: list[list[NodeId]] = []
    for old, new in zip(before, after, strict=True):
        kept = [i for i in old if i in new]
        gained = [i for i in new if i not in old]
        gained.sort(key=lambda i: rank(len(names), i))  # so that all receive in the first step
        names.append([members[i].id for i in kept + gained])
    return reassign(members, names, q, n)  # it only has to balance the first places


def _replica_sets(
    members: Sequence[Member], before: Sequence[Sequence[int]], q: int, copies: int
) -> Counter[ReplicaSet]:
    """The new replica sets, each with its number of partitions."""
    shares = exact_shares(members, q, copies)
    present = Counter(tuple(sorted(owners)) for owners in before)
    by_set = chain.from_iterable(owners for owners, _ in present.most_common())
    order = dict.fromkeys(chain(by_set, range(len(members))))
    position = {member: at for at, member in enumerate(order)}
    places: list[int] = []
    total = Fraction(0)
    for member in _in_rows(tree(members), position, [share / q for share in shares]):
        total += shares[member]
        places += [member] * (floor(total) - len(places))
    return Counter(tuple(sorted(places[column::q])) for column in range(q))


def _in_rows(group: Group, position: Mapping[int, int], rows_of: Sequence[Fraction]) -> list[int]:
    """The members of a group in the order in which they are written.

    Neighbours by `position` are dealt to different rows, so that they come to share columns.
    """
    if not group.inside:
        return [group.member]
    parts = [_in_rows(inner, position, rows_of) for inner in group.inside]
    parts.sort(key=lambda part: position[part[0]])
    rows = max(1, round(sum(rows_of[member] for part in parts for member in part)))
    return [member for row in range(rows) for part in parts[row::rows] for member in part]


def match_partitions(
    before: Sequence[Sequence[int]], wanted: Counter[ReplicaSet]
) -> list[ReplicaSet]:
    """A replica set for each partition. Those that can keep the most owners choose first."""
    sets_of: dict[int, list[ReplicaSet]] = defaultdict(list)
    for replica_set in wanted:
        for member in replica_set:
            sets_of[member].append(replica_set)
    overlaps = [Counter(chain.from_iterable(sets_of[i] for i in owners)) for owners in before]
    room = wanted.copy()
    chosen: dict[int, ReplicaSet] = {}
    for kept in range(max(map(len, before)), 0, -1):
        for partition, overlap in enumerate(overlaps):
            options = [option for option in overlap if overlap[option] == kept and room[option]]
            if options and partition not in chosen:
                chosen[partition] = max(options, key=room.__getitem__)
                room[chosen[partition]] -= 1
    rest = room.elements()
    return [chosen.get(partition) or next(rest) for partition in range(len(before))]
