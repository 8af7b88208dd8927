"""Finished requests leave no objects behind, not even for the garbage collector.

The collector never frees a cycle through a struct with `gc=False`, and does not list such structs.
But each instance refers to its class, so the references to a class count them.
"""

import gc
import sys
from collections import Counter

import pytest

from kvnode import config
from tests.harness.sim.doors import Client, started

ROUNDS = 8
LARGE = "x" * 4_000
JOB = [
    ("SET plain v", "GET plain", "INCR counter"),
    ("MULTI", "INCR a", "INCR b", "EXEC"),
    ("WATCH a", "MULTI", "INCR a", "INCR b", "EXEC"),
    ("MSET {t}a 1 {t}b 2", "MGET {t}a {t}b"),
    ("""EVAL "redis.call('INCR', 'a') return redis.call('INCR', KEYS[1])" 1 b""",),
    (f"RPUSH list {LARGE}", "LINDEX list 2", "BLPOP list 1"),
    ("XADD stream MAXLEN 5 * f v", "XREADGROUP GROUP g c NOACK STREAMS stream >"),
]


@pytest.fixture(autouse=True)
def without_the_collector():
    gc.disable()
    yield
    gc.enable()


def instances():
    return Counter(
        {
            f"{name}.{each.__name__}": sys.getrefcount(each)
            for name, module in list(sys.modules.items())
            if name.startswith(("kvnode.core", "kvnode.fronts"))
            for each in vars(module).values()
            if isinstance(each, type) and each.__module__ == name
        }
    )


@pytest.mark.parametrize("nodes", [3, 5])
@pytest.mark.parametrize("workers", [1, 3])
def test_the_number_of_objects_does_not_grow_with_the_number_of_requests(nodes, workers):
    world = started(nodes=nodes)
    for machine in world.nodes.values():
        machine.node.rounds.paused = (
            True  # repair keeps an object for each partition that it has compared
        )
    clients = [Client(world, name) for name in world.names[:workers]]
    assert clients[0].ask("XGROUP CREATE stream g 0 MKSTREAM", "RPUSH list" + f" {LARGE}" * 5) == 5

    def send(lines):
        replies = [client.send(*lines) for client in clients]
        world.run_until(lambda: all(len(each) == len(lines) for each in replies))

    def work():
        for lines in JOB * ROUNDS:
            send(lines)
        world.run(config.FRONT_TIMEOUT_MS)
        world.run_until(lambda: not any(n.local.contention.keys for n in world.nodes.values()))
        return instances()

    first = work()
    growth = work() - first

    assert int(clients[0].ask("GET counter")) == 2 * ROUNDS * workers
    assert not {name: count for name, count in growth.items() if count >= ROUNDS}
