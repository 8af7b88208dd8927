"""The short path for the command of a client that waits for each reply.

Such a *lone* command goes past its connection's pipeline. Those of all connections enter the node as one
list in each turn, under the name `SHARED`, and their replies come back as one list.

Promises: a command that the node does not answer with its reply goes on by the usual path. No command is
lone for `SHARED_REST_MS` after that. Never: parses.
"""

from __future__ import annotations

from typing import Any

from kvnode import config
from kvnode.fronts.ports.clients import (
    IN,
    PortClient,
)
from kvnode.fronts.ports.connections import OpenConnections
from kvnode.fronts.ports.overdue import OverdueInput
from kvnode.fronts.ports.sending import ReplySender
from kvnode.fronts.ports.watching import SocketWatcher
from kvnode.protocol.messages import Message
from kvnode.protocol.types import Millis, WallMillis


class LoneCommands:
    """The lone commands of one node that are not answered yet."""

    def __init__(
        self,
        watcher: SocketWatcher,
        connections: OpenConnections,
        overdue: OverdueInput,
        sender: ReplySender,
    ) -> None:
        self._watcher = watcher
        self._connections = connections
        self._overdue = overdue
        self._sender = sender
        self.clients: dict[int, PortClient] = {}
        """Request id -> the connection whose command it is."""
        self.requests: list[Message] = []
        """Those of this turn."""
        self._rid = 0
        self.allowed_from: Millis = 0
        """Before this time no command is lone."""

    def add(self, client: PortClient, wall: WallMillis) -> bool:
        """Add a connection's lone command to the list of this turn. False if it needs the usual path."""
        self._rid = rid = self._rid + 1
        if (request := client.desk.ask_alone(rid, wall)) is None:
            return False
        self.clients[rid] = client
        self.requests.append(request)
        return True

    def take_requests(self) -> list[Message]:
        """The list of this turn."""
        requests, self.requests = self.requests, []
        return requests

    def hear(self, messages: list[Any], now: Millis, wall: WallMillis) -> None:
        """Pack all replies to lone commands, and then send them."""
        replies = []
        long_ago = now - config.FRONT_TIMEOUT_MS
        for message in messages:
            client = self.clients.pop(message.rid, None)
            if client is None or client.closed:
                continue
            try:
                reply = client.desk.hear_alone(message, wall)
            except Exception as bug:  # noqa: BLE001 -- only this connection's state is in doubt
                self._connections.drop(client, bug)
                continue
            if reply is None:
                self.allowed_from = now + config.SHARED_REST_MS
            else:
                replies.append((client, reply))
            if reply is None or client.ended or self._watcher.stopping:
                self._watcher.resume(client)
            if client.progress_at <= long_ago:
                self._overdue.on_progress(client, now)
        for client, reply in replies:
            try:
                sent = client.socket.send(reply) if reply and not client.out else 0
            except OSError:
                sent = 0  # `flush` meets the error again, and acts on it
            client.usage.reply_bytes += sent
            client.moved_at = now
            if sent < len(reply) or client.backlog or client.closes or client.events != IN:
                self._sender.send(client, reply[sent:], now)
