"""A clean restart costs the clients of other nodes nothing, and a start is no lasting error."""

import pytest

from kvnode import config
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.network import Weather
from tests.harness.sim.doors import Client, ask, started


def stop(world, name):
    world.node(name).terminate(lambda: None)
    world.run_until(lambda: not world.node(name).up)
    world.run(20)


@pytest.mark.parametrize("down_ms", [50, 12_000])
def test_a_subscriber_gets_every_message_through_a_rolling_restart(down_ms):
    world = started()
    subscriber = Client(world, "n1").subscribe()
    for name in ("n2", "n3", "n2"):
        assert ask(world, name, "PUBLISH c last") == 1
        stop(world, name)
        world.run(down_ms)
        world.restart(name)
        assert ask(world, name, "PUBLISH c first") == 1
        world.run(3_000)
    assert subscriber.wire.open and subscriber.heard == [b"last", b"first"] * 3


def test_a_stop_that_runs_out_of_time_sends_no_subscriber_away():
    world = started()
    subscriber = Client(world, "n1").subscribe()
    world.disk("n3").commit = (tenths(60_000), tenths(60_000))
    Client(world, "n3").send("SET k v")
    world.run(50)
    assert ask(world, "n3", "PUBLISH c last") == 1
    began = world.now_ms
    stop(world, "n3")
    assert world.now_ms - began >= 1000 * config.STOP_S_MAX
    world.disk("n3").commit = world.disk("n1").commit
    world.restart("n3")
    assert ask(world, "n3", "PUBLISH c first") == 1
    world.run(3_000)
    assert subscriber.wire.open and subscriber.heard == [b"last", b"first"]


def test_a_stop_that_runs_out_of_time_in_a_transaction_that_publishes_is_a_gap():
    world = started()
    subscriber = Client(world, "n1").subscribe()
    world.disk("n3").commit = (tenths(60_000), tenths(60_000))
    world.node("n3").node._notifications.publisher.staged["unfinished"] = ()
    Client(world, "n3").send("SET k v")
    world.run(50)
    stop(world, "n3")
    world.disk("n3").commit = world.disk("n1").commit
    world.restart("n3")
    world.run(3_000)
    assert not subscriber.wire.open


def test_a_subscriber_that_comes_while_a_member_is_stopped_neither_waits_nor_is_sent_away():
    world = started()
    stop(world, "n3")
    began = world.now_ms
    subscriber = Client(world, "n1").subscribe()
    assert world.now_ms - began < 50
    world.restart("n3")
    ask(world, "n3", "PUBLISH c first")
    world.run(6_000)
    assert subscriber.wire.open and subscriber.heard == [b"first"]


def test_a_subscription_waits_for_a_member_that_has_just_got_the_earlier_ones():
    world = started()
    Client(world, "n1").subscribe()
    stop(world, "n3")
    world.network.weather["n3", "n1"] = Weather(tenths(200))
    world.restart("n3")
    ask(world, "n3", "PUBLISH c first")
    Client(world, "n1").subscribe("SUBSCRIBE d")
    assert ask(world, "n3", "PUBLISH d heard") == 1


@pytest.mark.parametrize("restarts_again", [False, True])
def test_a_member_that_has_published_unheard_after_its_restart_is_a_gap(restarts_again):
    world = started()
    subscriber = Client(world, "n1").subscribe()
    stop(world, "n3")
    world.network.holds_cut = 0
    world.network.cut(["n1"], ["n3"])
    world.restart("n3")
    assert ask(world, "n3", "PUBLISH c missed") == 0
    if restarts_again:
        stop(world, "n3")
        world.restart("n3")
    world.network.heal()
    world.run(3_000)
    assert not subscriber.wire.open


def test_a_stop_after_a_lost_message_is_a_gap():
    world = started()
    subscriber = Client(world, "n1").subscribe()
    world.network.weather["n3", "n1"] = Weather(loss=100)
    world.network.weather["n1", "n3"] = Weather(loss=100)
    ask(world, "n3", "PUBLISH c missed")
    world.run(10)
    del world.network.weather["n3", "n1"]
    stop(world, "n3")
    world.network.weather.clear()
    world.restart("n3")
    world.run(3_000)
    assert not subscriber.wire.open


def test_a_waiter_reads_nothing_for_a_dead_member_and_is_still_woken():
    world = started()
    replies = Client(world, "n1").send("BLPOP jobs 0")
    world.crash("n3")
    world.run(8_000)
    counters = world.node("n1").local.counters
    reads = counters["strong_one_trip_reads"]
    world.run(10_000)
    assert counters["strong_one_trip_reads"] == reads > 0
    ask(world, "n2", "RPUSH jobs one")
    world.run(100)
    assert replies == [[b"jobs", b"one"]]


def test_a_restarted_node_says_loading_until_it_has_met_a_majority():
    world = started()
    world.crash(*world.names)
    world.restart("n1")
    for line in ("SET k v", "GET k", "BRPOP jobs 5"):
        assert "LOADING" in str(ask(world, "n1", line))
    world.restart("n2")
    for _ in range(80):
        world.run(100)
        reply = ask(world, "n1", "SET k v")
        assert reply == b"OK" or "LOADING" in str(reply)
    assert ask(world, "n1", "SET k v") == b"OK"
    world.crash("n2")
    world.run(3_000)
    assert "CLUSTERDOWN" in str(ask(world, "n1", "SET k v"))


def test_a_node_that_stays_alone_stops_saying_loading(monkeypatch):
    monkeypatch.setattr(config, "STARTING_MS_MAX", 4_000)
    world = started()
    world.crash(*world.names)
    world.restart("n1")
    world.run(5_000)
    assert "CLUSTERDOWN" in str(ask(world, "n1", "SET k v"))
