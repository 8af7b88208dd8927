"""The open connections of a node, and the ways in which one ends.

Promises: a connection that ends releases all that it has in the other parts, once, and the node learns of it.
Never: reads, or parses.

    the connection is   because                         its replies that are ready
    closed              all is said, or of a bug here   are delivered (`closing.py`)
    dismissed           somebody has ended it           are delivered, after those of commands under way
    cut off             its client reads too slowly     are dropped
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kvnode import config
from kvnode.fronts.ports.clients import (
    IN,
    PortClient,
    client_name,
)
from kvnode.fronts.ports.closing import LingeringClose
from kvnode.fronts.ports.sockets import Sockets
from kvnode.fronts.ports.statistics import PortStatistics
from kvnode.fronts.ports.watching import SocketWatcher
from kvnode.protocol.messages import Message
from kvnode.protocol.types import ClientId, Millis, WallMillis


class OpenConnections:
    """All connections to the ports of one node."""

    def __init__(
        self,
        sockets: Sockets,
        watcher: SocketWatcher,
        closing: LingeringClose,
        statistics: PortStatistics,
        releases: Iterable[Callable[[PortClient], None]],
    ) -> None:
        """`releases` are called for each connection that ends, by the parts that keep something for it."""
        self._sockets = sockets
        self._watcher = watcher
        self._closing = closing
        self._statistics = statistics
        self._releases = tuple(releases)
        self.clients: dict[ClientId, PortClient] = {}
        self.dismissed: dict[PortClient, Millis] = {}
        """Connections that somebody has ended, and when. Their commands may still be under way."""
        self.requests: list[tuple[ClientId, list[Message]]] = []
        """What follows from answers and closes, for the node's next turn."""
        self.bugs: list[Exception] = []
        """Each has cost a client its connection."""
        self.now: Millis = 0
        """The time of the node's last turn, or the end of a stall since."""

    def add(self, client: PortClient) -> None:
        """Begin to read a new connection."""
        self.clients[client.name] = client
        client.port.connections += 1
        client.port.accepted += 1
        self._watcher.select(client, IN)

    def take_requests(self) -> list[tuple[ClientId, list[Message]]]:
        """The `requests`, for this turn."""
        requests, self.requests = self.requests, []
        return requests

    def hold_requests(self) -> None:
        """After a stall: give `requests` back to their connections, whose clients may have left."""
        for name, messages in reversed(self.take_requests()):
            if (client := self.clients.get(name)) is None:
                self.requests.insert(0, (name, messages))
            else:
                client.desk.hold(messages)
                self._watcher.resume(client)

    def stop(self, wall: WallMillis) -> None:
        """The node stops: accept no command, and close each connection after its last reply."""
        self._watcher.stopping = True
        for client in self.clients.values():
            client.backlog.clear()
            client.desk.stop(wall)
            self._watcher.resume(client)

    def dismiss(self, number: int) -> None:
        """End a connection. The commands that have begun are answered, and no other begins."""
        client = self.clients.get(client_name(number))
        if client is not None and client not in self.dismissed:
            self.dismissed[client] = self.now
            client.backlog.clear()
            client.desk.dismiss()
            self._watcher.resume(client)

    def on_turn(self, now: Millis) -> None:
        """Time passes: go on with the connections that were ended."""
        self.now = now
        if self.dismissed:
            self._close_dismissed(now)
        if self._closing.connections:
            self._closing.on_turn(now)

    def _close_dismissed(self, now: Millis) -> None:
        """A flush is not waited for: to end its connection is the operator's way to abort it."""
        for client, since in list(self.dismissed.items()):
            desk = client.desk
            if desk.connection.idle or desk.is_flushing or now - since >= config.CLOSING_MS_MAX:
                self.close(client)

    def drop(self, client: PortClient, bug: Exception) -> list[Message]:
        """End a connection for a bug of ours. It asks the node nothing more."""
        self.bugs.append(bug)
        self.close(client)
        return []

    def cut_off(self, client: PortClient) -> None:
        """Close the connection of a client that reads too slowly, without waiting for it."""
        if not client.closed and any(client.desk.connection.subscribed):
            self._statistics.on_cut_off(client)
        if self._forget(client):
            client.drop_output()
            self._sockets.close(client)

    def close(self, client: PortClient) -> None:
        """End a connection. Its client still gets the replies that are ready."""
        ended_at = self.dismissed.get(client, self.now)
        if self._forget(client):
            self._closing.add(client, self.now, ended_at)

    def close_all(self) -> None:
        """The process ends."""
        for client in list(self.clients.values()):
            self.close(client)
        self._closing.close_all()

    def _forget(self, client: PortClient) -> bool:
        """Release all that a connection has but its socket and its replies. False if that is done."""
        if client.closed:
            return False
        del self.clients[client.name]
        self.dismissed.pop(client, None)
        client.port.connections -= 1
        client.closed = True
        client.ended = True
        self._statistics.collect(client)
        if farewell := client.desk.close():
            self.requests.append((client.name, farewell))
        client.input_bytes = 0
        client.backlog.clear()
        for release in self._releases:
            release(client)
        self._watcher.forget(client)
        return True
