"""More clients than a node can answer in time, each with one request. The excess is refused.

The disks are slow, so that requests queue inside the node. Whether its loop is busy is set by hand.
"""

import itertools
from collections import Counter

from kvnode import config
from kvnode.protocol import causes
from kvnode.sim.judge.redis import ErrorReply
from kvnode.sim.world.clock import tenths
from tests.harness.sim.doors import started

CLIENTS = 150


class Clients:
    """Redis clients of n1 that send one SET after the other."""

    def __init__(self, *, is_busy, count=CLIENTS):
        self.world = world = started(nodes=3)
        self.is_busy, self._keys = is_busy, itertools.count()
        self.outcomes, self.refused = Counter(), {}
        for name in world.names:
            world.disk(name).commit = tenths(450), tenths(450)
        world.after_turn.append(self._seem_busy)
        for place in range(count):
            world.timeline.after(tenths(3 * place), self._send, world.node("n1").door.connect())

    def _seem_busy(self, machine):
        machine.local.budget.load = float(self.is_busy)

    def _send(self, wire):
        key, began = b"k%d" % next(self._keys), self.world.now_ms

        def on_reply(reply):
            is_error = isinstance(reply, ErrorReply)
            self.outcomes[reply.text.split()[0] if is_error else "done"] += 1
            if is_error:
                assert causes.TOO_MANY_CLIENTS.appears_in(reply.text)
                self.refused[key] = self.world.now_ms - began
            self._send(wire)

        wire.send([(b"SET", key, b"v")], on_reply, whole=True)

    def during(self, ms):
        before = self.outcomes.copy()
        self.world.run(ms)
        return self.outcomes - before


def test_a_busy_node_refuses_the_excess_and_leaves_no_trace_of_it():
    clients = Clients(is_busy=True)
    clients.during(3_000)
    crowded = clients.during(3_000)
    assert set(crowded) == {"done", "TRYAGAIN"} and crowded["done"] >= 2 * config.CLIENTS_MIN
    assert crowded["TRYAGAIN"] < 4 * CLIENTS, "clients that never pause take the node's time"
    waits = clients.refused.values()
    assert min(waits) < 50 and max(waits) < config.REFUSAL_HELD_MS + 100
    clients.is_busy = False
    clients.during(2_500)
    assert set(clients.during(2_000)) == {"done"}
    assert not any(clients.world.disk("n1").register(key) for key in clients.refused)


def test_clients_with_many_requests_do_not_keep_the_others_out():
    clients = Clients(is_busy=True)
    clients.during(3_000)
    local = clients.world.node("n1").local
    for number in range(2 * config.CLIENTS_MIN):
        local.activity.timed[b"pipeline %d" % number] |= dict.fromkeys(
            (1, 2), (local.now, None, None)
        )
    assert clients.during(4_000)["done"] >= 3 * config.CLIENTS_MIN


def test_clients_that_wait_for_memory_do_not_keep_the_others_out():
    clients = Clients(is_busy=True, count=config.CLIENTS_MIN - 8)
    local = clients.world.node("n1").local
    local.memory.values.take("the oldest", local.memory.limit)
    for number in range(4 * config.CLIENTS_MIN):
        client = b"large %d" % number
        local.activity.timed[client][1] = local.now, None, None
        local.memory.values.wait(client, local.memory.limit, local.now + 60_000, bool)
    assert set(clients.during(6_000)) == {"done"}


def test_a_node_that_only_waits_for_its_disks_refuses_nobody():
    assert set(Clients(is_busy=False).during(5_000)) == {"done"}
