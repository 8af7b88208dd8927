"""The replica sets of a ring, and what the loss of two members would cost with them. Pure."""

from __future__ import annotations

from collections import Counter
from itertools import chain, combinations
from math import comb

from msgspec import Struct

from kvnode.protocol.ring import Ring, majority


class ReplicaSets(Struct, frozen=True, kw_only=True):
    """How widely the members of a ring share their partitions."""

    sets: int
    peers: int
    """With how many others a member shares partitions, at most."""
    pairs: int
    """How many pairs of owners there are."""
    critical_pairs: int
    """Those whose loss leaves a partition without a majority."""
    without_quorum: int
    without_copy: int
    """How many partitions the worst pair leaves so."""

    def loss_text(self, q: int) -> str:
        """What two lost members cost, of `q` partitions."""
        if not self.pairs:
            return "one node has all data"
        if not self.critical_pairs:
            return "every partition keeps its quorum"
        text = (
            f"{self.critical_pairs} of {self.pairs} pairs cost a quorum, "
            f"of up to {self.without_quorum / q:.0%} of the keys"
        )
        if self.without_copy:
            text += f", and every copy of up to {self.without_copy / q:.0%}"
        return text


def replica_sets(ring: Ring) -> ReplicaSets:
    """The figures of a ring's present owners."""
    sets = Counter(tuple(sorted(owners)) for owners in ring.owners)
    members = set(chain.from_iterable(sets))
    sharing = {pair for owners in sets for pair in combinations(owners, 2)}
    without_quorum: Counter[tuple[int, int]] = Counter()
    without_copy: Counter[tuple[int, int]] = Counter()
    for owners, partitions in sets.items():
        for pair in _pairs_leaving_fewer(majority(len(owners)), owners, members):
            without_quorum[pair] += partitions
        for pair in _pairs_leaving_fewer(1, owners, members):
            without_copy[pair] += partitions
    return ReplicaSets(
        sets=len(sets),
        peers=max(Counter(chain.from_iterable(sharing)).values(), default=0),
        pairs=comb(len(members), 2),
        critical_pairs=len(without_quorum),
        without_quorum=max(without_quorum.values(), default=0),
        without_copy=max(without_copy.values(), default=0),
    )


def _pairs_leaving_fewer(
    needed: int, owners: tuple[int, ...], members: set[int]
) -> set[tuple[int, int]]:
    """The pairs of members without which fewer than `needed` of these owners are left."""
    spare = len(owners) - needed
    if spare == 0:
        return {(min(a, b), max(a, b)) for a in owners for b in members if a != b}
    return set(combinations(owners, 2)) if spare == 1 else set()
