"""`kvctl node can-stop` says yes only if every partition keeps a quorum. No node runs."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.facts.rules import FAIL, WARN, findings
from kvctl.facts.stopping import stop_problem
from kvctl.render.cluster import status_view
from kvnode.protocol.messages import ClusterReport, Outsider
from kvnode.protocol.ring import Member, Move
from kvnode.protocol.types import NodeId
from tests.harness.kvctl.reports import N1, N2, N3, THREE, cluster, report, ring3, sees

N4 = NodeId("n4")


def test_one_of_three_can_stop_and_two_cannot() -> None:
    assert stop_problem(cluster(), ["n1"]) == ""
    assert stop_problem(cluster(), ["n1", "n2"]) == (
        "without n1 and n2, 16 of 16 partitions would have no quorum: they have too few other owners"
    )


def test_while_one_is_down_only_that_one_can_stop() -> None:
    assert stop_problem(cluster(down=[N3]), ["n2"]).endswith("no quorum: n3 does not answer")
    assert stop_problem(cluster(down=[N3]), ["n3"]) == ""
    assert stop_problem(cluster(down=[N2, N3]), ["n3"]) == "", "it costs nothing more"


def test_a_node_that_is_only_slow_to_answer_is_not_taken_for_down() -> None:
    assert "n2 does not answer" in stop_problem(cluster(report(N1)), ["n3"])


@pytest.mark.parametrize(
    ("state", "why"),
    [
        (
            {"recovering": 1, "unsure": "it has just started"},
            "does not count for quorums yet (it has just started)",
        ),
        ({"voteless": 1}, "cannot vote in mode strong yet"),
        ({"holes": 2}, "cannot vote on 2 damaged strong keys"),
        ({"writable": False, "problem": "disk full"}, "takes no writes (disk full)"),
        ({"problem": "its clock is wrong"}, "its clock is wrong"),
    ],
)
def test_an_owner_that_does_not_serve_every_mode_does_not_count(state: dict, why: str) -> None:
    told = cluster(report(N1), report(N2), report(N3, **state))
    assert why in stop_problem(told, ["n1"])
    assert stop_problem(told, ["n3"]) == ""


@pytest.mark.parametrize("view", [{"avoided": (N3,)}, {"peers": (sees(N1), sees(N3, "suspect"))}])
def test_an_owner_counts_only_once_the_others_use_it_again(view: dict) -> None:
    told = cluster(report(N1), report(N2, **view), report(N3))
    assert stop_problem(told, ["n1"]).endswith("n3 is not reached by n2")
    assert stop_problem(told, ["n2"]) == "", "the opinion of the node that stops is of no account"


def test_a_moving_partition_needs_a_quorum_of_its_next_owners_too() -> None:
    """n4 is down, and takes the place of n3 in one partition."""
    ring = replace(ring3(), members=(*ring3().members, Member(N4, "127.0.0.1:4", "n4")))
    reports = (*map(report, THREE), None)
    assert stop_problem(ClusterReport(1, ring, reports, N1), ["n1"]) == ""
    moving = ClusterReport(1, replace(ring, moves=(Move(5, (0, 1, 3)),)), reports, N1)
    assert "1 of 16 partitions would have no quorum: n4" in stop_problem(moving, ["n1"])
    assert stop_problem(moving, ["n3"]) == ""


@pytest.mark.parametrize(("known", "state"), [((2, 3), WARN), ((3, 4), FAIL)])
def test_status_and_check_name_each_version_during_an_upgrade(known: tuple, state: str) -> None:
    old = {"version": "1.0", "protocol": 2, "protocols": (2, 2)}
    new = {"version": "1.1", "protocol": known[0], "protocols": known}
    told = cluster(report(N1, **new), report(N2, **old), report(N3, **old))
    (versions,) = (finding for finding in findings(told) if finding.rule == "versions")
    assert versions.state == state
    table = status_view(told, {}).table
    shown = [row[table.columns.index("Version")] for row in table.rows]
    assert "Version" in table.always and shown == ["1.1", "1.0", "1.0"]
    assert status_view(cluster(), {}).table.above[0].endswith("  version 0")


def test_check_names_a_node_outside_that_keeps_the_members_at_its_protocol() -> None:
    waits = Outsider(Member(N4, "127.0.0.1:4", "n4"), report(N4, version="old"))
    (versions,) = (
        f for f in findings(replace(cluster(), outside=(waits,))) if f.rule == "versions"
    )
    assert versions.state == WARN and "old on n4" in versions.detail
