"""Many clients on one key: transactions and scripts wait their turn, and readers get theirs."""

from __future__ import annotations

from collections import Counter
from functools import partial

import pytest

from kvnode import config
from kvnode.protocol import messages as m
from kvnode.protocol.messages import Error, Put
from kvnode.protocol.transactions import KeyStep, Transact
from kvnode.protocol.types import STRONG
from kvnode.sim.judge.redis import ErrorReply
from kvnode.sim.world.world import World
from tests.harness.cases import later
from tests.harness.core.hand import CLIENT, N2, Hand, one
from tests.harness.sim.dialogue import ask, send
from tests.harness.sim.scripts import SimLua


def repeat(world, via, lines, replies):
    """A client that sends these commands again as soon as they are answered."""
    wire, told = world.node(via).door.connect(), []

    def on_reply(reply):
        told.append(reply)
        if len(told) % len(lines) == 0:
            replies.append(reply)
            wire.send(commands, on_reply)

    commands = [tuple(line.encode().split()) for line in lines]
    wire.send(commands, on_reply)


def contend(seed, nodes, clients, readers=0):
    world, commits, reads = World(seed, nodes=nodes), [], []
    world.run(1_000)
    for n in range(clients):
        lines = "MULTI", "INCR hot", f"INCR own:{n}", "INCR warm", "EXEC"
        repeat(world, world.names[n % (nodes - 1 if readers else nodes)], lines, commits)
    for n in range(readers):
        repeat(world, world.names[-1 - n % nodes], ["MGET hot warm"], reads)
    world.run(3_000)
    return commits, reads


@pytest.mark.parametrize(("seed", "nodes"), [(2, 5), *later((1, 3))])
def test_fifty_clients_on_a_hot_key_commit_more_than_one_and_no_reader_is_refused(seed, nodes):
    alone, _ = contend(seed, nodes, 1)
    commits, reads = contend(seed, nodes, 50, readers=nodes)

    assert not [reply for reply in commits + reads if isinstance(reply, ErrorReply)]
    assert len(commits) >= len(alone) and len(reads) >= 2 * nodes
    assert all(hot == warm for hot, _, warm in commits) and all(a == b for a, b in reads)
    assert max(Counter(hot for hot, *_ in commits).values()) == 1


def test_nodes_take_turns_on_a_hot_key_and_seldom_outbid_each_other():
    line = "EVAL return(redis.call('incr',KEYS[1])) 1 hot"
    world, replies = World(1), [[], [], []]
    SimLua(world)
    world.run(1_000)
    for n in range(12):
        repeat(world, world.names[n % 3], [line], replies[n % 3])
    world.run(900)
    counters = sum((world.node(name).local.counters for name in world.names), Counter())
    counts = [count for told in replies for count in told]

    assert len(set(counts)) == len(counts) >= max(counts) - 12
    assert min(map(len, replies)) > 150
    assert counters["strong_outbid"] < counters["strong_writes"] / 4


def test_a_script_that_takes_its_ballot_and_writes_nothing_keeps_nobody_waiting():
    world = World(1)
    world.run(1_000)
    SimLua(world)
    ask(world, "n3", "SET hot 1")
    world.node("n1").node._reception.transactions.queue.raced[b"hot"] = float("inf")
    assert ask(world, "n1", "EVAL return(redis.call('get',KEYS[1])) 1 hot") == [b"1"]
    told = send(world.node("n2").door.connect(), "INCR hot")
    world.run(config.YIELD_MS // 3)

    assert told == [2]


def test_a_read_of_versions_takes_no_lock_however_often_its_keys_change():
    """A hold could not tell them."""
    world, replies = World(1), []
    world.run(1_000)
    for n in range(6):
        repeat(world, world.names[n % 2], ["MULTI", "INCR hot", "INCR warm", "EXEC"], [])
    world.run(200)
    node = world.node("n1").node._reception.transactions
    node._answer = lambda client, rid, result, real=node._answer: (
        replies.append(result) if client == b"reader" else real(client, rid, result)
    )
    steps = tuple(KeyStep(key, b"kv:version") for key in (b"hot", b"warm"))
    node._local.outbox.soon(partial(node.on_transact, b"reader"), Transact(1, steps, 2_000))
    world.run_until(lambda: bool(replies))

    assert isinstance(replies[0], tuple) or replies[0].error == Error.OVERLOADED


def test_a_watch_sees_a_key_that_a_transaction_has_written_and_deleted():
    world = World(1)
    world.run(1_000)
    watcher = world.node("n1").door.connect()
    watched = send(watcher, "WATCH k")
    world.run_until(lambda: bool(watched))
    ask(world, "n2", "MULTI", "RPUSH k 1", "INCR hot", "LPOP k", "EXEC")
    told = send(watcher, "MULTI", "SET a 1", "EXEC")
    world.run_until(lambda: len(told) == 3)

    assert told[-1] is None


def test_a_transaction_that_fails_costs_those_that_ran_with_it_nothing():
    world = World(1)
    world.run(1_000)
    told = [
        send(world.node("n1").door.connect(), "MULTI", "INCR hot", f"INCR k{n}", "EXEC")
        for n in range(4)
    ]
    too_large = send(world.node("n1").door.connect(), f"MSET hot 0 big {'x' * 10_000}")
    world.run_until(lambda: too_large and all(len(replies) == 4 for replies in told))

    assert isinstance(too_large[0], ErrorReply)
    assert {type(replies[-1]) for replies in told} == {list}
    assert sorted(replies[-1][0] for replies in told) == [1, 2, 3, 4]
    assert ask(world, "n2", "MGET hot big") == [[b"4", None]]


def test_a_queued_transaction_has_its_watch_checked_after_those_before_it():
    world = World(1)
    world.run(1_000)
    watcher = world.node("n1").door.connect()
    watched = send(watcher, "WATCH w")
    world.run_until(lambda: bool(watched))
    first = send(world.node("n1").door.connect(), "MSET hot 1 a 1")
    second = send(world.node("n1").door.connect(), "MSET hot 2 w 1")
    world.run(2)
    last = send(watcher, "MULTI", "SET hot 3", "SET b 1", "EXEC")
    world.run_until(lambda: first and second and len(last) == 4)

    assert last[-1] is None and ask(world, "n2", "MGET w b") == [[b"1", None]]


@pytest.mark.parametrize(("under_way", "waits"), [(config.GATHER_ROUNDS, False), (40, True)])
def test_a_write_beside_many_that_are_stuck_waits_for_a_moment_only(under_way, waits):
    hand = Hand()
    hand.wait(1)
    for n in range(under_way):
        hand.hear(CLIENT, Put(n, b"%d" % n, b"v", 0, STRONG, 900))
    at_once = hand.hear(CLIENT, Put(99, b"last", b"v", 0, STRONG, 2_000))
    later = hand.wait(config.GATHER_MS + config.TICK_MS)

    assert one(N2, later if waits else at_once, m.PrepareRegisters).keys[0] == b"last"


def test_a_request_with_almost_no_time_left_does_not_fail_the_next_ones() -> None:
    world = World(seed=1)
    world.run(1_000)
    world.network.delay = (100, 100)

    assert world.wait(world.put("k", "v", via="n1", mode="strong", timeout_ms=3)).failed
    assert not world.node("n1").local.peers.avoided


def test_a_scan_beside_a_paused_node_has_time_to_settle_a_row() -> None:
    world = World(seed=1)
    world.run(1_000)
    world.network.holds_cut = 0
    world.partition(["n1"], ["n2"], one_way=True)
    assert world.wait(world.put("k", "v", via="n1", mode="strong")).written
    world.heal()
    world.pause("n3")
    world.deadline_ms = 500

    assert [row.key for row in world.wait(world.scan("n1")).result.rows] == [b"k"]
