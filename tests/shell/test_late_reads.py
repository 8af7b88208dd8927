"""The process stands still within a turn, between reading its clock and reading its sockets."""

import time
from random import Random

from kvnode.config import Settings
from kvnode.core.node import Node
from kvnode.core.state.local import Local
from kvnode.fronts.protocols import FUNCTIONS, SERVICES
from kvnode.protocol.messages import Get
from kvnode.protocol.types import EVENTUAL, NodeId
from kvnode.shell.faulty import Injector
from kvnode.shell.loop import Loop
from kvnode.shell.memory import MemoryEngine
from kvnode.shell.vitals import ProcessVitals
from tests.harness.core.hand import ring_of
from tests.harness.shell.wire import Wire


def test_what_is_read_after_the_stall_gets_a_turn_with_the_right_time(monkeypatch):
    """With the old time, a peer's heartbeat would set the cluster's clock ahead by the length of the stall."""
    wire, ring, engine, rng = Wire(), ring_of("n1", n=1), MemoryEngine("n1"), Random(1)
    local = Local(NodeId("n1"), 1, ring, engine, rng, Settings(), "none", functions=FUNCTIONS)
    vitals = ProcessVitals(engine, wire.transport.counters)
    node = Node(local, vitals, services=SERVICES, as_member=ring.members[0], founded=True)
    loop = Loop(node, Injector(local, engine, wire.transport, rng), lambda _: None)
    clock, receive, acted_at = [time.monotonic_ns()], wire.transport.receive, []

    def stall_and_receive():
        clock[0] += 3 * 10**9
        return receive()

    node.intercept(Get, lambda *_: acted_at.append(local.now))
    try:
        socket, _ = wire.client()
        wire.ask(socket, Get(rid=1, key=b"k", r=0, mode=EVENTUAL, timeout_ms=1_000))
        assert wire.transport.router.poll(5_000)
        with monkeypatch.context() as patch:
            patch.setattr(time, "monotonic_ns", lambda: clock[0])
            patch.setattr(wire.transport, "receive", stall_and_receive)
            loop.turn()
            loop.turn()
    finally:
        wire.close()
    assert acted_at == [clock[0] / 1e6]
