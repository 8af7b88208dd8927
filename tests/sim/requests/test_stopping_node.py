"""Whom a stopping node tells that it stops."""

from __future__ import annotations

from kvnode.protocol.messages import Failed, Get
from kvnode.protocol.types import DEFAULT, EVENTUAL
from kvnode.sim.world.world import World


def test_it_does_not_answer_a_request_that_a_former_member_forwards() -> None:
    world = World(1)
    machine = world.node("n1")
    machine.terminate(lambda: None)
    world.run(1)

    machine.node.begin(world.now_ms, world.wall_ms, machine.disk.durable)
    for sender in ("n2", "n9"):
        machine.node.receive(sender, [Get(1, b"k", DEFAULT, EVENTUAL, 100, forwarded=True)])
    sends = machine.node.end().sends

    assert Failed in map(type, sends["n2"])
    assert "n9" not in sends
