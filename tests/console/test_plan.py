"""The plan screen shows what would move before anything moves, and commits exactly the plan it shows."""

from __future__ import annotations

import re

import msgspec
import pytest

from kvctl.console.actions import Preview
from kvctl.console.app import Console
from kvctl.console.model.view import ClusterView, advance
from kvctl.console.orders import change_command, change_kinds
from kvctl.console.screens.plan import PlanDetails, moving_lines
from kvctl.console.text.change import change_lines
from kvctl.console.text.ringpicture import RingStyle
from kvctl.console.widgets.dialogs import Confirm
from kvctl.console.widgets.orderform import Draft
from kvctl.console.widgets.tones import COLOURS, Line, text_of
from kvctl.facts.shape import cost
from kvctl.facts.shape import settled as done_ring
from kvnode.core.placement.assignment import assign
from kvnode.core.placement.plan import plan_of
from kvnode.core.placement.transitions import cancelled, flipped
from kvnode.protocol.messages import Change, ChangeKind, Outsider
from kvnode.protocol.reports import Setting
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.types import NodeId
from tests.harness.kvctl.pilot import Noted, Still, awaited, screen_text, settled, table, until
from tests.harness.kvctl.reports import N1, N2, N3, cluster, report, ring3
from tests.harness.kvctl.samples import Told, look, seen
from tests.harness.kvctl.shapes import moves

N4 = NodeId("n4")
JOIN = Change(ChangeKind.JOIN, N4, Member(N4, "127.0.0.1:7004", "n4"))


def planned(*changes: Change, problem: str = "", ring: Ring | None = None) -> PlanDetails:
    """Make the details of a plan with these changes."""
    plan = plan_of(ring or ring3(), changes)
    plan = msgspec.structs.replace(
        plan, id="abc123", problem=problem, warnings=("n4 has little room",)
    )
    return PlanDetails(plan, cost(plan, cluster()), cluster())


@awaited
async def test_a_plan_is_shown_asked_about_and_committed_by_its_id() -> None:
    """The screen shows the moves of each node, and the commit names the plan on the screen."""
    runner = Noted(Preview("commit abc123"))
    app = Console(
        Still(seen(look(*map(report, (N1, N2, N3))))),
        runner=runner,
        asker=Told(planned(JOIN)),
    )
    async with app.run_test(size=(120, 36)) as pilot:
        await settled(pilot)
        await pilot.press("0")
        await settled(pilot)
        text = screen_text(app)
        assert "staged: join n4  1 in 4 copies moves, all to n4" in text
        assert "12 replicas move, about " in text
        assert "! n4 has little room" in text
        assert "kvctl cluster commit abc123" in text
        nodes = table(app, "members")
        assert [nodes.cell("n4", i) for i in (2, 4, 5)] == ["outside", "12", "+12"]
        assert [nodes.cell("n1", i) for i in (3, 4, 5)] == ["16", "12", "-4"]
        await pilot.press("C")
        await settled(pilot)
        assert isinstance(app.screen, Confirm)
        assert runner.lines == []
        await pilot.press("right", "enter")
        await settled(pilot)
        assert runner.lines == ["kvctl cluster commit abc123"]


@awaited
async def test_a_plan_that_cannot_be_committed_is_not() -> None:
    """The screen says why, and the commit key does nothing."""
    runner = Noted()
    asked = planned(Change(ChangeKind.LEAVE, N3), problem="too few nodes would be left")
    app = Console(Still(seen(look(*map(report, (N1, N2, N3))))), runner=runner, asker=Told(asked))
    async with app.run_test(size=(120, 36)) as pilot:
        await settled(pilot)
        await pilot.press("0")
        await settled(pilot)
        assert "this plan cannot be committed: too few nodes would be left" in screen_text(app)
        await pilot.press("C")
        await settled(pilot)
        assert runner.lines == []
        assert "there is nothing to commit" in screen_text(app)


def pixels(lines: list[Line], first: int, last: int) -> list[str]:
    """The tone of the upper and the lower half of each cell between two columns; empty for none."""
    found = []
    for line in lines:
        for char, tone in [(c, tone) for text, tone in line for c in text][first:last]:
            upper, _, lower = tone.partition(" on ")
            found += {"█": [tone, tone], "▀": [upper, lower], "▄": ["", tone]}.get(char, ["", ""])
    return found


@pytest.mark.parametrize("size", [(72, 24), (46, 12)])
@pytest.mark.parametrize("shades", [True, False])
def test_a_join_is_drawn_as_the_share_that_moves(size: tuple[int, int], shades: bool) -> None:
    """A sixth of the ring gets the colour of n6, and no other pixel changes."""
    members = tuple(Member(NodeId(f"n{i}"), f"h:{i}", f"n{i}") for i in range(1, 7))
    five = Ring("c", 1, 1, 3, 256, members[:5], assign(members[:5], 256, 3), (1,) * 256)
    ring = plan_of(five, [Change(ChangeKind.JOIN, members[5].id, members[5])]).ring
    style, half = RingStyle(*size, shades=shades), size[0] // 2
    before, after = (pixels(change_lines(ring, style), at, at + half) for at in (0, half))
    changed = [new for old, new in zip(before, after, strict=True) if old != new]
    assert set(changed) == {COLOURS[5]} and COLOURS[5] not in before
    assert len(changed) / sum(map(bool, after)) == pytest.approx(1 / 6, rel=0.2)
    midway = pixels(change_lines(ring, style, 0.5), 0, half)
    assert midway.count(COLOURS[5]) / len(changed) == pytest.approx(0.5, abs=0.15)


def test_a_change_is_followed_from_its_first_ring_to_its_end() -> None:
    """What has flipped still counts as moved. A change that is cancelled is not called done."""
    moving = plan_of(ring3(), [JOIN]).ring

    def after(view: ClusterView, ring: Ring, left: int) -> ClusterView:
        taker = report(N4, epoch=ring.epoch, moves=moves(partitions_left=left, bytes_per_s=2e3))
        sample = look(*map(report, (N1, N2, N3)), taker)
        return advance(view, msgspec.structs.replace(sample, at_ms=view.at_ms + 4_000), ring)

    def said(view: ClusterView) -> str:
        return " ".join(text_of(cell) for line in moving_lines(view, view.at_ms) for cell in line)

    begun = after(seen(look(*map(report, (N1, N2, N3)))), moving, 12)
    half = after(begun, flipped(moving, [move.partition for move in moving.moves[:4]]), 6)
    assert re.match(
        r"1 in 4 copies moves, all to n4 .* 50% at 2.0 KB/s, .* left, about \d+s", said(half)
    )
    assert said(after(half, done_ring(moving), 0)) == "The last change ended 0s ago, after 8s."
    assert said(after(half, cancelled(half.ring), 0)) == ""


@pytest.mark.parametrize("in_ring", ["aab", "acb"])
@awaited
async def test_racks_are_shown_with_what_the_loss_of_each_would_cost(in_ring) -> None:
    """Two of three copies are in rack a, whether or not the ring knows that."""
    racked = tuple(
        msgspec.structs.replace(member, rack=rack)
        for member, rack in zip(ring3().members, in_ring, strict=True)
    )
    ring = msgspec.structs.replace(ring3(), members=racked)
    second = report(N2, settings=(Setting("rack", "a", "flag"),))
    view = advance(ClusterView(), look(report(N1), second, report(N3)), ring)
    app = Console(Still(view), runner=Noted(), asker=Told(planned(ring=ring)))
    async with app.run_test(size=(80, 24)) as pilot:
        await pilot.press("0")
        await until(pilot, lambda: "a: 16 quorums lost" in screen_text(app))
        assert "b: every quorum holds" in screen_text(app)
        assert table(app, "members").cell("n3", 1) == "b"


@awaited
async def test_a_node_is_started_and_staged_from_the_screen() -> None:
    """A node that waits outside can be chosen. Where none waits, the form says how to start one."""
    runner = Noted()
    app = Console(
        Still(seen(look(*map(report, (N1, N2, N3))))), runner=runner, asker=Told(planned())
    )
    async with app.run_test(size=(120, 36)) as pilot:
        await settled(pilot)
        await pilot.press("0", "n", "right")
        await until(pilot, lambda: "no node is waiting to join" in screen_text(app))
        await pilot.press("left", "enter")
        await until(pilot, lambda: runner.lines == ["kvctl node add"])


@awaited
async def test_a_node_that_waits_outside_is_listed_before_anything_is_staged() -> None:
    """Whoever has started a node sees it, and can let it join."""
    nothing = planned()
    known = msgspec.structs.replace(
        nothing,
        report=msgspec.structs.replace(
            cluster(), outside=(Outsider(Member(N4, "127.0.0.1:7004", "n4"), None),)
        ),
    )
    app = Console(Still(seen(look(*map(report, (N1, N2, N3))))), runner=Noted(), asker=Told(known))
    async with app.run_test(size=(120, 36)) as pilot:
        await settled(pilot)
        await pilot.press("0")
        await settled(pilot)
        assert table(app, "members").cell("n4", 2) == "outside"
        await pilot.press("n", "right")
        await until(pilot, lambda: "kvctl cluster join n4" in screen_text(app))


def test_every_change_becomes_a_command() -> None:
    """With the nodes that were chosen."""
    values = {"node": "n1", "new": "n4"}
    lines = [change_command(Draft(kind, values)).line for kind in change_kinds(["n1"], ["n4"])]
    assert lines == [
        "kvctl node add",
        "kvctl cluster join n4",
        "kvctl cluster leave n1",
        "kvctl cluster replace n1 n4",
        "kvctl cluster force-remove n1",
        "kvctl cluster regroup",
    ]
