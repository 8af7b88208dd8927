"""An idle cluster wakes up seldom, and still finds failures and differences in time."""

from __future__ import annotations

from itertools import combinations, pairwise

import pytest

from kvnode import config
from kvnode.config import Settings
from kvnode.sim.world.tree import RememberingTree
from kvnode.sim.world.world import World
from tests.harness.sim.guarding import world_of
from tests.harness.sim.repairs import plant


@pytest.fixture
def world() -> World:
    """Five nodes at rest, whose clocks differ a little."""
    world = world_of(5, Settings(), q=16)
    world.network.delay = 1, 1
    for number, name in enumerate(world.names):
        world.wall_skew(name, 3 * number)
    world.run(config.REST_AFTER_MS + 2_000)
    return world


def heartbeats(world: World, ms: int) -> list[list[float]]:
    """Let time pass. Returns when each node has sent its heartbeats."""
    times = {name: {} for name in world.names}

    def note(machine) -> None:
        times[machine.name].setdefault(machine.node.membership._me.heartbeat, world.now_ms)

    for machine in world.nodes.values():
        note(machine)
    world.after_turn.append(note)
    world.run(ms)
    world.after_turn.remove(note)
    return [list(each.values())[1:] for each in times.values()]


def distances(world: World) -> list[float]:
    """For each pair of nodes, how many milliseconds their heartbeats are apart."""
    pairs = combinations(heartbeats(world, 1_000), 2)
    return [min(abs(ours[1] - time) for time in theirs) for ours, theirs in pairs]


@pytest.mark.parametrize("mode", ["eventual", "strong"])
def test_heartbeats_coincide_at_rest_and_move_apart_at_the_owners_of_a_write(world, mode) -> None:
    assert max(distances(world)) < 10
    for number in range(10):
        world.wait(world.put(f"k{number}", "v", "n1", mode=mode))
    world.run(500)
    assert min(distances(world)) > 10
    world.run(config.REST_AFTER_MS + 1_000)
    assert max(distances(world)) < 10


@pytest.mark.parametrize("step_ms", [0, -130, 130, -60_000])
def test_heartbeats_keep_their_rate_whatever_the_wall_clock_does(world, step_ms) -> None:
    world.timeline.after(7_000, world.wall_skew, "n2", step_ms)
    for times in heartbeats(world, 3_000):
        assert 11 <= len(times) <= 14
        assert max(b - a for a, b in pairwise(times)) <= config.BEAT_MS + 2 * config.SLOW_TICK_MS


def test_a_node_that_hangs_is_down_within_two_seconds(world) -> None:
    world.pause("n3")
    others = [world.node(name).node.membership for name in world.names if name != "n3"]
    world.run_until(lambda: all(each.state("n3") == "down" for each in others), within_ms=2_000)


def test_a_write_that_an_owner_missed_without_a_hint_is_repaired_once_it_shows(world) -> None:
    first, second, _ = world.owners("k")
    for name in (first, second):
        plant(world, name, b"k", b"v")
    machines = world.nodes.values()
    world.run_until(lambda: any(each.node.differing for each in machines), within_ms=4_000)
    world.run_until(lambda: world.converged, within_ms=100)


def test_the_roots_of_a_rebuilt_table_are_computed_anew(world) -> None:
    """Its tree is a new one, in which nothing has changed lately."""
    world.wait(world.put("k", "v", "n1"))
    world.run(5_000)
    first = world.node(world.owners("k")[0])
    assert not first.node.differing
    first.disk.tree = RememberingTree()
    world.run_until(lambda: bool(first.node.differing), within_ms=2_500)
