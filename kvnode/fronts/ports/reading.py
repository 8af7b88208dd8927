"""Which of the ready sockets are read in a turn.

Promises: sockets that did not fit into a turn come first in the next one, and their wait counts as
overdue time (`overdue.py`). Never: parses, or goes on beyond `TURN_FRAMES_MAX` sockets or `TURN_BYTES_MAX`.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.fronts.ports.accepting import PortListeners
from kvnode.fronts.ports.clients import (
    IN,
    OUT,
    PortClient,
    ProtocolPort,
)
from kvnode.fronts.ports.connections import OpenConnections
from kvnode.fronts.ports.overdue import OverdueInput
from kvnode.fronts.ports.sending import ReplySender
from kvnode.fronts.ports.sockets import Sockets
from kvnode.protocol.types import Millis


class SocketReader:
    """Acts on the events of one node's sockets."""

    def __init__(
        self,
        local: Local,
        sockets: Sockets,
        connections: OpenConnections,
        listeners: PortListeners,
        overdue: OverdueInput,
        sender: ReplySender,
    ) -> None:
        self._local = local
        self._sockets = sockets
        self._connections = connections
        self._listeners = listeners
        self._overdue = overdue
        self._sender = sender
        self._selected: list[tuple[ProtocolPort | PortClient, int]] = []
        """Sockets that are ready, and did not fit into the last turn."""
        self._selected_at: Millis = 0

    def stop(self) -> None:
        """The node stops: forget the ready sockets, among which may be ports that are closed now."""
        self._selected = []

    def read(self, now: Millis) -> list[tuple[PortClient, bytes]]:
        """What the ready sockets hold; no bytes for one that has ended.

        All are read before any is parsed: code that runs between system calls finds the caches cold.
        """
        if not self._selected:
            self._selected_at = now
        ready, arrived = self._selected or self._sockets.ready(), []
        waited_ms = now - self._selected_at
        if waited_ms > config.SOCKETS_QUEUED_MS:
            self._local.activity.sockets_queue_until = now + config.SOCKETS_QUEUED_MS
        self._selected = ready[config.TURN_FRAMES_MAX :]
        room = config.TURN_BYTES_MAX
        for client, events in ready[: config.TURN_FRAMES_MAX]:
            if room < 0:
                self._selected = ready[ready.index((client, events)) :]
                break
            if type(client) is ProtocolPort:
                self._listeners.accept(client, now)
                continue
            if events != IN and client.events & OUT:
                self._sender.flush(client, now)
                if client.moved_at == now:  # it reads, so it has not given up
                    client.progress_at = now
            if events & client.events & IN:
                if waited_ms:
                    self._overdue.on_late_read(client, waited_ms)
                try:
                    arrived.append((client, data := client.socket.recv(config.READ_BYTES)))
                    room -= len(data)
                except BlockingIOError:
                    continue
                except OSError:
                    arrived.append((client, b""))
                except Exception as bug:  # noqa: BLE001 -- only this connection's state is in doubt
                    self._connections.drop(client, bug)
        return arrived
