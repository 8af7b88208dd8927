"""Regrouping makes the replica sets few, and keeps the rules of balance, hosts and racks."""

from __future__ import annotations

from collections import Counter

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from kvctl.facts.shape import settled, transfers
from kvnode.core.placement.founding import found
from kvnode.core.placement.plan import plan_of
from kvnode.core.placement.soundness import ring_problem, successor_problem
from kvnode.core.placement.transitions import departed, flipped
from kvnode.protocol.requests import Change, ChangeKind
from kvnode.protocol.shares import exact_shares
from tests.harness.cases import many
from tests.harness.core.members import anyone, node


def founded(size, racks=("",)):
    return found("c", [node(i, rack=racks[i % len(racks)]) for i in range(1, size + 1)], 3, 256, 1)


def regroup(ring, *changes):
    return plan_of(ring, changes, regroup=True)


def join(number, rack=""):
    return Change(ChangeKind.JOIN, f"n{number}", node(number, rack=rack))


def sets(ring):
    return set(map(frozenset, settled(ring).owners))


def moved(plan):
    return len(list(transfers(plan.ring)))


def steps(ring):
    """The ring, and each one on the way to the end of its moves."""
    yield ring
    while ring.moves:
        ring = flipped(ring, range(ring.q))
        yield ring


@pytest.mark.parametrize("racks", [("",), "abc"])
def test_nine_nodes_become_three_groups_and_most_copies_stay(racks):
    plan = regroup(founded(9, racks))

    assert len(sets(plan.ring)) == 3
    assert moved(plan) < 0.45 * 3 * 256


def members_of(hosts, racks, weights):
    """One member for each digit."""
    labels = enumerate(zip(hosts, racks, weights, strict=True), 1)
    return [node(i, f"h{host}", f"r{rack}", int(weight)) for i, (host, rack, weight) in labels]


@given(anyone(), st.integers(1, 5), st.sampled_from([16, 64]))
@example(members_of("411112313", "121111211", "111111111"), 3, 64)
@example(members_of("11121", "11111", "11227"), 3, 16)
@settings(max_examples=many(60, 1_000), deadline=None, print_blob=True)
def test_any_cluster_gets_few_sets_within_all_rules(members, n, q):
    ring = found("c", members, n, q, 1)
    plan = regroup(ring)
    after = settled(plan.ring)

    assert not ring_problem(plan.ring) and not successor_problem(ring, plan.ring)
    assert len(sets(after)) <= min(len(members), len(sets(ring)))
    copies = min(n, len(members))
    for member, share in zip(ring.members, exact_shares(ring.members, q, copies), strict=True):
        owned, first = after.places(member.id)
        assert abs(owned - share) < 1 and abs(first - share / copies) < 1
    assert not plan_of(after, ()).ring.moves, "an ordinary plan finds a rule broken"
    assert not regroup(after).ring.moves
    if len({member.host for member in members}) >= copies:
        for owners in {owners for step in steps(plan.ring) for owners in step.owners}:
            assert len({ring.members[i].host for i in owners}) == copies


@pytest.mark.parametrize("racks", ["abc", "abcd"])
def test_no_step_puts_two_copies_into_one_rack(racks):
    joins = [join(20 + i, rack) for i, rack in enumerate(racks)]
    for plan in (regroup(founded(12, racks)), plan_of(founded(len(racks), racks), joins)):
        for ring in steps(plan.ring):
            for owners in ring.owners:
                assert max(Counter(ring.members[i].rack for i in owners).values()) == 1


def test_a_later_join_moves_the_minimum():
    plan = plan_of(settled(regroup(founded(9)).ring), [join(10)])

    assert moved(plan) == plan.optimum


def test_three_joins_with_a_regrouping_add_a_group_and_move_no_more():
    ring = settled(regroup(founded(9)).ring)
    plan = regroup(ring, join(10), join(11), join(12))

    assert sets(plan.ring) == sets(ring) | {frozenset({9, 10, 11})}
    assert moved(plan) == plan.optimum


def test_a_replacement_keeps_the_groups():
    ring = settled(regroup(founded(9)).ring)
    replaced = settled(plan_of(ring, [Change(ChangeKind.REPLACE, "n2", node(10))]).ring)

    assert "would not make" in regroup(departed(replaced, ["n2"])).problem


def test_the_id_of_a_plan_tells_whether_it_regroups():
    ring = founded(8)

    assert regroup(ring, join(9)).id != plan_of(ring, [join(9)]).id


def test_a_forced_removal_does_not_regroup():
    assert "alone" in regroup(founded(9), Change(ChangeKind.FORCE_REMOVE, "n1")).problem
