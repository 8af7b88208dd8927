"""New connections: when they are accepted, and what happens while no descriptor is left.

Promises: a connection that has waited to be accepted for `FRONT_TIMEOUT_MS` is overdue (`overdue.py`).
Never: accepts more than `TURN_ACCEPTS_MAX` at a time, or watches a port at which it cannot accept.
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode import config
from kvnode.fronts.common.connection import Connection
from kvnode.fronts.common.desk import Desk
from kvnode.fronts.ports.clients import (
    Endpoint,
    PortClient,
    ProtocolPort,
    Socket,
    client_name,
)
from kvnode.fronts.ports.closing import LingeringClose
from kvnode.fronts.ports.connections import OpenConnections
from kvnode.fronts.ports.overdue import OverdueInput
from kvnode.fronts.ports.sockets import Sockets
from kvnode.protocol.types import Millis


class PortListeners:
    """The listening side of one node's ports."""

    def __init__(
        self,
        sockets: Sockets,
        connections: OpenConnections,
        closing: LingeringClose,
        overdue: OverdueInput,
        new_desk: Callable[[ProtocolPort, Connection], Desk],
    ) -> None:
        self._sockets = sockets
        self._connections = connections
        self._closing = closing
        self._overdue = overdue
        self._new_desk = new_desk
        self._ports: list[ProtocolPort] = []
        """Those that are open."""
        self.unaccepted: dict[ProtocolPort, Millis] = {}
        """Ports at which connections may wait to be accepted, and since when."""
        self._resting: dict[ProtocolPort, Millis] = {}
        """Those of them that are not watched, and until when."""
        self._number = 0
        """That of the newest connection."""
        self.failed_accepts = 0
        """How often there was no descriptor for a new connection."""

    def add_port(self, port: ProtocolPort) -> None:
        """Accept the connections of a port."""
        self._ports.append(port)
        self._sockets.listen(port, watched=True)

    def stop(self) -> None:
        """Close all ports."""
        for port in self._ports:
            if port not in self._resting:
                self._sockets.listen(port, watched=False)
        self._ports.clear()
        self._resting.clear()
        self.unaccepted.clear()
        self._sockets.stop()

    def on_stall(self, since: Millis) -> None:
        """Nobody has looked at the ports since then."""
        for port in self._ports:
            self.unaccepted.setdefault(port, since)

    def accept_waiting(self, now: Millis) -> None:
        """Go on with the ports at which connections were left waiting."""
        for port in list(self.unaccepted):
            if port in self._resting and self._resting[port] <= now:
                del self._resting[port]
                self._sockets.listen(port, watched=True)
            self.accept(port, now)

    def accept(self, port: ProtocolPort, now: Millis) -> None:
        """Accept or turn away the connections that wait at a port."""
        if port in self._resting:
            return
        for _ in range(config.TURN_ACCEPTS_MAX):
            sockets = len(self._connections.clients) + len(self._closing.connections)
            try:
                accepted = self._sockets.accept(port, sockets, now)
            except BlockingIOError:
                self.unaccepted.pop(port, None)
                return
            except OSError:
                self.failed_accepts += 1
                self.unaccepted.setdefault(port, now)
                # The waiting connection would wake the loop without end.
                self._sockets.listen(port, watched=False)
                self._resting[port] = now + config.ACCEPT_PAUSE_MS
                return
            if accepted is None:
                port.rejected += 1
            else:
                self._add_client(port, *accepted, now)

    def _add_client(self, port: ProtocolPort, plain: Socket, peer: Endpoint, now: Millis) -> None:
        self._number += 1
        connection = port.speaks(self._number)
        connection.port = port.counts
        connection.buffered = True
        desk = self._new_desk(port, connection)
        if (socket := self._sockets.secure(port, plain, connection)) is None:
            return
        client = PortClient(socket, peer, client_name(self._number), desk, port, now)
        self._connections.add(client)
        if (waited_ms := now - self.unaccepted.get(port, now)) >= config.FRONT_TIMEOUT_MS:
            self._overdue.on_stall(client, now, waited_ms)
