"""The laws of a change of members: every promise of the assignment kept, and the least moved."""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from math import ceil
from random import Random

from hypothesis import example, given, settings
from hypothesis import strategies as st

from kvnode.core.placement.assignment import Owners, assign
from kvnode.core.placement.reassignment import reassign
from kvnode.protocol.ring import Member
from kvnode.protocol.shares import exact_shares
from kvnode.protocol.types import NodeId
from tests.harness.cases import many
from tests.harness.core.least_moves import least_moves
from tests.harness.core.members import anyone, node

LAWS = settings(max_examples=many(40, 120), deadline=None, print_blob=True)
SLOW = settings(max_examples=many(15, 40), deadline=None, print_blob=True)

Named = list[tuple[NodeId, ...]]
"""Owners by name."""


def nodes(count: int) -> list[Member]:
    return [node(i) for i in range(1, count + 1)]


def named(members: Sequence[Member], owners: Owners) -> Named:
    return [tuple(members[i].id for i in places) for places in owners]


def moved(before: Named, after: Named) -> int:
    """Places that got another member."""
    return sum(len(set(new) - set(old)) for old, new in zip(before, after, strict=True))


def changed(members: Sequence[Member], before: Named, n: int = 3) -> Named:
    """The owners after a change."""
    return named(members, reassign(members, before, len(before), n))


def spread(owners: Named) -> tuple[int, int]:
    """How far apart members are: by their places, and by their first places."""
    owned, first = (
        Counter(i for places in owners for i in places),
        Counter(places[0] for places in owners),
    )
    return max(owned.values()) - min(owned.values()), max(first.values()) - min(first.values())


# ---- one change at a time ----------------------------------------------------------------------


def test_from_three_to_ten_nodes_and_back_each_step_moves_the_least() -> None:
    """A join takes the newcomer's share and a leave gives away the leaver's, not one place more."""
    q, n = 256, 3
    owners = named(nodes(3), assign(nodes(3), q, n))
    for before, after in [
        *((s, s + 1) for s in range(3, 10)),
        *((s + 1, s) for s in range(9, 2, -1)),
    ]:
        old, owners = owners, changed(nodes(after), owners)
        leavers_held = sum(f"n{before}" in places for places in old)
        optimum = q * n // after if after > before else leavers_held
        assert moved(old, owners) == optimum, f"from {before} to {after} nodes"
        assert max(spread(owners)) <= 1, f"from {before} to {after} nodes"


def test_those_who_stay_trade_no_first_places() -> None:
    """Clients go to the first owner, and the console draws it: it changes only to the newcomer, or
    from the leaver.
    """
    for before, after in ((3, 4), (4, 5), (5, 6), (9, 10), (4, 3), (5, 4), (6, 5)):
        old = named(nodes(before), assign(nodes(before), 256, 3))
        firsts = {(a[0], b[0]) for a, b in zip(old, changed(nodes(after), old), strict=True)}
        assert all(a == b or f"n{max(before, after)}" in (a, b) for a, b in firsts), (before, after)


@given(st.integers(1, 12), st.integers(1, 4), st.sampled_from([16, 32, 64]))
@LAWS
def test_a_join_moves_places_to_the_newcomer_alone(size: int, n: int, q: int) -> None:
    """At most ceil(q * n / (s + 1)) of them, and nothing between those who were there."""
    before = named(nodes(size), assign(nodes(size), q, n))
    after = changed(nodes(size + 1), before, n)
    gained = [set(new) - set(old) for old, new in zip(before, after, strict=True)]
    assert set().union(*gained) == {f"n{size + 1}"}
    assert sum(map(len, gained)) <= ceil(q * min(n, size + 1) / (size + 1))


@given(st.integers(2, 12), st.integers(1, 4), st.sampled_from([64, 128]), st.data())
@LAWS
def test_a_leave_moves_only_what_the_leaver_held(
    size: int, n: int, q: int, data: st.DataObject
) -> None:
    """Every other owner stays where it is. (In 16 partitions two members may always stand
    together.)
    """
    before = named(nodes(size), assign(nodes(size), q, n))
    leaver = data.draw(st.sampled_from(nodes(size)))
    after = changed([m for m in nodes(size) if m != leaver], before, n)
    for old, new in zip(before, after, strict=True):
        assert set(old) - {leaver.id} <= set(new)
        assert leaver.id not in new


@given(st.integers(1, 12), st.integers(1, 4), st.data())
@LAWS
def test_a_replacement_gets_the_places_of_the_one_it_replaces(
    size: int, n: int, data: st.DataObject
) -> None:
    """Under its name in the ring before, and nothing else changes: not even who comes first."""
    before = named(nodes(size), assign(nodes(size), 64, n))
    old = data.draw(st.sampled_from(nodes(size)))
    new = node(99)
    renamed = [tuple(new.id if i == old.id else i for i in places) for places in before]
    assert changed([m for m in (*nodes(size), new) if m != old], renamed, n) == renamed


# ---- anything at once --------------------------------------------------------------------------


@given(anyone(), anyone(), st.integers(1, 4), st.integers(1, 4))
@example([node(1), node(2)], [node(1), node(2)], 2, 1)
@LAWS
def test_whatever_changes_every_promise_of_the_assignment_is_kept(
    old: list[Member], members: list[Member], n_before: int, n: int
) -> None:
    """Shares within one, distinct hosts, racks as far as balance allows, where hosts and racks
    change too.
    """
    q = 16
    owners = reassign(members, named(old, assign(old, q, n_before)), q, n)

    copies = min(n, len(members))
    owned = Counter(i for places in owners for i in places)
    first = Counter(places[0] for places in owners)
    for i, exact in enumerate(exact_shares(members, q, copies)):
        assert abs(owned[i] - exact) < 1, (
            f"{members[i]} owns {owned[i]}, its share is {float(exact)}"
        )
        assert abs(first[i] - exact / copies) < 1, f"{members[i]} is first {first[i]} times"
    apart = copies if len({m.host for m in members}) >= copies else 1
    for places in owners:
        assert len(places) == len(set(places)) == copies
        assert len({members[i].host for i in places}) >= apart
    racks = {m.host: m.rack for m in reversed(members)}
    total = Counter(racks[members[i].host] for places in owners for i in places)
    in_racks = sum(len({racks[members[i].host] for i in places}) for places in owners)
    assert in_racks == sum(min(places, q) for places in total.values())


@given(anyone(), anyone(), st.integers(1, 4))
@LAWS
def test_what_is_balanced_already_stays_as_it_is(
    old: list[Member], members: list[Member], n: int
) -> None:
    """Planning again after a change changes nothing."""
    for ring in (members, old):
        once = named(ring, reassign(ring, named(old, assign(old, 16, n)), 16, n))
        assert changed(ring, once, n) == once


def least(members: list[Member], before: Named, after: Named) -> int:
    """What the oracle says of a change with that many places a member."""
    index = {m.id: i for i, m in enumerate(members)}
    held = [{index[i] for i in places if i in index} for places in before]
    places = Counter(index[i] for owners in after for i in owners)
    return least_moves(members, held, places, len(after[0]))


@given(
    st.sets(st.integers(1, 9), min_size=1),
    st.sets(st.integers(1, 9), min_size=1),
    st.integers(1, 4),
)
@SLOW
def test_of_equal_members_nobody_could_move_fewer(old: set[int], new: set[int], n: int) -> None:
    """Several joins and leaves at once, against a minimum-cost flow."""
    ring, members = [node(i) for i in sorted(old)], [node(i) for i in sorted(new)]
    before = named(ring, assign(ring, 16, n))
    after = changed(members, before, n)
    assert moved(before, after) == least(members, before, after)


def test_with_hosts_racks_and_weights_hardly_anybody_could() -> None:
    """Everything changes at once, in 300 ways: a detour that pays off later may be missed, now and
    then.
    """
    rng = Random(1)
    over, all_moved, all_least = Counter[int](), 0, 0
    for _ in range(300):
        old, new, n = some(rng), some(rng), rng.randint(1, 4)
        before = named(old, assign(old, 16, n))
        after = changed(new, before, n)
        there, needed = moved(before, after), least(new, before, after)
        over[there - needed] += 1
        all_moved, all_least = all_moved + there, all_least + needed
    print(f"moved {all_moved}, needed {all_least}; more than needed by: {sorted(over.items())}")
    assert min(over) == 0
    assert over[0] >= 0.85 * 300
    assert all_moved <= 1.01 * all_least


def some(rng: Random) -> list[Member]:
    """Members of a few hosts and racks, of unlike weights."""
    return [
        node(i, f"h{rng.randint(1, 4)}", f"r{rng.randint(1, 2)}", rng.choice([1, 1, 2, 7]))
        for i in sorted(rng.sample(range(1, 10), rng.randint(1, 9)))
    ]


# ---- everywhere the same, and soon -------------------------------------------------------------

_ODD = [node(i, f"h{i % 5}", f"r{i % 3}", i % 4) for i in range(2, 11)]
_ELSEWHERE = f"""
from kvnode.core.placement.reassignment import reassign
from kvnode.protocol.ring import Member
print(reassign({_ODD}, {named(nodes(9), assign(nodes(9), 64, 3))}, 64, 3))
"""


def test_every_process_computes_the_same_change() -> None:
    """A plan names its ring by a hash: the hash seed, and so the order of sets, plays no part."""
    told = set()
    for seed in ("0", "1", "4242"):
        script = [sys.executable, "-c", _ELSEWHERE]
        told.add(
            subprocess.run(
                script,
                env=os.environ | {"PYTHONHASHSEED": seed},
                capture_output=True,
                text=True,
                check=True,
            ).stdout
        )
    assert len(told) == 1


def test_a_join_of_three_hundred_nodes_is_planned_with_bounded_work() -> None:
    """Sixteen thousand partitions of them. Work is counted in jumps, one for each turn of a loop."""
    members = nodes(301)
    before = [tuple(NodeId(f"n{(p * 3 + i) % 300 + 1}") for i in range(3)) for p in range(16384)]
    monitoring, jumps = sys.monitoring, 0
    tool = monitoring.PROFILER_ID

    def count(code, source, target):
        nonlocal jumps
        jumps += 1

    monitoring.use_tool_id(tool, "jumps")
    try:
        monitoring.register_callback(tool, monitoring.events.JUMP, count)
        monitoring.set_events(tool, monitoring.events.JUMP)
        after = changed(members, before)
    finally:
        monitoring.free_tool_id(tool)
    assert moved(before, after) == 16384 * 3 // 301
    assert jumps < 40_000_000
