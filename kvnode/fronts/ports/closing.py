"""Connections that the node has ended, and whose last replies have not arrived yet.

Promises: a client that reads within `CLOSING_MS_MAX` gets all its replies, and then the end of the stream.
Never: takes a further descriptor, or looks at what such a client still sends.

A socket that is closed while its client still sends is reset, and the kernel then drops the replies that
it has not delivered. So the socket stays open for a while (a lingering close), and input is discarded:

    the connection has              the node
    replies that are not sent       sends them, and then shuts down its sending side
    sent all, and the client's end  closes: nothing more can arrive, so the kernel delivers the rest
    sent all, and an open client    closes once all is delivered and the client is quiet
    an error, or no time left       closes
"""

from __future__ import annotations

from collections import deque
from contextlib import suppress

from msgspec import Struct

from kvnode import config
from kvnode.fronts.ports.clients import PortClient
from kvnode.fronts.ports.sockets import Sockets
from kvnode.protocol.types import Millis


class ClosingConnection(Struct, kw_only=True):
    """One connection that takes no further command."""

    client: PortClient
    deadline: Millis
    check_at: Millis = 0
    heard_at: Millis
    """When its client last sent anything, or it began to close."""
    has_sent_all: bool = False


class LingeringClose:
    """The rule above, for the connections of one node. They are polled, not watched."""

    def __init__(self, sockets: Sockets) -> None:
        self._sockets = sockets
        self.connections: deque[ClosingConnection] = deque()
        """While there are any, the node needs a turn each `SLOW_TICK_MS`. Invariant: in the order of
        `check_at`."""
        self.buffered = 0
        """The bytes in their own buffers of replies."""

    def add(self, client: PortClient, now: Millis, ended_at: Millis) -> None:
        """Close a connection that is not watched. Its time runs from `ended_at`."""
        self.buffered += len(client.out)
        deadline = ended_at + config.CLOSING_MS_MAX
        self._advance(ClosingConnection(client=client, deadline=deadline, heard_at=now), now)

    def on_turn(self, now: Millis) -> None:
        """Go on with the connections that are due."""
        for _ in range(config.TURN_FRAMES_MAX):
            if not self.connections or self.connections[0].check_at > now:
                break
            self._advance(self.connections.popleft(), now)

    def shed(self) -> None:
        """Unread replies take too much memory: give up those that the kernel has not taken."""
        for _ in range(len(self.connections)):
            connection = self.connections.popleft()
            if connection.has_sent_all:
                self.connections.append(connection)
            else:
                self._close(connection.client)

    def close_all(self) -> None:
        """The process ends."""
        while self.connections:
            self._close(self.connections.pop().client)

    def _advance(self, connection: ClosingConnection, now: Millis) -> None:
        try:
            self._send(connection)
            is_over = self._drain(connection, now)
        except OSError:  # the client has gone
            is_over = True
        if is_over or now >= connection.deadline:
            self._close(connection.client)
        else:
            connection.check_at = now + config.SLOW_TICK_MS
            self.connections.append(connection)

    def _send(self, connection: ClosingConnection) -> None:
        client = connection.client
        self.buffered -= len(client.out)
        try:
            while client.out and (sent := client.socket.send(client.out)):
                del client.out[:sent]
                client.port.sent_bytes += sent
                if client.queue is not None and not client.out:
                    client.refill()
        except BlockingIOError:
            return
        finally:
            self.buffered += len(client.out)
        if not (client.out or connection.has_sent_all):
            connection.has_sent_all = True
            self._sockets.end_output(client)

    def _drain(self, connection: ClosingConnection, now: Millis) -> bool:
        """Discard input. Returns whether a close can lose no reply any more."""
        with suppress(BlockingIOError):
            if not self._sockets.discard_input(connection.client):
                return connection.has_sent_all
            connection.heard_at = now
        is_quiet = now - connection.heard_at >= config.CLOSING_QUIET_MS
        if not (connection.has_sent_all and is_quiet):
            return False
        return not self._sockets.has_undelivered(connection.client)

    def _close(self, client: PortClient) -> None:
        self.buffered -= len(client.out)
        client.drop_output()
        self._sockets.close(client)
