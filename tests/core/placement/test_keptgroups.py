"""With the placement `groups`, replica sets stay few through joins, leaves and replacements."""

from __future__ import annotations

from collections import Counter
from itertools import pairwise

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from kvctl.facts.replicasets import replica_sets
from kvctl.facts.shape import settled, transfers
from kvnode.core.placement.founding import BadBootstrap, differing_flags, found
from kvnode.core.placement.plan import plan_of
from kvnode.core.placement.soundness import ring_problem, successor_problem
from kvnode.core.placement.transitions import cancelled, departed
from kvnode.protocol.checks import depends_on_one_rack, unbalanced_members
from kvnode.protocol.names import valid_name
from kvnode.protocol.requests import Change, ChangeKind
from kvnode.protocol.ring import KEEPS_GROUPS
from kvnode.protocol.shares import by_host, rack_limit, racks_suffice
from kvnode.protocol.topology import Founder
from tests.harness.cases import many
from tests.harness.core.members import anyone, node


def founded(size, placement="groups"):
    return found("c", tuple(map(node, range(1, size + 1))), 3, 256, placement=placement)


def join(member):
    return Change(ChangeKind.JOIN, member.id, member)


def finished(plan):
    assert not plan.problem
    return departed(settled(plan.ring), plan.ring.leaving)


def moved(plan):
    return len(list(transfers(plan.ring)))


def groups(ring):
    return {frozenset(ring.owner_ids(partition)) for partition in range(ring.q)}


def sets_led(ring):
    """In how many replica sets each first owner comes first."""
    firsts = {(owners[0], frozenset(owners)) for owners in ring.owners}
    return list(Counter(first for first, _ in firsts).values())


def growth(members):
    """The plan of each single join, from three members on."""
    ring = found("c", members[:3], 3, 256, placement="groups")
    for member in members[3:]:
        plan = plan_of(ring, [join(member)])
        ring = finished(plan)
        yield plan


def test_each_third_join_makes_a_group_and_every_member_is_first_in_one_set():
    for size, plan in enumerate(growth([node(i) for i in range(1, 13)]), 4):
        ring = finished(plan)
        assert replica_sets(ring).peers == 2 + size % 3
        assert sets_led(ring) == [1] * size
        for member in ring.members:
            owned, first = ring.places(member.id)
            assert abs(owned - 768 / size) < 1 and abs(first - 256 / size) < 1


@pytest.mark.parametrize(
    ("racks", "weights", "limit"),
    [([""], [1], 1.55), ("abc", [1], 1.05), ("abcd", [1], 1.8), ([""], [1, 2], 1.8)],
)
def test_growth_to_24_members_moves_less_than_twice_the_minimum(racks, weights, limit):
    members = [
        node(i + 1, rack=racks[i % len(racks)], weight=weights[i % len(weights)]) for i in range(24)
    ]
    plans = list(growth(members))

    assert sum(map(moved, plans)) <= limit * sum(plan.optimum for plan in plans)
    assert len(groups(finished(plans[-1]))) <= 9
    for plan in plans:
        assert not depends_on_one_rack(plan.ring) and not unbalanced_members(plan.ring)


@pytest.mark.parametrize("leaver", ["n1", "n5", "n12"])
def test_a_leave_keeps_the_other_groups(leaver):
    ring = founded(12)
    after = finished(plan_of(ring, [Change(ChangeKind.LEAVE, leaver)]))

    assert groups(after) >= {group for group in groups(ring) if leaver not in group}
    assert replica_sets(after).peers == 4


@pytest.mark.parametrize("size", [5, 7, 9])
def test_a_replacement_changes_one_name(size):
    ring = founded(size)
    after = finished(plan_of(ring, [Change(ChangeKind.REPLACE, "n2", node(20))]))

    for partition in range(ring.q):
        renamed = tuple("n20" if name == "n2" else name for name in ring.owner_ids(partition))
        assert after.owner_ids(partition) == renamed


def test_new_racks_break_up_the_groups_that_they_would_endanger():
    racks = tuple((f"n{i + 1}", "abc"[i // 3]) for i in range(9))
    after = finished(plan_of(founded(9), (), racks))

    assert not depends_on_one_rack(after) and len(groups(after)) == 3


@given(anyone(), st.integers(1, 5), st.sampled_from([16, 64]), st.data())
@settings(max_examples=many(60, 1_000), deadline=None, print_blob=True)
def test_any_change_keeps_all_rules(members, n, q, data):
    founders = data.draw(st.integers(1, len(members)))
    ring = found("c", tuple(members[:founders]), n, q).with_groups(keep=True)
    if data.draw(st.booleans()):
        ring = settled(plan_of(ring, ()).ring)
    leavers = members[: data.draw(st.integers(0, founders - 1))]
    leaves = [Change(ChangeKind.LEAVE, member.id) for member in leavers]
    plan = plan_of(ring, [*map(join, members[founders:]), *leaves])
    after = departed(settled(plan.ring), plan.ring.leaving)

    assert not ring_problem(plan.ring) and not successor_problem(ring, plan.ring)
    assert set(sets_led(after)) == {1} and not unbalanced_members(after)
    assert "where it belongs" in plan_of(after, ()).problem
    copies, hosts = min(n, len(after.members)), by_host(after.members)
    host_of = {index: after.members[host[0]] for host in hosts for index in host}
    for owners in after.owners:
        assert len(owners) == copies
        if len(hosts) >= copies:
            assert len({host_of[i] for i in owners}) == copies
        if racks_suffice(after.members, copies):
            assert max(Counter(host_of[i].rack for i in owners).values()) <= rack_limit(copies)


def test_the_choice_is_made_and_withdrawn_by_a_plan():
    assert finished(plan_of(founded(3, "spread"), (), regroup=True, keep_groups=True)).keeps_groups
    plan = plan_of(founded(9, "spread"), (), regroup=True, keep_groups=True)
    assert len(groups(finished(plan))) == 3 and moved(plan) < 0.45 * 768
    assert cancelled(plan.ring).keeps_groups

    withdrawal = plan_of(finished(plan), (), keep_groups=False)
    assert not moved(withdrawal)
    plan = plan_of(finished(withdrawal), [join(node(10))])
    assert moved(plan) == plan.optimum and plan.ring.joining == ("n10",)


def test_each_way_to_plan_has_its_own_id():
    ways = [{}, {"fewest_moves": True}, {"keep_groups": False}]
    assert len({plan_of(founded(8), [join(node(9))], **way).id for way in ways}) == 3


@pytest.mark.parametrize(
    ("change", "fewest"), [(join(node(8)), True), (Change(ChangeKind.FORCE_REMOVE, "n1"), False)]
)
def test_after_the_fewest_moves_the_next_plan_restores_the_groups(change, fewest):
    ring = founded(7)
    plan = plan_of(ring, [change], fewest_moves=fewest)

    assert plan.fewest_moves
    assert plan.ring.moves == plan_of(ring.with_groups(keep=False), [change]).ring.moves
    assert set(sets_led(finished(plan_of(finished(plan), ())))) == {1}


def test_a_new_ring_interleaves_its_groups():
    assert sum(set(left) != set(right) for left, right in pairwise(founded(9).owners)) > 128


def test_no_node_can_be_named_like_the_choice():
    assert not valid_name(KEEPS_GROUPS)


def test_founders_must_agree_but_a_cluster_may_have_changed_its_placement():
    ring = founded(3, "spread")
    theirs = Founder(member=node(1), cluster="c", n=3, q=256, founders=ring.members)
    mine = replace(theirs, member=node(2), placement="groups")

    for other in (theirs, ring):
        assert differing_flags(mine, other, "n1") == "--placement is groups on n2, and spread on n1"
    assert not differing_flags(mine, replace(ring, epoch=2), "n1")
    with pytest.raises(BadBootstrap, match="spread or groups, not 'group'"):
        founded(3, "group")


def test_without_the_choice_plans_have_the_ids_of_older_releases():
    """An id is a hash of the encoded ring, which members of all releases must agree on."""
    ring, changes = founded(5, "spread"), [join(node(6))]
    ids = [plan_of(ring, changes, regroup=regroup).id for regroup in (False, True)]
    assert ids == ["ce892bef3ac6", "8d094806a71e"]
