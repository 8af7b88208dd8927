"""Each element that enters or leaves a list or stream is counted once, at one of the nodes."""

import pytest

from kvnode import config
from kvnode.protocol.queues import AskQueues
from kvnode.protocol.redis.databases import STORED, stored_key
from tests.harness.sim.doors import Client, ask, started


def flows(world, db=STORED):
    """Stored key -> the elements added and removed."""
    found = {}
    for name in world.names:
        for traffic in world.node(name).local.queues.report(AskQueues(1, db), ()).traffic:
            for each in traffic.intervals:
                added, removed = found.get(traffic.key, (0, 0))
                found[traffic.key] = added + each.added, removed + each.removed
    return found


def script(*calls, keys="1 q"):
    source = " ".join(f"redis.call{tuple(call.split())}" for call in calls)
    return f'EVAL "{source}" {keys}'


CASES = {
    "pops": (["RPUSH q a b c", "LPOP q 2", "BRPOP q 1", "LPOP q", "LPUSHX q a"], (3, 3)),
    "middle": (["RPUSH q a a", "LINSERT q AFTER a b", "LINSERT q AFTER z b", "LREM q 0 a"], (3, 2)),
    "deleted": (["RPUSH q a b", "DEL q", "RPUSH q c", "SET q text", "RPUSH q d"], (3, 3)),
    "capped": (["RPUSH q a", "MULTI", "LPUSH q b c", "LTRIM q 0 0", "EXEC"], (3, 2)),
    "passing": (["MULTI", "LPUSH q a", "RPOP q", "EXEC"], (1, 1)),
    "two keys": (["MULTI", "LPUSH q a", "INCR n", "RPOP q", "EXEC"], (1, 1)),
    "rotated": (["RPUSH q a b", "LMOVE q q LEFT RIGHT", "RPOPLPUSH none q"], (3, 1)),
    "swap": ([script("rpush q a b", "lpop q")], (2, 1)),
    "undeclared": ([script("rpush p a", "rpoplpush p q", "lpop q", keys="0")], (1, 1)),
    "large": (["RPUSH q" + f" {'x' * 400}" * 300, "LPOP q 7", "RPUSH q a", "DEL q"], (301, 301)),
    "stream": (["XADD q * f v", *["XADD q MAXLEN 1 * f v"] * 2, script("xadd q * f v")], (4, 2)),
}


@pytest.mark.parametrize("case", CASES)
def test_elements_are_counted_however_they_move(case):
    lines, expected = CASES[case]
    world = started()
    client = Client(world, "n2")
    for line in ["SELECT 3", *lines]:
        client.ask(line)
    assert flows(world, 3)[stored_key(3, b"q")] == expected
    assert not flows(world, 0)


@pytest.mark.parametrize("nodes", [3, 5])
def test_repeated_forwarded_and_batched_writes_count_once(nodes):
    world = started(nodes=nodes)
    jobs = (
        [script("lpush q a", "rpoplpush q active", keys="2 q active")],
        ["LPUSH q a"],
        [script("lpush q a", "rpop q")],
        ["MULTI", "LPUSH q a", "INCR n", "EXEC"],
    )
    clients = [(Client(world, node), job) for node in world.names for job in jobs]
    for _ in range(5):
        sent = [(client.send(*job), job) for client, job in clients]
        world.run_until(lambda sent=sent: all(len(got) == len(job) for got, job in sent))
    assert any(world.node(name).local.counters["transactions_forwarded"] for name in world.names)
    assert flows(world) == {b"q": (20 * nodes, 10 * nodes), b"active": (5 * nodes, 0)}


def test_a_script_whose_write_shares_a_round_counts_once():
    """The writes beside it change nothing, so its value is still the one that it has read."""
    world = started()
    sent = [Client(world, "n1").send(script("rpush q a b"))]
    for _ in range(40):
        sent.append(Client(world, "n1").send("LREM q 0 absent"))
        world.run(0.5)
    world.run_until(lambda: all(sent))
    assert flows(world) == {b"q": (2, 0)}


def test_a_script_that_fails_as_a_whole_adds_nothing_to_its_batch():
    world = started()
    lines = [script("rpush q a"), script("rpush q b", "pfadd h x")] * 3
    sent = [Client(world, "n1").send(line) for line in lines]
    world.run_until(lambda: all(sent))
    assert ask(world, "n1", "LLEN q") == 3
    assert flows(world) == {b"q": (3, 0)}


def test_a_busy_queue_keeps_its_place_among_many(monkeypatch):
    monkeypatch.setattr(config, "QUEUES_TRACKED", 4)
    monkeypatch.setattr(config, "QUEUES_REPLACED", 2)
    world = started()
    for number in range(12):
        ask(world, "n1", "RPUSH busy a", f"RPUSH once:{number} a")
    meter = world.node("n1").local.queues
    assert len(meter.lengths()) == 4 and meter.lengths()[b"busy"] == 12
    assert meter.report(AskQueues(1, 0), ()).partial
