"""What the breaker does to a simulated cluster: as `kvctl fault` does it to a real one, seen from
outside.
"""

from __future__ import annotations

from collections.abc import Callable

import pytest

from kvctl.scenarios.simulating import run
from kvnode.protocol.faultkinds import FAULT_KINDS
from kvnode.protocol.types import ALL, NodeId
from kvnode.sim.cases.breaker import Breaker
from kvnode.sim.cases.case import KINDS, PlannedFault
from kvnode.sim.cases.scenario import case_of, parse
from kvnode.sim.world.world import World
from tests.harness.cases import some
from tests.harness.faults import NODE, scenario_of
from tests.harness.sim.stories import all_is_well

N1, N2, N3 = (NodeId(f"n{i}") for i in (1, 2, 3))


def broken(
    kind: str, *nodes: str, lasts_ms: int = 1_000, **fields: object
) -> tuple[World, Breaker]:
    """A world of three, one of which has this fault in 100 ms from its beginning."""
    world = World(1)
    fault = PlannedFault(at_ms=100, lasts_ms=lasts_ms, kind=kind, nodes=nodes, **fields)  # type: ignore[arg-type]
    breaker = Breaker(world, (fault,))
    world.run(200)
    return world, breaker


def test_a_full_disk_stops_the_node_at_its_next_write_and_keeps_none_of_it() -> None:
    """It acknowledges nothing it could not keep, and starts again when there is room."""
    world, _ = broken("full-disk", "n1")
    assert world.node("n1").up, "reads need no room"

    put = world.wait(world.put("k", "v", via="n1", w=1, timeout_ms=300))

    assert not world.node("n1").up
    assert world.node("n1").why_down == "its disk failed"
    assert put.result is None
    assert world.disk("n1").holds(b"k") == ()
    world.run(1_500)
    assert world.node("n1").up
    assert world.wait(world.put("k", "v", via="n1")).written.acked >= 2
    all_is_well(world)


def test_a_disk_that_was_full_while_nobody_wrote_is_well_again() -> None:
    """The fault is over with its time, not with the next write."""
    world, _ = broken("full-disk", "n2", lasts_ms=150)
    world.run(500)

    world.wait(world.put("k", "v", via="n2", w=ALL))

    assert world.node("n2").up
    assert world.disk("n2").holds(b"k")


def test_sigterm_loses_nothing_that_was_written() -> None:
    """A node that is stopped commits what it took, and acknowledges it; one that is killed may
    forget it.
    """
    kept = {"stop": 0, "kill": 0}
    end: dict[str, Callable[[World], None]] = {
        "stop": lambda world: world.stop("n1"),
        "kill": lambda world: world.crash("n1"),
    }
    for kind, act in end.items():
        for seed in range(10):
            world = World(seed)
            world.disk("n1").stall(1_000)
            world.put("k", "v", via="n1", w=1)
            world.run(20)
            act(world)
            kept[kind] += bool(world.disk("n1").holds(b"k"))
    assert kept["stop"] == 10
    assert kept["kill"] < 10


@pytest.mark.parametrize("kind", ["delay", "drop", "duplicate", "reorder", "corrupt"])
def test_a_fault_of_a_link_strikes_what_one_node_says_to_the_other(kind: str) -> None:
    """Not what it hears, not what it says to a third, and not what clients say."""
    world, breaker = broken(kind, "n1", others=("n2",), amount=50)
    assert set(world.network.weather) == {(N1, N2)}
    world.run(1_500)
    assert world.network.weather == {}
    assert breaker.counts == {kind: 1}

    world, _ = broken(kind, "n1", amount=50)
    assert set(world.network.weather) == {(N1, N2), (N1, N3)}


def test_a_spoilt_frame_is_dropped_and_the_others_are_not() -> None:
    """What n1 says reaches nobody while it lasts; writes go on by way of the others."""
    world, _ = broken("corrupt", "n1", lasts_ms=20_000, amount=100)

    assert world.wait(world.put("k", "v", via="n2")).written.acked >= 2
    world.run(5_000)

    assert world.network.spoilt > 10
    assert world.wait(world.get("k", via="n3")).values == [b"v"]
    all_is_well(world)


def test_faults_of_one_kind_add_up_and_end_one_by_one() -> None:
    """Two faults of a clock are one of their sum, as in a real node; the first that ends leaves the
    other.
    """
    world = World(1)
    faults = (
        PlannedFault(at_ms=100, lasts_ms=1_000, kind="skew", nodes=("n1",), amount=5_000),
        PlannedFault(at_ms=200, lasts_ms=2_000, kind="skew", nodes=("n1", "n2"), amount=-2_000),
        PlannedFault(at_ms=100, lasts_ms=1_000, kind="slow-disk", nodes=("n3",), amount=100),
        PlannedFault(at_ms=200, lasts_ms=2_000, kind="slow-disk", nodes=("n3",), amount=50),
    )
    Breaker(world, faults)
    seen = []
    for at_ms in (150, 300, 1_200, 2_500):
        world.run(at_ms - (world.now_ms - 1_000))
        skews = [world.node(name).clock.skew_ms for name in ("n1", "n2")]
        seen.append((*skews, world.disk("n3").commit[0] // 10))
    assert seen == [(5_000, 0, 100), (3_000, -2_000, 150), (-2_000, -2_000, 50), (0, 0, 0)]


def test_a_node_whose_disk_was_full_in_its_last_turn_is_started_again() -> None:
    """It would notice only in its next turn, when all has been mended (seed 702940)."""
    world = World(seed=1)
    world.run(1_000)
    breaker = Breaker(world, ())
    world.disk("n1").fill()
    world.put("k", "v", "n1")
    world.run_until(lambda: world.disk("n1").failed)

    breaker.mend()
    world.run(1_000)
    assert (world.node("n1").up, world.node("n1").boot) == (True, 2)


def is_down(world):
    return not world.serves(NODE)


def has_weather(field):
    return lambda world: any(getattr(link, field) for link in world.network.weather.values())


def is_cut_off(world):
    return N3 in world.node("n1").local.peers.avoided


EFFECTS = {
    **dict.fromkeys(("kill", "stop", "pause", "wipe", "full-disk", "fail-fsync"), is_down),
    "restart": lambda world: world.node(NODE).boot > 1,
    "partition": is_cut_off,
    "delay": has_weather("delay"),
    "drop": has_weather("loss"),
    "duplicate": has_weather("duplication"),
    "reorder": has_weather("overtaken"),
    "corrupt": has_weather("corruption"),
    "slow-disk": lambda world: world.disk(NODE).commit[0] == 10_000,
    "nearly-full-disk": lambda world: N3 in world.node("n1").local.peers.full,
    "bitrot": lambda world: world.node(NODE).local.counters["damaged_keys_found"] > 0,
    "skew": lambda world: world.node(NODE).clock.skew_ms == 5_000,
    "lose-writes": lambda world: len(world.disk("n1").keys) == len(world.disk(NODE).keys) + 3,
}
"""Whether the effect of a kind shows at `NODE`, for the example of its row."""


@pytest.mark.parametrize("name", KINDS)
def test_each_kind_of_a_scenario_shows_and_ends(name):
    kind, world = FAULT_KINDS[name], World(1, q=16)
    world.wait(world.put("k", "v", via="n1", w=ALL))
    Breaker(world, case_of(parse(scenario_of(kind, lasts="3s")), name).faults)
    assert not EFFECTS[name](world)

    world.run(2_050)
    world.put("k", "w", via="n1")
    world.run_until(lambda: EFFECTS[name](world), 2_500)

    world.run(5_000)
    world.converge()
    assert world.serves(NODE) and world.disk(NODE).holds(b"k") == world.disk("n1").holds(b"k")
    assert not (kind.has_duration and EFFECTS[name](world))


@pytest.mark.parametrize("mode", ["eventual", "strong"])
@pytest.mark.parametrize(
    "name", some(KINDS, "restart", "nearly-full-disk", "bitrot", "lose-writes")
)
def test_a_scenario_with_one_kind_keeps_the_promises(name, mode):
    text = scenario_of(FAULT_KINDS[name]) + f'[workload]\nmode = "{mode}"\nscans = 20\n'
    report = run(case_of(parse(text), name))
    assert report.passed and report.faults == {name: 1}, report.judgement.violations


def test_a_share_below_one_per_cent_is_not_rounded():
    network = World(1).network
    assert 60 < sum(network._happens(0.5) for _ in range(20_000)) < 140
