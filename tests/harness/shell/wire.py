"""A socket to a real transport, for tests of who reads, and who does not."""

from __future__ import annotations

import zmq

from kvnode import config
from kvnode.protocol.codec import (
    CLIENT,
    PROTOCOL_VERSION,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.messages import Got, Hello, Message
from kvnode.protocol.types import NodeId
from kvnode.shell.transport import Transport
from tests.harness.core.hand import ring_of
from tools.live.procs import free_ports

ANSWER = Got(1, 1, bytes(100_000))
SHARE = config.UNREAD_BYTES_MAX // 2
"""What one client may leave unread while no other leaves anything."""


class Wire:
    """A node's transport, and clients that read only when they are told to."""

    def __init__(self) -> None:
        self.address = f"127.0.0.1:{free_ports(1)[0]}"
        self.transport = Transport(NodeId("n1"), 1, self.address)
        self.transport.join_ring(ring_of("n1", n=1))
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self._greeting = encode_greeting(
            Greeting(version=PROTOCOL_VERSION, cluster_id=0, role=CLIENT, name="test", boot=1)
        )

    def client(self) -> tuple[zmq.Socket[bytes], bytes]:
        """A new client, and its name for the node."""
        socket = self._context.socket(zmq.DEALER)
        socket.setsockopt(zmq.RCVHWM, 1)
        socket.connect(f"tcp://{self.address}")
        self.ask(socket)
        ((name, _),) = self.hear()
        assert isinstance(name, bytes)
        return socket, name

    def ask(self, socket: zmq.Socket[bytes], *asks: Message) -> None:
        """The client says something."""
        for frame in encode_batches(self._greeting, list(asks or [Hello(1)])):
            socket.send(bytes(frame))

    def hear(self) -> list[tuple[object, list[Message]]]:
        """What the node hears of it."""
        assert self.transport.router.poll(5_000)
        return list(self.transport.receive())

    def tell(self, name: bytes, size: int) -> int:
        """The node says about so many bytes to a client. In how many messages."""
        count = size // len(ANSWER.record) + 1
        for _ in range(count):
            self.transport.send([(name, [ANSWER])])
        return count

    def close(self) -> None:
        self._context.destroy(0)
        self.transport.close()
