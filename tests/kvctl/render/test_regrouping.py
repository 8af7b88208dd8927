"""What an operator is told of a regrouping."""

from __future__ import annotations

from itertools import combinations

import pytest
from msgspec.structs import replace

from kvctl.client.requests import in_force
from kvctl.console.screens.plan import plan_lines
from kvctl.facts.replicasets import replica_sets
from kvctl.facts.shape import cost, progress, settled
from kvctl.render.shape import plan_head, plan_view
from kvnode.core.placement.founding import found
from kvnode.core.placement.plan import plan_of
from kvnode.protocol.requests import ClusterReport
from tests.harness.core.members import node
from tests.harness.kvctl.reports import report

MEMBERS = [node(i) for i in range(1, 10)]
NINE = found("c", MEMBERS, 3, 256, 1)
PLAN = plan_of(NINE, (), regroup=True)


def test_the_plan_shows_the_data_to_move_and_the_cost_of_two_lost_nodes():
    reports = tuple(report(member.id, peers=()) for member in MEMBERS)
    cluster = ClusterReport(rid=1, ring=NINE, reports=reports, asked="n1")
    planned = cost(PLAN, cluster)

    for text in (str(plan_head(PLAN, planned)), str(plan_lines(PLAN, planned, 120))):
        assert ": regroup" in text and f"{planned.replicas_moved} replicas move, about" in text
        assert "peers of a node: up to 2 (now 8)" in text
        assert "9 of 36 pairs cost a quorum, of up to 34% of the keys" in text
    data = plan_view(PLAN, planned, progress(cluster)).data
    assert data["changes"] == [{"change": "regroup", "node": None, "new": None}]
    assert data["replica_sets_before"]["critical_pairs"] == 36


@pytest.mark.parametrize("n", range(1, 6))
def test_the_figures_are_those_of_trying_every_pair(n):
    ring = found("c", MEMBERS, n, 16, 1)
    left = [[len({*now} - {*pair}) for now in ring.owners] for pair in combinations(range(9), 2)]
    without_quorum = [sum(2 * copies <= n for copies in each) for each in left]

    figures = replica_sets(ring)
    assert figures.critical_pairs == sum(map(bool, without_quorum))
    assert figures.without_quorum == max(without_quorum)
    assert figures.without_copy == max(each.count(0) for each in left)


def test_another_commit_is_not_taken_for_the_regrouping():
    assert in_force(PLAN, PLAN.ring) and in_force(PLAN, settled(PLAN.ring))
    assert not in_force(PLAN, replace(NINE, epoch=2))
