"""Faults that fail a request and spare a heartbeat are measured, also without traffic, and steadily."""

import pytest

from kvctl.facts.sickness import sickness_of
from kvnode import config
from kvnode.core.values.store import EXHAUSTED, FULL, OVERFULL
from kvnode.protocol.availability import DEAD, bad_links, has_hanging_disk, has_slow_disk
from kvnode.protocol.liveness import ECHO_PROTOCOL
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.network import (
    CONTROL_CONNECTION,
    DATA_CONNECTION,
    BrokenConnections,
    Weather,
)
from tests.harness.sim.doors import Client, started


def looks(world, name, judge, *, writes=False, count=100):
    """What a node's reports say, every 200 ms."""
    found = set()
    for number in range(count):
        if writes:
            Client(world, "n3").send(f"SET k{number % 7} v")
        world.run(200)
        found.add(judge(world.node(name).node.report()))
    return found


def link_to_n1(report):
    state = bad_links(report).get("n1")
    return state and (state.kind, state.is_usable)


@pytest.mark.parametrize(
    "fault", [{"dead": DATA_CONNECTION}, {"largest": 1_200}, {"largest": 8_972}]
)
def test_an_idle_link_that_no_request_would_cross_is_dead_and_stays_so(fault):
    world = started(nodes=3)
    world.network.broken["n1", "n2"] = BrokenConnections(**fault)
    world.run(5_000)
    assert looks(world, "n2", link_to_n1) == {(DEAD, False)}
    assert {peer.state for peer in world.node("n2").node.report().peers} == {"up"}
    world.network.broken.clear()
    world.run(1_000)
    assert looks(world, "n2", link_to_n1, count=20) == {None}


def test_long_turns_at_one_end_do_not_hide_a_dead_link():
    world = started(nodes=3)
    world.network.broken["n1", "n2"] = BrokenConnections(dead=DATA_CONNECTION)
    found = []
    for _ in range(12):
        world.node("n2").pause()
        world.run(config.BEHIND_MS + 50)
        world.node("n2").resume()
        world.run(600)
        links = sickness_of([world.node(name).node.report() for name in world.names]).links
        found.append([(link.ends, link.is_usable) for link in links])
    assert found[8:] == [[(("n1", "n2"), False)]] * 4


def test_a_link_that_carries_requests_is_sound_without_its_heartbeats():
    world = started(nodes=3)
    world.network.broken["n1", "n2"] = BrokenConnections(dead=CONTROL_CONNECTION)
    assert looks(world, "n2", link_to_n1, count=30) == {None}


@pytest.mark.parametrize("loss", [70, 90])
def test_a_link_that_loses_most_messages_never_counts(loss):
    world = started(nodes=3)
    world.network.weather["n1", "n2"] = Weather(loss=loss)
    world.run(10_000)
    for name, peer in ("n1", "n2"), ("n2", "n1"):
        assert looks(world, name, lambda report, peer=peer: bad_links(report)[peer].is_usable) == {
            False
        }


def test_links_are_measured_while_the_members_change_their_protocol():
    world = started(nodes=3)
    world.network.weather["n1", "n2"] = Weather(delay=tenths(700))
    world.run(3_000)
    for name, protocol in [(name, ECHO_PROTOCOL - step) for step in (1, 0) for name in world.names]:
        world.node(name).local.protocol = protocol
        assert looks(world, "n2", link_to_n1, count=8) == {("slow", True)}
        assert not bad_links(world.node("n3").node.report())


@pytest.mark.parametrize("writes", [False, True], ids=["idle", "busy"])
@pytest.mark.parametrize("commit_ms", [1_200, 2_000, 5_000])
def test_a_steady_disk_has_a_steady_verdict_until_it_is_proved_sound(commit_ms, writes):
    def disk(report):
        return has_slow_disk(report), has_hanging_disk(report)

    world = started(nodes=3)
    sound = world.disk("n1").commit
    world.disk("n1").commit = tenths(commit_ms), tenths(commit_ms)
    looks(world, "n1", disk, writes=writes, count=50)
    hangs = commit_ms * (2 if writes else 1) >= 3_000
    assert looks(world, "n1", disk, writes=writes) == {(True, hangs)}
    world.disk("n1").commit = sound
    world.run(commit_ms + config.DISK_RETEST_MS + 1_000)
    assert looks(world, "n1", disk, count=20) == {(False, False)}


@pytest.mark.parametrize("fullness", [FULL, OVERFULL, EXHAUSTED])
def test_a_nearly_full_disk_is_not_tested(fullness):
    world = started(nodes=3)
    world.run(3_000)
    world.disk("n1").fullness = fullness
    world.disk("n1").fill()
    world.run(20_000)
    assert world.node("n1").up


def test_long_turns_excuse_an_open_commit_only_once():
    world = started(nodes=3)
    world.disk("n1").commit = tenths(60_000), tenths(60_000)
    world.put("k", "v", "n2")
    for _ in range(10):
        world.run(100)
        world.node("n1").pause()
        world.run(config.BEHIND_MS + 50)
        world.node("n1").resume()
    world.run(100)
    assert has_hanging_disk(world.node("n1").node.report())


def test_slow_reads_make_a_disk_slow_and_a_single_stall_does_not():
    world = started(nodes=3)
    world.node("n1").node.membership.health.disk.reads.on_blocked(world.now_ms, 1_900)
    assert looks(world, "n1", has_slow_disk, count=10) == {False}
    world.disk("n1").read = tenths(300)
    looks(world, "n1", has_slow_disk, writes=True, count=40)
    assert looks(world, "n1", has_slow_disk, writes=True) == {True}
    assert "n1" in world.node("n2").local.peers.sick
    world.disk("n1").read = 0
    world.run(config.SLOW_READS_WINDOW_MS + config.SLOW_READS_FOR_MS + 4_000)
    assert looks(world, "n1", has_slow_disk, count=5) == {False}
