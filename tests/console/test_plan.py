"""The plan screen shows what would move before anything moves, and commits exactly the plan it shows."""

from __future__ import annotations

import msgspec

from kvctl.console.actions import Preview
from kvctl.console.app import Console
from kvctl.console.orders import change_command, change_kinds
from kvctl.console.screens.plan import PlanDetails, strip_lines
from kvctl.console.widgets.dialogs import Confirm
from kvctl.console.widgets.orderform import Draft
from kvctl.facts.quorums import Quorums
from kvctl.facts.shape import Cost, Progress, Transfer
from kvnode.protocol.messages import Change, ChangeKind, Outsider, Plan
from kvnode.protocol.ring import Member
from kvnode.protocol.types import NodeId
from tests.harness.kvctl.pilot import Noted, Still, awaited, screen_text, settled, table, until
from tests.harness.kvctl.reports import N1, N2, N3, cluster, report, ring3
from tests.harness.kvctl.samples import Told, look, seen

N4 = NodeId("n4")
COST = Cost(
    transfers=(Transfer(0, N1, N4), Transfer(3, N2, N4)),
    bytes=2_000_000,
    time_s=4.0,
    before={N1: 16, N2: 16, N3: 16},
    after={N1: 15, N2: 15, N3: 16, N4: 2},
    quorums_before=Quorums(),
    quorums_after=Quorums(),
    warnings=("n4 has little room",),
)
AT_REST = Progress(
    partitions=0, bytes_left=None, bytes_per_s=0.0, left_ms=None, waiting={}, dropping=0
)


def planned(*changes: Change, problem: str = "") -> PlanDetails:
    """Make the details of a plan with these changes."""
    return PlanDetails(
        Plan(
            id="abc123",
            epoch=1,
            changes=changes,
            ring=ring3(),
            optimum=2,
            warnings=(),
            problem=problem,
        ),
        COST,
        AT_REST,
        cluster(),
    )


@awaited
async def test_a_plan_is_shown_asked_about_and_committed_by_its_id() -> None:
    """The screen shows the moves of each node, and the commit names the plan on the screen."""
    runner = Noted(Preview("commit abc123"))
    app = Console(
        Still(seen(look(*map(report, (N1, N2, N3))))),
        runner=runner,
        asker=Told(planned(Change(ChangeKind.JOIN, N4))),
    )
    async with app.run_test(size=(120, 36)) as pilot:
        await settled(pilot)
        await pilot.press("0")
        await settled(pilot)
        text = screen_text(app)
        assert "staged: join n4" in text
        assert "2 replicas move, about 2.0 MB" in text
        assert "! n4 has little room" in text
        assert "kvctl cluster commit abc123" in text
        nodes = table(app, "members")
        assert nodes.cell("n4", 1) == "outside"
        assert [nodes.cell("n4", i) for i in (3, 4)] == ["2", "+2"]
        assert [nodes.cell("n1", i) for i in (2, 3, 5)] == ["16", "15", "-1"]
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


def test_the_strip_shows_the_first_owners_before_and_after() -> None:
    """The strip marks each partition of which a replica moves."""
    before, after, moves, _ = strip_lines(ring3(), COST, 80)
    assert before[1] == "A" * 16
    assert after[1] == "D" + "A" * 15, "only partition 0 gets another first owner"
    assert moves[1] == ("^  ^" + " " * 12, "warn")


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
        await until(pilot, lambda: "no node waits outside" in screen_text(app))
        await pilot.press("left", "enter")
        await until(pilot, lambda: runner.lines == ["kvctl node add"])


@awaited
async def test_a_node_that_waits_outside_is_listed_before_anything_is_staged() -> None:
    """Whoever has started a node sees it, and can let it join."""
    nothing = planned()
    known = msgspec.structs.replace(
        nothing,
        cost=msgspec.structs.replace(COST, transfers=(), after=COST.before),
        report=msgspec.structs.replace(
            cluster(), outside=(Outsider(Member(N4, "127.0.0.1:7004", "n4"), None),)
        ),
    )
    app = Console(Still(seen(look(*map(report, (N1, N2, N3))))), runner=Noted(), asker=Told(known))
    async with app.run_test(size=(120, 36)) as pilot:
        await settled(pilot)
        await pilot.press("0")
        await settled(pilot)
        assert table(app, "members").cell("n4", 1) == "outside"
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
    ]
