"""The column ENDS of the troubles says what really ends each."""

import pytest
from msgspec.structs import replace

from kvctl.console.model.sample import Sample
from kvctl.console.model.troubles import end_text, troubles_of
from kvctl.console.model.view import ClusterView, advance
from kvctl.render.faults import Listed
from kvnode.core.placement.founding import found
from kvnode.protocol.reports import MovesView
from kvnode.protocol.ring import Member, Move
from tests.harness.kvctl.reports import N3, THREE, WALL, report

RING = found("c", tuple(Member(node, f"{node}:1", node) for node in THREE), 2, 16)
RING = replace(RING, owners=((0, 1),) * 16, moves=(Move(0, (0, 2)),))
TAKING = MovesView(1, 0, 0, 0, 0, 0.0, None, 0, 0)


@pytest.mark.parametrize(
    ("changed", "end"),
    [
        ({"moves": TAKING}, "in about 1s"),
        ({"moves": replace(TAKING, waiting="n2 is down")}, "when the moves can go on"),
        ({}, "when the moves are done"),
        ({"epoch": RING.epoch + 1}, "when all nodes agree on it"),
    ],
)
def test_a_join_ends_with_its_moves(changed, end):
    same = {"epoch": RING.epoch}
    reports = tuple(report(node, **same | (changed if node == N3 else {})) for node in THREE)
    view = advance(ClusterView(), Sample(at_ms=WALL, asked="n1", reports=reports), RING)
    assert [each.heals for each in troubles_of(view, WALL) if each.key == "ring agreed"] == [end]


@pytest.mark.parametrize(("left_s", "end"), [(30, "in 30s"), (86_390, "when healed, or in a day")])
def test_a_fault_of_the_longest_time_has_no_countdown(left_s, end):
    expires = WALL + 1_000 * left_s
    fault = Listed(id="x", target="n1", kind="drop", since=0, expires=expires, state="", nodes=())
    assert end_text(fault, WALL) == end
