"""One wrong clock does not disorder the events of a cluster."""

import pytest

from kvnode.protocol import events
from tests.harness.sim.doors import started


@pytest.mark.parametrize("ahead_ms", [3_600_000, -3_600_000])
def test_events_are_dated_by_the_clock_of_most_members(ahead_ms):
    world = started(nodes=5)
    world.run(2_000)
    began_ms = world.node("n1").local.wall
    world.wall_skew("n2", ahead_ms)
    world.run(3_000)
    world.wall_skew("n2", 0)
    world.run(3_000)
    logged = world.node("n2").local.events.after(0)
    wrong, agrees = (event for event in logged if event.cause.startswith("clock_"))
    assert events.type_of(agrees) is events.CLOCK_AGREES
    assert began_ms <= wrong.wall_ms < agrees.wall_ms <= world.node("n1").local.wall


@pytest.mark.parametrize("ahead_ms", [10_000, -3_600_000])
def test_only_the_node_with_the_wrong_clock_takes_itself_for_it(ahead_ms):
    world = started(nodes=3)
    world.run(2_000)
    for expected_ms in (ahead_ms, 0):
        world.wall_skew("n2", expected_ms)
        world.run(3_000)
        errors = [world.node(name).node.membership.clock_error_ms() for name in ("n1", "n2", "n3")]
        assert errors == [0, pytest.approx(expected_ms, abs=500), 0]
