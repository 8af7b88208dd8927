"""The sockets of a simulated node's ports.

Promises: as in TCP, bytes keep their order, a socket holds only so many of them, and a client's close
arrives behind all that it has sent. Input that a closed socket holds or gets resets the connection, which
loses the replies that the client has not read. Never: decides about a connection: `fronts/ports` does.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import cast

from kvnode.fronts.common.connection import Connection
from kvnode.fronts.ports.clients import IN, OUT, Endpoint, PortClient, ProtocolPort, Socket
from kvnode.protocol.types import Millis
from kvnode.sim.world.costs import TurnCost
from kvnode.sim.world.wires import GuestWire

BUFFER_BYTES = 128 * 1024
"""What a socket holds in each direction."""
Note = Callable[[bytes, bool], None]
"""Is shown bytes, and whether they go to the node."""


class SimSocket:
    """The node's end of a wire."""

    def __init__(self, sockets: SimSockets, wire: GuestWire, note: Note) -> None:
        self._sockets = sockets
        self._note = note
        self.wire = wire
        self.client: PortClient | None = None
        """None until the connection is accepted."""
        self.incoming = bytearray()
        """What the client has sent. All beyond `BUFFER_BYTES` is still with the client's kernel."""
        self.ended = False
        """Whether the client's close follows that."""
        self._is_reset = False

    def arrive(self, data: bytes | None) -> None:
        """Bytes from the client; none for its close. None if it has only made room by reading."""
        if self in self._sockets.open:
            if data is not None:
                self._note(data, True)
                self.incoming += data
                self.ended |= not data
            self._sockets.activate(self)
        elif data:
            self.wire.reset()

    @property
    def events(self) -> int:
        """Those that it has, of those for which it is watched."""
        watched = 0 if self.client is None else self.client.events
        readable = IN if self.incoming or self.ended else 0
        writable = OUT if self.wire.unread_bytes < BUFFER_BYTES or self.wire.left else 0
        return watched & (readable | writable)

    def recv(self, size: int, /) -> bytes:
        if not (self.incoming or self.ended):
            raise BlockingIOError
        data = bytes(self.incoming[:size])
        del self.incoming[:size]
        self._sockets.cost.add(len(data), data.count(b"\n"))
        return data

    def send(self, data: bytes | bytearray, /) -> int:
        if self._is_reset:
            raise ConnectionResetError
        self._is_reset = self.wire.left  # TCP tells that only in reply to these bytes
        if not (self.wire.reads or self.wire.left):
            data = data[: max(0, BUFFER_BYTES - self.wire.unread_bytes)]
        if not data:
            raise BlockingIOError
        self._note(data := bytes(data), False)
        self._sockets.cost.add(len(data), data.count(b"\n"))
        self.wire.reply(data)
        return len(data)


def _socket_of(client: PortClient) -> SimSocket:
    return cast("SimSocket", client.socket)


class SimSockets:
    """The `Sockets` of one boot. `fronts/ports/sockets.py` describes the methods."""

    def __init__(self, cost: TurnCost, wake: Callable[[], None]) -> None:
        """`wake` asks for a turn of the node."""
        self.cost = cost
        self._wake = wake
        self.open: dict[SimSocket, None] = {}
        self._active: dict[SimSocket, None] = {}
        """Those of them that may have events."""
        self._unaccepted: dict[ProtocolPort, deque[SimSocket]] = {}
        self._stopped = False

    def connect(self, port: ProtocolPort, socket: SimSocket) -> None:
        """A client connects."""
        if self._stopped:
            return socket.wire.close()
        self.open[socket] = None
        self._unaccepted.setdefault(port, deque()).append(socket)
        return self._wake()

    def activate(self, socket: SimSocket) -> None:
        """Something has happened at a socket."""
        self._active[socket] = None
        self._wake()

    @property
    def has_events(self) -> bool:
        """Whether `ready` would name anything."""
        return bool(self._unaccepted or (self._active and self.ready()))

    def ready(self) -> list[tuple[ProtocolPort | PortClient, int]]:
        ready: list[tuple[ProtocolPort | PortClient, int]] = [
            (port, IN) for port in self._unaccepted
        ]
        for socket in list(self._active):
            if socket.client is not None and (events := socket.events):
                ready.append((socket.client, events))
            else:
                del self._active[socket]
        return ready

    def accept(
        self, port: ProtocolPort, clients: int, now: Millis
    ) -> tuple[Socket, Endpoint] | None:
        if port not in self._unaccepted:
            raise BlockingIOError
        socket = self._unaccepted[port].popleft()
        if not self._unaccepted[port]:
            del self._unaccepted[port]
        return socket, ("client", clients)

    def secure(self, port: ProtocolPort, socket: Socket, connection: Connection) -> Socket | None:
        return socket

    def listen(self, port: ProtocolPort, *, watched: bool) -> None:
        """There are always descriptors, so only a stop ends the watch."""

    def watch(self, client: PortClient, events: int) -> None:
        socket = _socket_of(client)
        socket.client = client
        self._active[socket] = None

    def has_hung_up(self, client: PortClient) -> bool:
        socket = _socket_of(client)
        return socket.ended and len(socket.incoming) <= BUFFER_BYTES

    def unread_bytes(self, client: PortClient) -> int:
        return min(len(_socket_of(client).incoming), BUFFER_BYTES)

    def describe(self, client: PortClient) -> tuple[Endpoint, Endpoint, int]:
        return client.peer, ("node", 0), 0

    def end_output(self, client: PortClient) -> None:
        socket, connection = _socket_of(client), client.desk.connection
        has_reason = socket.ended or connection.listener is not None or self._stopped
        was_ended = connection.hung_up or client.desk.abandoned  # by `failover.py` or `overdue.py`
        assert has_reason or was_ended or socket.wire.expects_close, (
            f"a node sends a client away after {connection.command!r}"
        )
        socket.wire.close()

    def discard_input(self, client: PortClient) -> int:
        return len(_socket_of(client).recv(BUFFER_BYTES))

    def has_undelivered(self, client: PortClient) -> bool:
        wire = _socket_of(client).wire
        return bool(wire.unread_bytes) and not wire.left

    def close(self, client: PortClient) -> None:
        self.end_output(client)
        self._close(_socket_of(client))

    def _close(self, socket: SimSocket) -> None:
        del self.open[socket]
        self._active.pop(socket, None)
        if socket.incoming:
            socket.wire.reset()
        else:
            socket.wire.close()

    def stop(self) -> None:
        self._stopped = True
        while self._unaccepted:
            for socket in self._unaccepted.popitem()[1]:
                self._close(socket)

    def release(self) -> None:
        """The process ends, and with it every connection."""
        self.stop()
        for socket in list(self.open):
            self._close(socket)
