"""The same keys placed in four ways, and what a join would move in each. Pure.

Promises: the last way is this cluster's own ring, with the plan that its nodes would make; the others
are computed from the same hashes and names. Never: counts more than the first copy of a key.

    modulo       hash mod nodes
    one-point    each node has one point on the ring, and a key goes to the next point clockwise
    vnodes       the same with many points, or virtual nodes, for each node
    partitions   equal arcs, and a table that gives them to nodes

See Dynamo §4.2 and §6.2, and Karger et al. 1997.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Sequence
from functools import cache, lru_cache
from hashlib import blake2b
from itertools import count

from msgspec import Struct

from kvctl.facts.shape import settled
from kvnode.core.placement.plan import plan_of
from kvnode.core.placement.soundness import ring_problem
from kvnode.protocol.requests import Change, ChangeKind
from kvnode.protocol.ring import SLOTS, Member, Ring, hash_slot, shift_of
from kvnode.protocol.types import NodeId

SCHEMES = ("modulo", "one-point", "vnodes", "partitions")
KEYS, VNODES = 10_000, 100


class Placed(Struct, frozen=True):
    """Where one scheme puts the keys, in the order of their hashes."""

    nodes: tuple[str, ...]
    """The nodes, and last the one that joins."""
    before: list[str]
    after: list[str]

    @property
    def imbalance(self) -> int:
        """By how many percent the fullest node is above the average, before the join."""
        return round(100 * max(Counter(self.before).values()) * (len(self.nodes) - 1) / KEYS) - 100

    @property
    def moved(self) -> set[int]:
        """The positions of the keys that the join gives another node."""
        return {at for at, node in enumerate(self.before) if node != self.after[at]}

    @property
    def moved_percent(self) -> int:
        """Their share."""
        return round(100 * len(self.moved) / KEYS)


@lru_cache(maxsize=1)
def compared(ring: Ring) -> dict[str, Placed]:
    """Each of the `SCHEMES` on the members of this ring. Empty if no node can join it."""
    if ring_problem(ring):
        return {}
    ring = settled(ring)
    old = [member.id for member in ring.members if member.id not in ring.leaving]
    names = (NodeId(f"n{number}") for number in count(len(old) + 1))
    new = next(name for name in names if ring.member(name) is None and name not in ring.former)
    plan = plan_of(ring, [Change(ChangeKind.JOIN, new, Member(new, f"{new}.invalid:1", new))])
    if plan.problem or not old:
        return {}
    nodes = (*old, new)
    placements: tuple[list[list[str]], ...] = (
        [[some[slot % len(some)] for slot in _slots()] for some in (old, nodes)],
        [_by_points(some, 1) for some in (old, nodes)],
        [_by_points(some, VNODES) for some in (old, nodes)],
        [_by_table(each) for each in (ring, settled(plan.ring))],
    )
    return {name: Placed(nodes, *both) for name, both in zip(SCHEMES, placements, strict=True)}


@cache
def _slots() -> list[int]:
    return sorted(hash_slot(b"user:%d" % number) for number in range(KEYS))


def _by_points(nodes: Sequence[str], each: int) -> list[str]:
    points = sorted((_point(f"{node}#{i}"), node) for node in nodes for i in range(each))
    return [points[bisect_left(points, (slot, "")) % len(points)][1] for slot in _slots()]


def _point(name: str) -> float:
    return int.from_bytes(blake2b(name.encode(), digest_size=4).digest()) / 2**32 * SLOTS


def _by_table(ring: Ring) -> list[str]:
    return [ring.members[ring.owners[slot >> shift_of(ring.q)][0]].id for slot in _slots()]
