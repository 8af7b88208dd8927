"""One wrong clock neither ends nor prolongs a time to live: the median of the clocks counts."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvnode import config
from kvnode.sim.world.world import World
from tests.harness.sim.dialogue import ask

SKEWS = [30_000, -30_000, 700, -700]


def skewed(ms: int, nodes: int = 3) -> World:
    """A cluster in which the clock of n2 is wrong, but not so much that n2 refuses requests."""
    world = World(1, nodes=nodes)
    world.wall_skew("n2", ms)
    world.run(2_000)
    return world


@pytest.mark.parametrize("nodes", [3, 4])
@pytest.mark.parametrize(("holder", "rival"), [("n1", "n2"), ("n2", "n1")])
@pytest.mark.parametrize("skew", SKEWS)
def test_a_lock_lasts_its_time_whichever_node_grants_or_judges_it(
    skew: int, holder: str, rival: str, nodes: int
) -> None:
    world = skewed(skew, nodes)
    assert ask(world, holder, "SET lock a NX PX 1000") == [b"OK"]
    world.run(800)
    assert ask(world, rival, "GET lock") == [b"a"]
    assert 0 < ask(world, rival, "PTTL lock")[0] <= 200
    assert ask(world, rival, "SET lock b NX") == [None]
    world.run(300)
    assert ask(world, rival, "GET lock") == [None]
    assert ask(world, rival, "SET lock b NX") == [b"OK"]


@pytest.mark.parametrize(("writer", "reader"), [("n1", "n2"), ("n2", "n1")])
@pytest.mark.parametrize("skew", SKEWS)
def test_a_value_of_mode_eventual_lasts_its_time_too(skew: int, writer: str, reader: str) -> None:
    world = skewed(skew)
    world.wait(world.put("k", "v", writer, ttl_ms=1_000))
    world.run(800)
    assert world.wait(world.get("k", reader)).values == [b"v"]
    world.run(300)
    assert world.wait(world.get("k", reader)).values == []


def test_a_clock_that_jumps_ends_no_lock_before_the_next_heartbeat() -> None:
    world = skewed(0)
    ask(world, "n1", "SET lock a NX PX 10000")
    world.wall_skew("n2", 20_000)
    assert ask(world, "n2", "SET lock b NX") == [None]


def test_a_node_that_starts_with_a_wrong_clock_ends_no_lock() -> None:
    world = skewed(0)
    ask(world, "n1", "SET lock a NX PX 10000")
    world.crash("n2")
    world.wall_skew("n2", 20_000)
    world.restart("n2")
    for _ in range(30):
        assert ask(world, "n2", "SET lock b NX") != [b"OK"]
        world.run(10)


def test_late_heartbeats_do_not_shorten_a_time_to_live() -> None:
    """Heartbeats that have waited in a queue show clocks that seem to be behind."""
    world = skewed(0)
    world.partition({"n1"}, {"n2", "n3"})
    local, membership = world.node("n1").local, world.node("n1").node.membership
    world.run(3_000)
    for peer in ("n2", "n3"):
        last = membership._seen[peer].alive
        membership._take(replace(last, heartbeat=last.heartbeat + 1), peer)
    world.run(config.BEAT_MS)
    assert local.cluster_wall == local.wall


def test_an_expiry_is_no_request_of_a_client() -> None:
    world = skewed(0)
    assert ask(world, "n1", "SET lock a PX 100") == [b"OK"]
    world.run(5_000)
    assert not any(world.disk(name).live_keys for name in world.names)
    assert sum(node.local.latency.total for node in world.nodes.values()) == 1
