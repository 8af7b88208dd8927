"""What kvctl says of a cluster that changes its shape: plans, progress and the ring."""

from __future__ import annotations

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kvctl.cli.line.words import Usage, byte_count, byte_rate
from kvctl.client.requests import in_force
from kvctl.facts.conditions import ring_ready
from kvctl.facts.racks import RackLoss, rack_losses, racks_text
from kvctl.facts.rules import findings
from kvctl.facts.shape import cost, progress, progress_text, settled, share_text, shares, transfers
from kvctl.render.cluster import status_view
from kvctl.render.shape import owners_view, plan_view, ring_view, staged_view
from kvnode.core.placement.assignment import assign
from kvnode.core.placement.plan import plan_of
from kvnode.protocol.messages import (
    Change,
    ChangeKind,
    ClusterReport,
    Plan,
)
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.shares import exact_shares
from tests.harness.core.hand import N1, N2, N3, ring_of
from tests.harness.core.members import anyone
from tests.harness.kvctl.reports import hints, report
from tests.harness.kvctl.shapes import FIVE, JOIN, MB, N6, SIX, five, moves

# ---- a plan --------------------------------------------------------------------------------------


def test_a_plan_tells_moves_bytes_time_balance_and_margin() -> None:
    """All that docs/cli.md "Cluster" names, from the plan and what members report."""
    plan = plan_of(FIVE, [JOIN])
    found = cost(plan, five())
    view = plan_view(plan, found, progress(five()))

    data = view.data
    assert data["plan"] == plan.id and data["epoch"] == 1
    assert data["replicas_moved"] == data["optimum"] == 32 == len(found.transfers)
    assert sorted(data["before"].values()) == [38, 38, 38, 39, 39]  # type: ignore[union-attr]
    assert data["after"] == dict.fromkeys(("n1", "n2", "n3", "n4", "n5", "n6"), 32)
    assert {move["to"] for move in data["moves"]} == {"n6"}  # type: ignore[index, call-overload, union-attr]
    assert found.bytes == pytest.approx(32 * 64 * MB / 38.4, rel=0.02)
    assert found.time_s == pytest.approx(found.bytes / MB)
    assert (
        data["margin"] == 1.0
        and data["warnings"] == []
        and data["problem"] is None
        and data["progress"] is None
    )
    assert view.table.above[1] == "1 in 6 copies moves, all to n6"
    assert view.table.above[2] == "about 2 of 5 keys (40%) get a new owner"
    assert "32 replicas move, about" in view.table.above[3]


def test_what_a_plan_needs_and_does_not_find_is_a_warning() -> None:
    """The candidate must answer and be empty; a leaver's hints go first; a member that is down
    slows it.
    """
    full = report(N6, keys=7)
    assert any("has 7 keys" in w for w in cost(plan_of(FIVE, [JOIN]), five(n6=full)).warnings)
    silent = cost(plan_of(FIVE, [JOIN]), five(n6=None, n2=None))
    assert any("n6 does not answer" in w for w in silent.warnings)
    assert any("down: n2" in w for w in silent.warnings)
    leave = plan_of(FIVE, [Change(ChangeKind.LEAVE, N3)])
    kept = report(N3, hints=(hints(N1, 12),), moves=moves())
    assert any("n3 keeps 12 hints" in w for w in cost(leave, five(n3=kept)).warnings)
    (told,) = cost(leave, five(n3=None)).warnings
    assert (
        told.startswith("n3 is down: it stays a member until it is back")
        and "cluster replace n3" in told
    )
    instead = plan_of(FIVE, [Change(ChangeKind.REPLACE, N3, SIX)])
    (told,) = cost(instead, five(n3=None)).warnings
    assert told == "n3 is down: writes that only this node has (w=1) are lost"
    (warning,) = cost(instead, five(msgspec.structs.replace(FIVE, n=2), n3=None)).warnings
    assert "the replacement waits until n3 runs again" in warning


def test_the_share_that_moves_is_said_with_whom_it_moves_between() -> None:
    for changes, text in (
        ([Change(ChangeKind.LEAVE, N3)], "1 in 5 copies moves, all from n3"),
        ([Change(ChangeKind.REPLACE, N3, SIX)], "1 in 5 copies moves, all from n3 to n6"),
        ([Change(ChangeKind.LEAVE, N2), Change(ChangeKind.LEAVE, N3)], "40% of the copies move"),
        ([], "no copy moves"),
    ):
        ring = plan_of(FIVE, changes).ring
        assert share_text(ring, tuple(transfers(ring))) == text


def test_the_loss_of_a_rack_costs_the_partitions_that_have_most_copies_in_it() -> None:
    """Of three copies two are in rack a. Without any rack there is nothing to say."""
    three = ring_of()
    members = [
        msgspec.structs.replace(m, rack=r) for m, r in zip(three.members, "aab", strict=True)
    ]
    losses = rack_losses(msgspec.structs.replace(three, members=tuple(members)))
    assert losses == [RackLoss("a", (N1, N2), three.q, 0), RackLoss("b", (N3,), 0, 0)]
    assert racks_text(losses) == f"losing rack a costs {three.q} partitions their quorum"
    assert rack_losses(three) == [] and racks_text([]) == ""


def test_a_plan_that_cannot_be_committed_says_why_in_every_format() -> None:
    """And what is on its way, instead."""
    ring = plan_of(FIVE, [JOIN]).ring
    told = five(
        ring,
        n6=report(
            N6,
            epoch=2,
            moves=moves(partitions_left=9, bytes_left=9 * MB, bytes_per_s=MB, left_ms=9000),
        ),
    )
    plan = plan_of(ring, [])
    view = plan_view(plan, cost(plan, told), progress(told))

    assert "still moving" in str(view.data["problem"])
    # Nine partitions of 64 MB / 38.4 each: more than the 9 MB of those that are under way.
    assert view.data["progress"]["left_s"] == pytest.approx(15.0, abs=0.1)  # type: ignore[index, call-overload]
    assert any("about 15s to go" in line or "about 14s to go" in line for line in view.table.below)


def test_the_changes_of_a_plan_are_in_force_once_the_ring_has_them() -> None:
    """So a commit whose answer was lost can be told from one that came too late."""
    plan = plan_of(FIVE, [JOIN, Change(ChangeKind.LEAVE, N3)])
    assert in_force(plan, plan.ring)
    assert not in_force(plan, FIVE)
    assert not in_force(plan, plan_of(FIVE, [JOIN]).ring)
    assert not in_force(Plan(id="x", epoch=1, changes=(), ring=FIVE, optimum=0), plan.ring)


# ---- the ring, on its way
# --------------------------------------------------------------------------


def test_the_ring_shows_who_takes_and_who_gives() -> None:
    """A row a member; the sums are the moves."""
    ring = plan_of(FIVE, [JOIN]).ring
    view = ring_view(five(ring, n6=report(N6, epoch=2)))

    row = next(r for r in view.table.rows if r[0] == "n6")
    assert row[1] == "joining" and row[5] == "0" and row[7] == "32" and row[8] == "+32"
    assert sum(int(r[9].removeprefix("-")) for r in view.table.rows) == 32
    assert len(view.data["moves"]) == 32  # type: ignore[arg-type]


def test_owners_shows_every_partition_and_its_next_owners() -> None:
    """Slots as Redis Cluster counts them."""
    ring = plan_of(FIVE, [JOIN]).ring
    view = owners_view(ring)
    assert len(view.table.rows) == 64
    assert view.table.rows[1][1] == "256..511"
    assert sum(row[3] != "-" for row in view.table.rows) == len(ring.moves)


def test_an_owner_that_goes_without_a_successor_is_a_giver_alone() -> None:
    """With fewer members than copies there are fewer copies."""
    ring = plan_of(ring_of(), [Change(ChangeKind.LEAVE, N2)]).ring
    assert {(t.giver, t.taker) for t in transfers(ring)} == {(N2, None)}
    assert all(len(owners) == 2 for owners in settled(ring).owners)


def test_status_has_members_on_their_way_and_nodes_outside() -> None:
    """The second letter, and the column in JSON."""
    data = status_view(five(), {}).data
    assert [n["member"] for n in data["nodes"]] == ["normal"] * 5 + ["outside"]  # type: ignore[union-attr, call-overload, index]
    ring = plan_of(FIVE, [JOIN, Change(ChangeKind.LEAVE, N3)]).ring
    view = status_view(five(ring, n6=report(N6, epoch=2)), {})
    assert [row[0] for row in view.table.rows] == ["UN", "UN", "UL", "UN", "UN", "UJ"]
    assert view.table.below and "Moving" in view.table.below[0]


def test_a_ring_that_moves_is_not_ready_and_not_a_failure() -> None:
    """`wait ring-ready` says what is left; `check` warns."""
    ring = plan_of(FIVE, [JOIN]).ring
    told = five(ring, n6=report(N6, epoch=2, moves=moves(partitions_left=5, waiting="n1 is down")))
    assert "Moving 32 partitions" in ring_ready(told) and "n6 waits: n1 is down" in ring_ready(told)
    states = {f.rule: f.state for f in findings(told)}
    assert states["ring agreed"] == "WARN" and states["balance"] == "OK"
    assert "yet to leave" in ring_ready(five(msgspec.structs.replace(FIVE, leaving=(N1,))))
    assert ring_ready(five()) == ""


def test_progress_is_silent_when_nothing_moves_and_honest_when_nobody_knows() -> None:
    """Bytes and time are null until a source has told."""
    assert progress_text(progress(five())) == ""
    ring = plan_of(FIVE, [JOIN]).ring
    way = progress(five(ring, n6=report(N6, epoch=2)))
    assert (way.bytes_left, way.left_ms) == (None, None)


def test_balance_is_by_weight_and_weightless_members_do_not_count() -> None:
    """A node being emptied is not out of balance."""
    light = msgspec.structs.replace(
        FIVE, members=(*(msgspec.structs.replace(m, weight=m.id != "n5") for m in FIVE.members),)
    )
    ring = settled(plan_of(light, []).ring)
    assert {f.rule: f.state for f in findings(five(ring))}["balance"] == "OK"


@given(anyone(), st.integers(1, 4))
@settings(max_examples=60, deadline=None)
def test_check_knows_the_shares_that_plans_give(members: list[Member], n: int) -> None:
    """Weights, hosts, members that are full: whatever the assignment gives is balanced."""
    ring = Ring(
        cluster="c",
        cluster_id=1,
        epoch=1,
        n=n,
        q=16,
        members=tuple(members),
        owners=assign(members, 16, n),
        since=(1,) * 16,
    )
    told = ClusterReport(1, ring, tuple(report(m.id) for m in members), members[0].id)
    assert {f.rule: f.state for f in findings(told)}["balance"] == "OK"
    exact = dict(
        zip((m.id for m in members), exact_shares(members, 16, min(n, len(members))), strict=True)
    )
    assert shares(ring) == pytest.approx({node: float(share) for node, share in exact.items()})


def test_check_tells_who_is_furthest_from_its_share() -> None:
    """What a cancelled change leaves behind is out of balance, and a plan of nothing mends it."""
    half = plan_of(FIVE, [JOIN]).ring
    cancelled = msgspec.structs.replace(half, moves=())
    finding = next(
        f for f in findings(five(cancelled, n6=report(N6, epoch=2))) if f.rule == "balance"
    )
    assert finding.state == "WARN" and "n6 has 0, its share is 32" in finding.detail


def test_staged_changes_are_shown_as_they_were_typed() -> None:
    """A row each."""
    view = staged_view(
        "cluster.replace", 4, [Change(ChangeKind.REPLACE, N3, SIX), Change(ChangeKind.LEAVE, N1)]
    )
    assert view.table.rows == (("replace", "n3", "n6"), ("leave", "n1", "-"))
    assert view.data["count"] == 2
    assert staged_view("cluster.clear", 4, []).table.below == ("nothing is staged",)


def test_sizes_and_rates_have_units() -> None:
    """Decimal, as everywhere."""
    assert (
        byte_count("20MB") == 20_000_000
        and byte_count("1.5GB") == 1_500_000_000
        and byte_count("7") == 7
    )
    assert byte_rate("10MB/s") == 10_000_000 and byte_rate("none") == 0
    for text in ("", "MB", "-1", "1 mile"):
        with pytest.raises(Usage):
            byte_count(text)
