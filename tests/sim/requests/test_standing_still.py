"""The real client in the simulated world: nodes that are up, and stand still for a moment in turn."""

from __future__ import annotations

from random import Random

from kvctl.client import requests
from kvctl.client.session import Call, Session
from kvnode.protocol.authors import Author
from kvnode.protocol.codec import (
    CLIENT,
    PROTOCOL_VERSION,
    Decoder,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.messages import Message
from kvnode.protocol.types import Address, NodeId
from kvnode.sim.world.world import World

TIMEOUT_S = 2.0


class Wire:
    """A client's session, and its connections to the nodes of a world."""

    up, boot = True, 0

    def __init__(self, world: World) -> None:
        self._world = world
        self._heard: list[tuple[Address, bytes]] = []
        self._reader = Decoder(Message)
        self._greeting = encode_greeting(
            Greeting(version=PROTOCOL_VERSION, cluster_id=0, role=CLIENT, name="", boot=0)
        )
        self._nodes = {member.address: member.id for member in world.ring.members}
        self._addresses = {node: address for address, node in self._nodes.items()}
        self.session = Session(tuple(self._nodes), 1 << 40, Author(Random(1)))
        world.network.attach(b"wire", self)
        self.session.tick(world.now_ms / 1000)
        self.session.greet()
        while self.session.ring is None:
            self.turn()

    def arrive(self, sender: Address, frame: bytes | bytearray) -> None:
        """A frame waits at the client's socket."""
        self._heard.append((sender, bytes(frame)))

    def turn(self) -> None:
        """Say what is to be said, let a moment pass, and listen."""
        for address, messages in self.session.take().items():
            frames = encode_batches(self._greeting, messages)
            self._world.network.send(b"wire", self._nodes[address], frames, once=True)
        self._world.run(5)
        self.session.tick(self._world.now_ms / 1000)
        heard, self._heard = self._heard, []
        for sender, frame in heard:
            read = self._reader.read(frame)
            assert read is not None and isinstance(sender, str)
            self.session.receive(self._addresses[NodeId(sender)], read.messages)

    def wait(self, call: Call, until_s: float = float("inf")) -> None:
        """Turn until a request has ended, or until a moment."""
        while call.outcome is None and self._world.now_ms / 1000 < until_s:
            self.turn()


def test_a_read_after_a_restart_needs_no_owner_that_is_awake_all_the_time() -> None:
    """Two of three owners run at each moment that counts. The first one stands still for so long
    that the client goes on to the next; those stand still then, and the first one answers.
    """
    world = World(1)
    world.wait(world.put("k", "v", via="n1"))
    world.settle()
    world.crash(*world.names)
    world.restart(*world.names)
    wire = Wire(world)
    world.run(1_000)
    first, second, third = world.owners("k")
    begun = world.now_ms / 1000
    call = Call(requests.get(wire.session, round(TIMEOUT_S * 1000), "k"), begun + TIMEOUT_S)

    world.pause(first)
    wire.session.tick(begun)
    wire.session.start(call)
    wire.wait(call, begun + 0.5)
    world.pause(second)
    wire.wait(call, begun + 0.8)
    assert call.outcome is None
    world.resume(first)
    wire.wait(call, begun + 1.0)
    world.pause(third)
    wire.wait(call)

    assert requests.item_of(call).value == b"v"
