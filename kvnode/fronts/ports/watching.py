"""What each connection waits for: input, room for its replies, or the next turn.

Promises: a connection that can go on without an event of its socket is resumed in the next turn.
Never: reads, sends or closes.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvnode.fronts.ports.buffers import Buffers
from kvnode.fronts.ports.clients import (
    IN,
    OUT,
    PortClient,
)
from kvnode.fronts.ports.sockets import Sockets


class SocketWatcher:
    """Decides for which events the sockets of one node's connections are watched."""

    def __init__(self, sockets: Sockets, buffers: Buffers) -> None:
        self._sockets = sockets
        self._buffers = buffers
        self.resumed: dict[PortClient, None] = {}
        """Connections that can go on in the next turn, although nothing arrives for them."""
        self.unwatched: dict[PortClient, None] = {}
        """Clients that are not read at present."""
        self.stopping = False
        """Whether the node stops. Then every connection is read, and its input is discarded."""

    def resume(self, client: PortClient) -> None:
        """Have a connection served in the next turn."""
        self.resumed[client] = None

    def take_resumed(self) -> Iterable[PortClient]:
        """The connections to serve in this turn."""
        resumed, self.resumed = self.resumed, {}
        return resumed

    def watch(self, client: PortClient) -> None:
        """Wait for what this connection can do next."""
        if client.closed:
            return
        connection, buffers = client.desk.connection, self._buffers
        if self.stopping:
            listens = True
        elif connection.refused:
            listens = not (client.backlog and buffers.crowded)
        else:
            has_enough = connection.full or client.backlog or client.throttled
            listens = not (buffers.crowded if client.behind else has_enough)
        events = (IN if listens and not client.ended else 0) | (
            OUT if client.out and not client.withheld else 0
        )
        if client.out or client.backlog:
            buffers.unread[client] = None
        else:
            buffers.unread.pop(client, None)
        unpaused = client.paused and not buffers.pauses(client)
        if (
            unpaused
            or buffers.parses(client)
            or (connection.refused and connection.idle and not client.out)
        ):
            self.resumed[client] = None
        self.select(client, events)

    def select(self, client: PortClient, events: int) -> None:
        """Watch a socket for these events."""
        if events != client.events:
            self._sockets.watch(client, events)
            client.events = events
            if events & IN:
                self.unwatched.pop(client, None)
            else:
                self.unwatched[client] = None

    def forget(self, client: PortClient) -> None:
        """Cease to watch a connection that is closed."""
        self._buffers.unread.pop(client, None)
        self.select(client, 0)
        self.unwatched.pop(client, None)
