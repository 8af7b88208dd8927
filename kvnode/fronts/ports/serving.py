"""The way of one connection's commands: from its bytes to requests, and from answers to replies.

Promises: commands that were received are carried out in order, also if their client has gone, unless they
are overdue (`overdue.py`). Never: keeps state beside that of the connection, or knows what a command means.

    bytes ─► backlog, if they must wait ─► `redis/connection.py` ─► `common/desk.py` ─► requests
    bytes ◄─ `sending.py` ◄─ replies in order ◄──────────────────────────────────────◄ answers
"""

from __future__ import annotations

from contextlib import suppress

from kvnode import config
from kvnode.fronts.ports.buffers import Buffers
from kvnode.fronts.ports.clients import (
    PortClient,
)
from kvnode.fronts.ports.connections import OpenConnections
from kvnode.fronts.ports.inputs import InputMemory
from kvnode.fronts.ports.lone import LoneCommands
from kvnode.fronts.ports.overdue import OverdueInput
from kvnode.fronts.ports.sending import ReplySender
from kvnode.fronts.ports.sockets import Sockets
from kvnode.fronts.ports.subscribers import SubscriberLimits
from kvnode.fronts.ports.watching import SocketWatcher
from kvnode.fronts.ports.withholding import Withholding
from kvnode.protocol.messages import Message
from kvnode.protocol.types import Millis, WallMillis


class CommandFlow:
    """Serves a connection. Each method returns the requests that are then due to the node."""

    def __init__(
        self,
        sockets: Sockets,
        *,
        buffers: Buffers,
        watcher: SocketWatcher,
        withholding: Withholding,
        overdue: OverdueInput,
        inputs: InputMemory,
        connections: OpenConnections,
        sender: ReplySender,
        subscribers: SubscriberLimits,
        lone: LoneCommands,
    ) -> None:
        self._sockets = sockets
        self._buffers = buffers
        self._watcher = watcher
        self._withholding = withholding
        self._overdue = overdue
        self._inputs = inputs
        self._connections = connections
        self._sender = sender
        self._subscribers = subscribers
        self._lone = lone

    def take_in(
        self, client: PortClient, data: bytes, now: Millis, wall: WallMillis
    ) -> list[Message]:
        """Parse what a client has sent. The command of one that waits for each reply goes past its
        pipeline, into the list of this turn; what it sends before the reply waits in its backlog.
        """
        port, connection, client.moved_at = client.port, client.desk.connection, now
        port.received_bytes += len(data)
        client.heard_at = now
        if self._watcher.stopping and data:
            return []  # read all the same, for a client that reads only after it has written
        if client in self._overdue.interrupted:
            self._overdue.on_input(client, len(data))
        busy = client.out or client.backlog or client.withheld or connection.lone
        if client.overdue_bytes or client.desk.abandoned:
            client.overdue_bytes = max(client.overdue_bytes - len(data), 0)
            busy = True
        if data and not (
            busy or now < self._lone.allowed_from or client.input_bytes > config.INPUT_FREE_BYTES
        ):
            connection.receive_alone(data)
            if connection.lone is not None:
                client.progress_at = now
                if self._lone.add(client, wall):
                    return []
                connection.enqueue()
            elif not client.desk.awaits_answer:
                client.progress_at = now
            client.input_bytes += len(data)
            return self._serve(client, now, wall)
        if connection.idle and not client.backlog:
            client.progress_at = now
        if client.backlog or connection.lone or (data and client.behind):
            client.backlog += data
            client.ended = not data
            self._watcher.watch(client)
            if client.ended:
                connection.hang_up()
                self._subscribers.keeps(client)
            return []
        if not data:
            client.ended = True
            self._watcher.watch(client)
        return self._parse(client, data, now, wall)

    def resume(self, client: PortClient, now: Millis, wall: WallMillis) -> list[Message]:
        """Go on with what was held back. A refused connection ends when all is said."""
        data, connection = b"", client.desk.connection
        self._overdue.on_progress(client, now)
        if self._buffers.parses(client):
            size = min(client.barred or config.READ_BYTES, config.READ_BYTES)
            data = bytes(client.backlog[:size])
            del client.backlog[:size]
            client.barred = max(client.barred - size, 0)
        elif (
            connection.refused
            and connection.idle
            and not (client.out or connection.refusals or client.ended)
        ):
            with suppress(BlockingIOError, ConnectionError):
                data = client.socket.recv(config.READ_BYTES)
            client.ended = not data
        messages = self._parse(client, data, now, wall)
        self._watcher.watch(client)
        return messages

    def hear(
        self, client: PortClient, answers: list[Message], now: Millis, wall: WallMillis
    ) -> list[Message]:
        """Take the node's answers to a client."""
        connection = client.desk.connection
        if not connection.idle:
            if connection.listener is not None and self._sockets.has_hung_up(client):
                connection.hang_up()  # a pop may follow, and this socket may be read only late
            self._overdue.on_progress(client, now)
        client.desk.hear(answers, wall)
        return self._serve(client, now, wall)

    def _parse(
        self, client: PortClient, data: bytes, now: Millis, wall: WallMillis
    ) -> list[Message]:
        connection = client.desk.connection
        if data:
            client.input_bytes += len(data)
            connection.receive(data)
        if client.ended and not client.backlog:
            connection.end()
        return self._serve(client, now, wall)

    def _serve(self, client: PortClient, now: Millis, wall: WallMillis) -> list[Message]:
        """Send what is due to the client, and return what is due to the node."""
        if client.overdue_bytes:
            self._overdue.before_step(client)
        client.paused = bool(client.out or client.overdue_bytes) and self._buffers.pauses(client)
        errand = client.desk.take(wall, paused=client.paused)
        client.closes = client.closes or errand.closes
        if client.input_bytes > config.INPUT_COUNTED_BYTES and not self._watcher.stopping:
            self._inputs.update(client, now)
        if client.desk.connection.barrier is not None:
            self._withholding.tend_barrier(client)
        if errand.output:
            if not client.out:
                client.moved_at = now
            self._sender.send(client, errand.output, now)
        elif client.closes and not client.out:
            self._connections.close(client)
        elif client.changes:
            self._watcher.watch(client)
        if client.desk.connection.listener is not None and not self._subscribers.keeps(client):
            return []  # the node is told that it has gone, and must not register it again
        if client.overdue_bytes and client.withheld:
            client.desk.hold(errand.messages)  # the next step of a begun command, such as a pop
            return []
        return errand.messages
