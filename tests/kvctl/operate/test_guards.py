"""Changes of members that are refused before they are staged or committed."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from kvctl.cli.nodes import printedplan
from kvctl.cli.nodes.cluster import check_meant
from kvctl.client.errors import Conflict, Invalid, KvError, NoSuchObject, Refused
from kvctl.facts.conditions import ring_ready
from kvctl.facts.guards import (
    leaving_risk,
    member_problem,
    newcomer_problem,
    removal_problem,
    removal_risk,
)
from kvnode.core.placement.plan import plan_of
from kvnode.protocol.messages import (
    Change,
    ChangeKind,
    ClusterReport,
)
from kvnode.protocol.ring import Member
from kvnode.protocol.types import NodeId
from tests.harness.core.hand import N1, N2, N3, ring_of
from tests.harness.kvctl.reports import report
from tests.harness.kvctl.shapes import FIVE, JOIN, N6, five


def problem(found: KvError | None) -> tuple[type[KvError], str]:
    assert found is not None
    return type(found), found.message


def test_a_name_that_cannot_join_is_refused_with_the_way_out() -> None:
    """A member, a removed one that has not been started anew, and one nobody has heard of; n6 may."""
    removed = msgspec.structs.replace(FIVE, removed=(Member(NodeId("n9"), "127.0.0.1:9", "n9"),))
    assert newcomer_problem(five(), "n6") is None
    assert problem(newcomer_problem(five(), "n5"))[0] is Invalid
    assert "waiting to join" in problem(newcomer_problem(five(removed), "n9"))[1]
    assert problem(newcomer_problem(five(), "n7"))[0] is NoSuchObject
    assert problem(newcomer_problem(five(), "../x"))[0] is Invalid
    assert "has not joined" in problem(member_problem(five(), "n6"))[1]
    assert problem(member_problem(five(), "n6"))[0] is NoSuchObject
    assert member_problem(five(), "n1") is None


def test_leaving_below_n_is_a_risk_that_staged_joins_make_up_for() -> None:
    """Three members for n=3: one more must come before one can go unasked."""
    three = ClusterReport(1, ring_of(), tuple(report(n) for n in (N1, N2, N3)), N1)
    assert "2 members would be left for n=3" in leaving_risk(three, "n1", [])
    assert leaving_risk(three, "n1", [JOIN]) == ""
    assert leaving_risk(three, "n1", [JOIN, Change(ChangeKind.LEAVE, N2)]) != ""
    assert leaving_risk(five(), "n1", []) == ""


def test_force_remove_is_for_lost_majorities_only() -> None:
    """Where a majority is up, or the node itself, there is a way that loses nothing."""
    assert problem(removal_problem(five(), "n1")) == (
        Refused,
        "n1 answers: data that only this node has would be lost",
    )
    assert "a majority" in problem(removal_problem(five(n1=None, n2=None), "n1"))[1]
    assert removal_problem(five(n1=None, n2=None, n3=None), "n1") is None
    gone = five(msgspec.structs.replace(FIVE, leaving=(N1,)), n1=None)
    assert removal_problem(gone, "n1") is None, "it has nothing left to give"
    assert "kvctl cluster force-remove n1" in ring_ready(gone)
    replaced = five(msgspec.structs.replace(FIVE, leaving=(N1,), lost=(N1,)), n1=None)
    assert ring_ready(replaced) == "n1 has handed over its partitions and is yet to leave"
    assert problem(removal_problem(five(), "n7"))[0] is NoSuchObject
    risk = removal_risk(five(), ["n1", "n2", "n3"])
    lost = sum(set(FIVE.owner_ids(p)) <= {N1, N2, N3} for p in range(64))
    assert f"all copies of {lost} partitions" in risk and lost > 0


def test_a_commit_is_of_the_plan_printed_last(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Of this cluster, once."""
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    assert printedplan.last(7) is None
    printedplan.remember(7, printedplan.Printed("aa", 3))
    printedplan.remember(7, printedplan.Printed("bb", 3))
    assert printedplan.last(7) == printedplan.Printed("bb", 3)
    assert printedplan.last(8) is None
    printedplan.forget(7)
    printedplan.forget(7)
    assert printedplan.last(7) is None


def test_a_commit_is_refused_unless_it_is_of_what_was_seen(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """None printed, one of another ring, one that has a problem: each is a conflict, exit 7."""
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    plan = plan_of(FIVE, [JOIN])
    with pytest.raises(Conflict, match="no plan was printed"):
        check_meant(plan, None, FIVE)
    with pytest.raises(Conflict, match="plan 0123456789ab is stale"):
        check_meant(plan, "0123456789ab", FIVE)
    printedplan.remember(FIVE.cluster_id, printedplan.Printed(plan.id, 1))
    check_meant(plan, None, FIVE)
    check_meant(plan, plan.id, FIVE)
    later = plan_of(msgspec.structs.replace(FIVE, epoch=2), [JOIN])
    with pytest.raises(Conflict, match="stale"):
        check_meant(later, None, FIVE)
    hopeless = plan_of(FIVE, [Change(ChangeKind.LEAVE, N6)])
    with pytest.raises(Conflict, match="n6 is not a member"):
        check_meant(hopeless, hopeless.id, FIVE)
