"""Whom a node asks beside a slow or stopping peer, as no owner of a key, and for the quorum local."""

import pytest

from kvnode import config
from kvnode.protocol import causes
from kvnode.protocol.messages import Error, WantRegister
from kvnode.protocol.types import LOCAL
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.network import Weather
from tests.harness.sim.doors import Client, ask, started


def test_a_node_that_has_recovered_gets_its_share_back():
    world = started(nodes=5)
    via = world.stranger("k")
    world.wait(world.get("k", via))
    (first,) = [name for name, node in world.nodes.items() if node.local.budget.forwarded]
    served = world.node(first).local.budget

    def gets_at_the_first_owner():
        before = served.forwarded
        for _ in range(10):
            world.wait(world.get("k", via))
        world.run(500)
        return served.forwarded - before

    world.network.weather[first, via] = Weather(tenths(100))
    assert gets_at_the_first_owner() == 1
    world.network.weather.clear()
    world.run(config.SLOW_FOR_MS)
    assert gets_at_the_first_owner() == 10


@pytest.mark.parametrize("owner", range(3))
def test_nothing_is_forwarded_to_a_node_that_has_announced_its_stop(owner):
    world = started(nodes=5)
    via = world.stranger("k")
    stopping = world.node(world.owners("k")[owner])
    budget = stopping.local.budget
    stopping.terminate(lambda: None)
    world.run(100)
    assert world.wait(world.get("k", via)).values == []
    world.wait(world.put("k", "v", via))
    assert budget.forwarded == 0
    assert world.node(via).local.counters["forwarded"] == 1


def test_a_node_that_is_no_owner_forwards_once_it_is_told_that_others_wait():
    world = started(nodes=5)
    owner, via = world.owners("k")[0], world.stranger("k")
    counters = world.node(via).local.counters

    def forwarded_after_a_write():
        replies = []
        world.node(via).door.connect_memcached().send([(b"SET", b"k", b"v")], replies.append)
        world.run_until(lambda: bool(replies))
        assert replies == [b"OK"]
        return counters["forwarded"]

    assert forwarded_after_a_write() == 0
    world.node(owner).send([(via, [WantRegister(b"k", 1)])])
    world.run(50)
    assert forwarded_after_a_write() == 1


def test_a_request_that_crosses_the_announcement_of_a_stop_goes_to_the_next_owner():
    world = started(nodes=5)
    first, via = world.owners("k")[0], world.stranger("k")
    world.network.weather[first, via] = Weather(tenths(10))
    world.node(first).terminate(lambda: None)
    assert world.wait(world.put("k", "v", via)).written.acked == 2
    assert world.node(via).local.counters["forwarded"] == 2


def test_a_node_that_is_no_owner_writes_although_the_first_owner_is_paused():
    world = started(nodes=5)
    via = world.stranger("k")
    assert ask(world, via, "INCR k") == 1
    world.pause(world.owners("k")[0])
    assert ask(world, via, "INCR k") == 2


def test_a_node_that_is_no_owner_leaves_a_locked_key_to_an_owner():
    world = started(nodes=5)
    owner, via = world.owners("k")[0], world.stranger("k")
    for node in world.nodes.values():
        node.disk.commit = tenths(10), tenths(10)
    ask(world, owner, "SET k 0")
    Client(world, owner).send("MULTI", "INCR j", "INCR k", "EXEC")
    world.run(15)
    began = world.now_ms
    assert ask(world, via, "INCR k") == 2
    assert world.node(via).local.counters["intents_met"]
    assert world.now_ms - began < config.INTENT_WAIT_MS * 0.8


def test_a_counter_that_all_nodes_write_is_left_to_the_leader_of_its_transactions():
    world = started(nodes=7)
    clients, replies = [Client(world, node) for node in world.names], []
    for _ in range(30):
        replies.extend(client.send("INCR k") for client in clients)
        world.run_until(lambda: all(replies))
    assert sorted(reply for (reply,) in replies) == list(range(1, 211))
    assert world.node(world.stranger("k")).local.counters["commands_queued"] > 10


@pytest.mark.parametrize(("command", "waits"), [("SCAN 0", False), ("FLUSHALL", True)])
def test_a_flush_waits_for_a_slow_member_and_a_scan_does_not(command, waits):
    world = started()
    world.network.weather["n3", "n1"] = Weather(tenths(300))
    began = world.now_ms
    ask(world, "n1", command)
    assert (world.now_ms - began > 300) == waits


# ---- the quorum local --------------------------------------------------------------------------


def test_a_rack_that_is_cut_off_reads_its_own_local_writes():
    world = started(nodes=6, n=6, racks=3)
    world.network.cut(["n1", "n4"], ["n2", "n3", "n5", "n6"])
    assert ask(world, "n1", "KV.MODE eventual W local", "SET k v") == b"OK"
    assert ask(world, "n4", "KV.MODE eventual R local", "GET k") == b"v"


def test_neither_other_racks_nor_fallbacks_count_for_local():
    world = started(nodes=6, n=4, racks=2)
    via, neighbour = [o for o in world.owners("k") if o in ("n1", "n3", "n5")]
    world.pause(neighbour)
    calls = world.put("k", "v", via, w=LOCAL), world.get("k", via, r=LOCAL)
    assert all(world.wait(call).failed for call in calls)


def test_a_local_request_is_not_forwarded_to_another_rack():
    world = started(nodes=6, racks=3)
    rack = ("n1", "n4")
    (owner,) = [node for node in rack if node in world.owners("k")]
    (via,) = [node for node in rack if node != owner]
    assert world.wait(world.put("k", "v", via, w=LOCAL)).written.acked == 1
    world.pause(owner)
    assert world.wait(world.put("k", "w", via, w=LOCAL)).failed


def test_local_is_refused_in_a_rack_without_an_owner_and_in_other_modes():
    world = started(nodes=4, racks=4)
    failed = world.wait(world.put("k", "v", world.stranger("k"), w=LOCAL)).failed
    assert failed.cause == causes.NO_LOCAL_OWNER and not failed.maybe_applied
    for mode in ("quorum", "strong"):
        call = world.get("k", world.owners("k")[0], r=LOCAL, mode=mode)
        assert world.wait(call).failed.error == Error.INVALID


def test_a_redis_client_chooses_r_and_w_for_the_commands_that_follow():
    world = started()
    world.crash("n2", "n3")
    world.run(5_000)
    lines = "KV.MODE eventual R 1 W one", "MSET a 1 b 2", "GET a", "KV.MODE eventual", "GET a"
    replies = Client(world, "n1").send(*lines)
    world.run(500)
    assert replies[:4] == [b"OK", b"OK", b"1", b"OK"] and "CLUSTERDOWN" in str(replies[4])


@pytest.mark.parametrize(
    "words", ["strong R 1", "quorum W local", "eventual R", "eventual R 0", "eventual all"]
)
def test_a_wrong_quorum_leaves_the_mode_as_it_is(words):
    client = Client(started(), "n1")
    assert "ERR " in str(client.ask(f"KV.MODE {words}"))
    assert client.ask("KV.MODE") == b"strong"


def test_strong_reads_pass_a_slow_node_by_after_a_rolling_restart():
    world = started(nodes=3)
    ask(world, "n1", "SET k v")
    for name in world.names:
        world.stop(name)
        world.restart(name)
        world.run(1_500)
    world.network.weather["n3", "n1"] = Weather(tenths(100))
    began = world.now_ms
    assert ask(world, "n1", "GET k") == b"v"
    assert world.now_ms - began < 60
