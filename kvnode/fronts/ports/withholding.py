"""Connections whose replies and commands are kept back until their client has stopped sending.

That serves a barrier (`common/barrier.py`), and the search for a close behind overdue input (`overdue.py`).

Promises: a client that goes on sending is released after `BARRIER_MS_MAX`, unless it is read ahead and
there is room for its input. Never: sends a reply, or closes a connection.
"""

from __future__ import annotations

from collections.abc import Iterator

from kvnode import config
from kvnode.fronts.ports.buffers import Buffers
from kvnode.fronts.ports.clients import (
    PortClient,
)
from kvnode.fronts.ports.sockets import Sockets
from kvnode.fronts.ports.watching import SocketWatcher
from kvnode.protocol.types import Millis


class Withholding:
    """The withheld connections of one node."""

    def __init__(
        self, sockets: Sockets, buffers: Buffers, watcher: SocketWatcher, memory_limit: int
    ) -> None:
        self._sockets = sockets
        self._buffers = buffers
        self._watcher = watcher
        self.until: dict[PortClient, Millis] = {}
        """Connection -> until when it is withheld at most; 0 in the first turn."""
        self._read_ahead_room = min(memory_limit // 4, config.PIPELINE_BYTES_MAX)
        """While the buffers keep more bytes, nothing is read ahead."""

    def withhold(self, client: PortClient) -> None:
        """Keep back a client's replies and commands, and read on until it has stopped sending."""
        client.withheld = True
        self.until.setdefault(client, 0)
        self._watcher.watch(client)

    def on_stall(self) -> None:
        """No socket was read for a while, so the time of each connection begins anew."""
        self.until = dict.fromkeys(self.until, 0)

    def due(self, now: Millis, *, after_stall: bool) -> Iterator[tuple[PortClient, bool]]:
        """The clients to `release`, each with whether it has stopped sending, or only had its time."""
        # After a stall all connections are overdue at once, and those of clients that have left free theirs.
        room = config.PIPELINE_BYTES_MAX if after_stall else self._read_ahead_room
        for client, until in list(self.until.items()):
            if not until:  # its socket may not have been read for a while
                self.until[client] = now + config.BARRIER_MS_MAX
                continue
            has_unread = bool(self._sockets.unread_bytes(client))
            is_quiet = not has_unread and now >= client.heard_at + config.BARRIER_QUIET_MS
            may_read_ahead = client.overdue_bytes and self._buffers.kept_bytes < room
            if may_read_ahead and has_unread:
                continue
            if is_quiet or now >= until or not (client.desk.connection.barrier or may_read_ahead):
                yield client, is_quiet

    def release(self, client: PortClient, now: Millis) -> None:
        """Let a connection go on in the next turn."""
        del self.until[client]
        client.withheld = False
        client.progress_at = now
        connection = client.desk.connection
        if connection.barrier is not None:
            if self._buffers.crowded and client.backlog:
                connection.refuse()  # nobody knows what else it has sent
            client.barred = len(client.backlog)
            self.tend_barrier(client)
        self._watcher.resume(client)

    def tend_barrier(self, client: PortClient) -> None:
        """Withhold the error of a refused read, or lift the barrier once it has done its work."""
        connection = client.desk.connection
        if connection.barrier is not None and connection.barrier.grown:
            connection.barrier.grown = False
            self.withhold(client)
        elif not (client.withheld or client.barred):
            connection.lift_barrier()

    def forget(self, client: PortClient) -> None:
        """A connection is closed."""
        self.until.pop(client, None)
