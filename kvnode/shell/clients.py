"""Who is connected to this node, over all protocols, for `core/metering/activity.py`.

Promises: a label is short, whatever a client calls itself. Never: lists another member as a client.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kvnode.core.metering.instruments import ClientDirectory, Presence
from kvnode.fronts.ports.clients import label_of
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.types import Millis
from kvnode.shell.doors import Doors
from kvnode.shell.transport import Transport

CLOSED = ClientLabel("closed"), 0


class ConnectedClients(ClientDirectory):
    """The connections of the transport and of the front doors."""

    def __init__(self, transport: Transport, doors: Doors | None) -> None:
        self._lines, self._doors = transport.unread.lines, doors

    def identify(self, client: Any, rid: int) -> tuple[ClientLabel, int]:
        """The sender of a request that is not answered yet, and its port."""
        if client in self._lines:
            return self._lines[client].sender
        guest = self._doors.sender(client, rid) if self._doors is not None else None
        return CLOSED if guest is None else (label_of(guest), guest.peer[1])

    def command(self, client: Any, rid: int) -> bytes:
        """The name of the Redis or memcached command that a request is for."""
        guest = self._doors.sender(client, rid) if self._doors is not None else None
        return b"" if guest is None else guest.desk.command(rid)

    def has_left(self, client: Any, rid: int) -> bool:
        """Whether the client of a protocol port has closed its side before a request was answered."""
        return self._doors is None or self._doors.has_left(client, rid)

    def on_stall(self, now: Millis, *, ends_writes: bool) -> None:
        """The node has stood still."""
        if self._doors is not None:
            self._doors.on_stall(now, ends_writes=ends_writes)

    def presence(self, client: Any, rid: int) -> Presence:
        """Whether the client of a protocol port still waits for a request."""
        return Presence.GONE if self._doors is None else self._doors.presence(client, rid)

    def collect(self) -> None:
        """Add what the connections have counted to their ports."""
        if self._doors is not None:
            self._doors.collect()

    def connected(self) -> Iterator[ClientLabel]:
        """A label for each open connection. Members get their replies over other connections."""
        for line in self._lines.values():
            if line.sent and line.is_open:
                yield line.sender[0]
        if self._doors is not None:
            yield from map(label_of, self._doors.clients.values())
