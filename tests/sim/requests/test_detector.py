"""Who is down, and since when everybody knows: the detector and gossip, in the simulator."""

from __future__ import annotations

import pytest

from kvnode.core.liveness.membership import DOWN, SUSPECT, UP
from kvnode.protocol import causes
from kvnode.protocol.events import PEER_DOWN, PEER_SUSPECTED, type_of
from kvnode.sim.world.world import World
from tests.harness.cases import some
from tools.gossip import incarnations


def views(world: World, of: str) -> dict[str, str]:
    """What each node that is up concludes of a node."""
    return {
        name: node.node.membership.state(world.node(of).name)
        for name, node in world.nodes.items()
        if node.up and name != of
    }


def verdicts(world: World, what: str) -> list[str]:
    """Every change of state that some node concluded, and that ended so."""
    return [
        f"{name}: {event.text}"
        for name, node in world.nodes.items()
        for event in node.local.events.after(0)
        if type_of(event) is {DOWN: PEER_DOWN, SUSPECT: PEER_SUSPECTED}[what]
    ]


@pytest.mark.parametrize("seed", some(range(1, 51), *range(1, 6)))
def test_a_killed_node_is_down_everywhere_within_five_seconds(seed: int) -> None:
    """Each of 50 kills, at a moment of its own, in a cluster of five under no load."""
    world = World(seed, nodes=5)
    world.run(2_000 + 37 * seed)
    world.crash("n3")
    died = world.now_ms
    world.run_until(lambda: set(views(world, "n3").values()) == {DOWN}, within_ms=5_000)
    assert world.now_ms - died <= 5_000
    reporters = world.node("n1").node.membership.views()[1].suspected_by
    assert len(reporters) >= 2


@pytest.mark.slow
def test_nobody_is_convicted_in_half_an_hour_where_one_frame_in_twenty_is_lost() -> None:
    """Lost heartbeats come by way of others, and phi knows how regular they are."""
    world = World(seed=1, nodes=5)
    world.network.loss = 0.05
    world.run(30 * 60_000)
    assert verdicts(world, DOWN) == []


def test_a_node_whose_disk_stands_still_for_a_second_is_not_suspected() -> None:
    """Heartbeats do not wait for the disk."""
    world = World(seed=1, nodes=5)
    world.run(2_000)
    world.disk("n2").stall(1_000)
    world.put("k", "v", via="n2")
    world.run(3_000)
    assert verdicts(world, DOWN) == verdicts(world, SUSPECT) == []


def test_a_broken_link_convicts_nobody() -> None:
    """n2 cannot hear n3, but hears of it: its heartbeats come by way of the others."""
    world = World(seed=1, nodes=5)
    world.run(2_000)
    world.partition({"n3"}, {"n2"}, one_way=True)
    world.run(20_000)
    assert verdicts(world, DOWN) == verdicts(world, SUSPECT) == []


@pytest.mark.parametrize(
    ("nodes", "dead"), [(2, ["n2"]), (3, ["n2", "n3"]), (5, ["n2", "n3", "n4", "n5"])]
)
def test_the_last_one_up_needs_no_second_opinion(nodes: int, dead: list[str]) -> None:
    """Two observers, or all who are not suspects themselves (docs/internals/membership.md "Who is up")."""
    world = World(seed=1, nodes=nodes)
    world.run(2_000)
    world.crash(*dead)
    world.run(5_000)
    for name in dead:
        assert views(world, name) == {"n1": DOWN}


def test_a_node_that_comes_back_is_up_at_its_first_heartbeat() -> None:
    """A later life refutes whatever was thought of an earlier one."""
    world = World(seed=1, nodes=5)
    world.run(2_000)
    world.crash("n3")
    world.run(6_000)
    assert set(views(world, "n3").values()) == {DOWN}
    world.restart("n3")
    world.run(1_500)
    assert set(views(world, "n3").values()) == {UP}
    assert world.node("n3").node.membership.incarnation == 2


def test_a_node_that_flaps_is_kept_down_for_longer_each_time() -> None:
    """Each return within a minute costs it another second of beating."""
    world = World(seed=1, nodes=5)
    world.run(2_000)
    waits = []
    for _ in range(4):
        world.crash("n3")
        world.run_until(lambda: set(views(world, "n3").values()) == {DOWN}, within_ms=6_000)
        world.restart("n3")
        back = world.now_ms
        world.run_until(lambda: set(views(world, "n3").values()) == {UP}, within_ms=20_000)
        waits.append(world.now_ms - back)
    assert waits[0] < 1_000
    assert waits[3] > waits[0] + 1_000


def test_a_node_that_stood_still_convicts_nobody_when_it_goes_on() -> None:
    """It was not listening: the silence was its own."""
    world = World(seed=1, nodes=5)
    world.run(2_000)
    world.pause("n1")
    world.run(30_000)
    world.resume("n1")
    world.run(300)
    assert not world.node("n1").local.peers.suspected
    world.run(5_000)
    assert [v for v in verdicts(world, DOWN) if v.startswith("n1:")] == []


@pytest.mark.parametrize("mode", ["eventual", "strong"])
@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("ms", [400, 700, 950, 1_300])
def test_after_a_stall_of_all_nodes_the_first_to_go_on_waits_for_the_others(ms, nodes, mode):
    """As on one machine that stands still. The heartbeats of its peers are only a moment away."""
    world = World(seed=1, nodes=nodes)
    world.run(2_000)
    first = world.owners("k")[0]
    others = [name for name in world.nodes if name != first]
    world.wait(world.put("k", "v", first, mode=mode))
    for since_beat in range(0, 250, 40):
        world.run(1_000 + since_beat)
        for name in others:
            world.pause(name)
        get, put = world.get("k", first, mode=mode), world.put("k", "w", first, mode=mode)
        world.run(120)
        world.pause(first)
        world.run(ms)
        world.resume(first)
        world.run(50)
        assert not world.node(first).local.peers.silent
        for name in others:
            world.resume(name)
        assert world.wait(get).record and world.wait(put).written


@pytest.mark.slow
def test_a_change_reaches_all_of_two_hundred_nodes_within_ten_rounds() -> None:
    """Gossip alone, each second to five others: a new life of one node is known to all."""
    world = World(seed=1, nodes=200, n=3, q=256)
    world.run(3_000)
    world.crash("n100")
    world.run(500)
    world.restart("n100")
    begun = world.now_ms

    def known() -> bool:
        return all(
            incarnations(node.node.membership)["n100"] == 2
            for name, node in world.nodes.items()
            if name != "n100"
        )

    world.run_until(known, within_ms=10_000)
    assert world.now_ms - begun <= 10_000


def test_a_node_whose_clock_is_an_hour_off_coordinates_nothing_until_it_is_right() -> None:
    """It would date writes that nobody could write over for an hour; the others are not misled."""
    world = World(seed=1)
    world.run(1_000)
    world.wall_skew("n1", 3_600_000)
    world.run(1_000)
    refused = world.wait(world.put("k", "v", via="n1"))
    assert refused.failed.failure in [
        causes.CLOCK_WRONG(seconds=seconds, direction="ahead of") for seconds in (3599, 3600)
    ]
    assert world.wait(world.put("k", "v", via="n2")).written
    world.wall_skew("n1", 0)
    world.run(1_000)
    assert world.wait(world.put("k", "w", via="n1")).written
