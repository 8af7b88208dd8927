"""The short timeout of one client fails no request of another."""

import pytest

from kvnode import config
from kvnode.protocol.messages import Failed, Written
from kvnode.protocol.types import ALL
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.network import Weather
from tests.harness.sim.doors import started

MODES = "eventual", "quorum", "strong"


def slow_down(world, names, ms=300):
    for name in names:
        for peer in world.nodes:
            world.network.weather[name, peer] = Weather(delay=tenths(ms))


def failures_beside(world, hasty, patient):
    """The patient requests begin before, at and after the deadline of a hasty one."""
    failures = []
    for number, ms in enumerate(range(100, 300, 20)):
        given_up = hasty()
        world.run(ms)
        calls = patient(number)
        assert type(world.wait(given_up).result) is Failed
        failures += [call.result for call in calls if type(world.wait(call).result) is Failed]
        world.run(1_500)
    return failures


@pytest.mark.parametrize("hasty_mode", MODES)
@pytest.mark.parametrize(("nodes", "dead"), [(3, ["n3"]), (2, [])])
def test_a_slow_owner_that_each_quorum_needs_is_waited_for(nodes, dead, hasty_mode):
    world = started(nodes=nodes, n=nodes)
    world.run(2_000)
    world.crash(*dead)
    world.run(4_000)
    slow_down(world, ["n2"])

    def patient(number):
        puts = [world.put(f"{mode}{number}", "v", "n1", mode=mode) for mode in MODES]
        gets = [world.get("absent", "n1", mode=mode, r=2) for mode in MODES]
        return [*puts, *gets, world.delete(f"gone{number}", "n1"), world.scan("n1", r=2)]

    def hasty():
        return world.put("hasty", "v", "n1", mode=hasty_mode, timeout_ms=150)

    assert failures_beside(world, hasty, patient) == []


def test_a_put_that_needs_all_owners_waits_for_a_slow_one():
    world = started(nodes=3)
    world.run(2_000)
    slow_down(world, ["n2"])
    failures = failures_beside(
        world,
        lambda: world.put("hasty", "v", "n1", w=ALL, timeout_ms=150),
        lambda number: [world.put(f"k{number}", "v", "n1", w=ALL)],
    )
    assert failures == []


@pytest.mark.parametrize("value", ["v", None])
def test_above_32_members_short_writes_pass_hanging_owners_after_one_timeout(monkeypatch, value):
    monkeypatch.setattr("kvnode.config.DIRECT_BEATS_MAX", 4)
    world = started(nodes=5)
    world.run(2_000)
    first, *hanging = world.owners("k")
    for name in hanging:
        world.disk(name).stall(60_000)
    assert type(world.wait(world.put("k", "v", first, timeout_ms=400)).result) is Failed
    world.run(config.BEAT_MS)
    for _ in range(12):
        assert type(world.wait(world.put("k", value, first, timeout_ms=400)).result) is Written
        world.run(100)
    for name in hanging:
        world.disk(name).mend()
    world.run(60_000 + config.SICK_FOR_MS)
    assert not world.node(first).local.peers.sick
