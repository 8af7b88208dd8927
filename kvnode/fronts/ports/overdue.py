"""Commands that have waited for so long that their client may have given up.

Promises: a write that has waited for `FRONT_TIMEOUT_MS` does not begin if its client has closed. That client
may have written again through another node, and the old write would replace the new one. Never: refuses a
command only because its client has closed. Scripts send their commands and close without waiting.

A connection *makes progress* when the node answers one of its commands, or goes on with its input. So a long
pipeline is not overdue while its commands are answered. After a gap in that progress, or a stall of the node:

    the socket has                   the connection
    the client's close               is abandoned: its next write is refused, and all behind it (`desk.py`)
    few unread bytes, and no close   goes on: the close would have fitted in
    many unread bytes                is read ahead, and begins no command until its client is quiet

After a stall of `Desk.wait_ms_max`, a connection with input is abandoned even without a close.

A connection that has input at the end of a stall is *interrupted*, until that input is answered. Before each
step of its writes the core asks for its `presence`, and so finds a close that comes later, too
(`core/state/abandoned.py`).

A close waits in the client's kernel behind the bytes for which this node's socket has no room. Reading ahead
finds it. That ends early if unread bytes take too much memory, and the close is then looked for before each step.
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode import config
from kvnode.core.metering.instruments import Presence
from kvnode.fronts.ports.clients import PortClient
from kvnode.fronts.ports.sockets import Sockets
from kvnode.protocol.types import Millis


class OverdueInput:
    """The rule above, for the connections of one node."""

    def __init__(self, sockets: Sockets, read_ahead: Callable[[PortClient], None]) -> None:
        self._sockets = sockets
        self._read_ahead = read_ahead
        self.abandoned = 0
        """Connections since the boot."""
        self.interrupted: dict[PortClient, Millis] = {}
        """Connection -> when it ceases to be interrupted, even if it is never idle."""

    def on_stall(self, client: PortClient, now: Millis, stalled_ms: Millis) -> None:
        """Nobody has looked at a connection for so long."""
        if self._has_input(client):
            self.interrupt(client, now)
        self.on_overdue(client, stalled_ms)

    def interrupt(self, client: PortClient, now: Millis) -> None:
        """Let the present input of a connection end with its client's close."""
        self.interrupted[client] = now + config.ABANDONED_WRITE_MS
        client.early_bytes = self._sockets.unread_bytes(client)

    def on_input(self, client: PortClient, size: int) -> None:
        """So many bytes of an interrupted connection are about to be parsed."""
        if client.early_bytes <= 0 and not _has_work(client):
            del self.interrupted[client]
        client.early_bytes -= size

    def forget_interrupted(self, now: Millis) -> None:
        """Forget the connections that have nothing left from before their stall."""
        for client, until in list(self.interrupted.items()):
            is_over = now >= until and not client.desk.has_interrupted_writes
            if is_over or not (client.early_bytes > 0 or _has_work(client)):
                del self.interrupted[client]

    def forget(self, client: PortClient) -> None:
        """A connection is closed."""
        self.interrupted.pop(client, None)

    def presence(self, client: PortClient, rid: int) -> Presence:
        """Whether a client still waits for a request, by a look at its socket."""
        if client not in self.interrupted:
            return Presence.WAITING
        if self.has_left(client):
            self._abandon(client)
        if client.desk.abandoned or rid in client.desk.ended_writes:
            return Presence.GONE
        return Presence.UNKNOWN if client.overdue_bytes and client.withheld else Presence.WAITING

    def on_progress(self, client: PortClient, now: Millis) -> None:
        """Something is about to go on for a connection that had work."""
        if now - client.progress_at >= config.FRONT_TIMEOUT_MS:
            self.on_overdue(client)
        client.progress_at = now
        client.unread_ms = 0

    def on_late_read(self, client: PortClient, waited_ms: Millis) -> None:
        """A socket has waited for its turn to be read. The waits for the pieces of one command add up."""
        if not client.desk.connection.unfinished_bytes:
            client.unread_ms = 0
        client.unread_ms += waited_ms
        if client.unread_ms >= config.FRONT_TIMEOUT_MS:
            client.unread_ms = 0
            self.on_overdue(client)

    def on_overdue(self, client: PortClient, stalled_ms: Millis = 0) -> None:
        """Whatever a client has sent may have waited for too long."""
        if self.has_left(client) or (
            stalled_ms >= client.desk.wait_ms_max and self._has_input(client)
        ):
            self._abandon(client)
        elif self._sockets.unread_bytes(client) >= config.HIDES_CLOSE_BYTES:
            client.overdue_bytes = config.READ_AHEAD_BYTES_MAX
            self._read_ahead(client)

    def before_step(self, client: PortClient) -> None:
        """A connection with `overdue_bytes` is served: look for its close."""
        if self.has_left(client):
            self._abandon(client)
        elif not (client.withheld or self._has_input(client)):
            client.overdue_bytes = 0

    def _has_input(self, client: PortClient) -> bool:
        return _has_work(client) or bool(self._sockets.unread_bytes(client))

    def has_left(self, client: PortClient) -> bool:
        """Whether a client is seen to have closed its side."""
        return client.ended or self._sockets.has_hung_up(client)

    def _abandon(self, client: PortClient) -> None:
        self.abandoned += not client.desk.abandoned
        client.desk.abandoned = True
        client.overdue_bytes = 0


def _has_work(client: PortClient) -> bool:
    """Whether anything that was read from a connection is not answered yet."""
    connection = client.desk.connection
    return not connection.idle or bool(client.backlog or connection.unfinished_bytes)
