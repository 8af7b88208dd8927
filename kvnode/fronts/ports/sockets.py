"""What the ports need of a network: `shell/doors.py` has TCP and TLS, and `sim/world/door.py` simulates them.

Promises: no call blocks. Never: decides what becomes of a connection.
"""

from __future__ import annotations

from typing import Protocol

from kvnode.fronts.common.connection import Connection
from kvnode.fronts.ports.clients import Endpoint, PortClient, ProtocolPort, Socket
from kvnode.protocol.types import Millis


class Sockets(Protocol):
    """The listeners and the connections of one node."""

    def ready(self) -> list[tuple[ProtocolPort | PortClient, int]]:
        """Those that have events for which they are watched, each with its events."""

    def accept(
        self, port: ProtocolPort, clients: int, now: Millis
    ) -> tuple[Socket, Endpoint] | None:
        """The next connection of a port, and its client's end. None if it was turned away, because
        there is no room for it beside so many clients.

        Raises `BlockingIOError` if nobody waits, and another `OSError` if no descriptor is left.
        """

    def secure(self, port: ProtocolPort, socket: Socket, connection: Connection) -> Socket | None:
        """Give a new connection its login, and return the socket to use. None if the client has gone."""

    def listen(self, port: ProtocolPort, *, watched: bool) -> None:
        """Begin or cease to watch a port for new connections."""

    def watch(self, client: PortClient, events: int) -> None:
        """Watch a connection for these events, in place of `client.events`."""

    def has_hung_up(self, client: PortClient) -> bool:
        """Whether the client's close has arrived, even if that is behind bytes that are not read yet."""

    def unread_bytes(self, client: PortClient) -> int:
        """How many of the client's bytes have arrived, and are not read yet."""

    def describe(self, client: PortClient) -> tuple[Endpoint, Endpoint, int]:
        """The client's end, the node's end, and the descriptor."""

    def end_output(self, client: PortClient) -> None:
        """Send the end of the stream behind all replies. Raises `OSError` if the client has gone."""

    def discard_input(self, client: PortClient) -> int:
        """Drop bytes that have arrived, and return their number; 0 after the client's close. Raises
        as `Socket.recv` does.
        """

    def has_undelivered(self, client: PortClient) -> bool:
        """Whether a reset would lose bytes that were sent to the client."""

    def close(self, client: PortClient) -> None:
        """Close a connection that is not watched. Unread or later input resets it."""

    def stop(self) -> None:
        """Close all ports, none of which is watched."""
