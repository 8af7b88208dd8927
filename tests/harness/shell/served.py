"""A cluster of one behind a real Redis port, whose turns and commits a test runs by hand."""

from __future__ import annotations

import socket
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack, suppress
from random import Random

from kvnode.core.driver import Driver
from kvnode.fronts.ports.clients import MARK
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.shell.doors import Doors
from tests.harness.core.hand import WALL, Hand, ring_of


class ServedNode(ExitStack):
    """The node with its driver and its doors. It is the driver's disk and wires, too."""

    def __init__(self) -> None:
        super().__init__()
        self.hand = Hand(ring_of("n1", n=1))
        self.doors = Doors(self.hand.node.local, Random(1), lambda connection, ask: None)
        self.callback(self.doors.close)
        self.use_port("redis", RedisConnection)
        self.driver = Driver(self.hand.node, self, self, self._look)
        self.now = 1_000
        self.commits = True
        self.submitted = self.durable = 0
        self.native_replies: list = []

    def use_port(self, protocol: str, speaks: Callable) -> None:
        """Open a port, to which all further clients connect."""
        self.doors.open(protocol, "127.0.0.1", 0, speaks)
        self._door = self.doors.ports[protocol]
        self._listener = self.doors.tcp.listeners[self._door]
        self._listener.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 65_536)

    def _look(self, _: object) -> None:
        self.doors.on_turn(self.now, WALL + self.now)
        self.doors.cut_deaf(self.now)
        assert not self.doors.bugs

    def submit(self, number: int, writes: dict, aside: object) -> None:
        self.hand.store.apply(writes, aside)
        self.submitted = number

    def send(self, sends: Iterable) -> list:
        for to, messages in sends:
            if to.startswith(MARK):
                self.doors.hear(to, messages)
            else:
                self.native_replies += messages
        return []

    def turn(self, *native: object) -> None:
        """One millisecond, and one turn with these requests of a native client."""
        self.now += 1
        if self.commits:
            self.durable = self.submitted
        arrived = list(self.doors.receive(self.now, WALL + self.now))
        arrived += [(b"native", [request]) for request in native]
        self.driver.turn(self.now, WALL + self.now, self.durable, arrived)

    def until(self, condition: Callable[[], object]) -> None:
        """Run turns until the condition holds."""
        deadline = time.monotonic() + 30
        while not condition():
            assert time.monotonic() < deadline
            self.turn()

    def stop(self) -> None:
        """Begin a clean stop."""
        self.driver.stop(MARK)
        self.doors.stop()

    def connect(self) -> socket.socket:
        """A client that the node has let in or turned away. The kernel holds little for it."""
        client, door = self.enter_context(socket.socket()), self._door
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16_384)
        client.connect(self._listener.getsockname())
        client.setblocking(False)
        before = door.accepted + door.rejected
        self.until(lambda: door.accepted + door.rejected > before)
        return client

    def write(self, client: socket.socket, data: bytes) -> None:
        """Send bytes, and run turns until the node has read them."""
        rest, wanted = bytearray(data), self._door.received_bytes + len(data)

        def is_read() -> bool:
            with suppress(BlockingIOError):
                del rest[: client.send(rest)]
            return self._door.received_bytes >= wanted

        self.until(is_read)

    def read(self, client: socket.socket, end: bytes | None = None) -> bytes:
        """What a client receives, up to this ending or to the end of its connection."""
        received = bytearray()

        def is_complete() -> bool:
            with suppress(BlockingIOError):
                received.extend(data := client.recv(1 << 16))
                return not data or (end is not None and received.endswith(end))
            return False

        self.until(is_complete)
        return bytes(received)

    def ask(self, line: bytes) -> bytes:
        """The short reply to a command of a new client."""
        with self.connect() as client:
            self.write(client, line + b"\r\n")
            return self.read(client, b"\r\n").strip()
