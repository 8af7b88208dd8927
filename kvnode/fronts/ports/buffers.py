"""The replies that clients have not taken, and the commands that wait behind them.

Promises: a client may write a long pipeline before it reads, within `PIPELINE_BYTES_MAX` for all clients.
Never: touches a socket, or closes a connection.

Of a client that writes and does not read, either the commands or their replies must be kept, and
either may be a thousand times the other. So its commands wait as bytes, and go on while they are more
than its replies: it costs at most twice what the cheaper way would.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.state.memory import MemoryBudget
from kvnode.fronts.ports.clients import (
    PortClient,
)
from kvnode.fronts.ports.closing import LingeringClose
from kvnode.fronts.ports.fanout import SharedChunks


class Buffers:
    """What the buffers of all connections hold, and whose commands must wait for that."""

    def __init__(self, memory: MemoryBudget, closing: LingeringClose) -> None:
        self._memory = memory
        self._closing = closing
        self.chunks = SharedChunks()
        self.buffered = 0
        """The bytes in all connections' own buffers when they were counted, once in a turn, plus what
        subscribers have got since."""
        self.unread: dict[PortClient, None] = {}
        """Clients that have replies to take, or a backlog."""
        self.crowded = False
        """Whether `kept_bytes` had reached `PIPELINE_BYTES_MAX` when they were counted."""

    @property
    def kept_bytes(self) -> int:
        """The replies that clients have not taken, and the commands that wait for that."""
        return self.buffered + self.chunks.size

    def count(self) -> None:
        """Count the buffers anew, and charge them to the node's budget of memory."""
        self.buffered = sum([len(client.out) + len(client.backlog) for client in self.unread])
        self.buffered += self._closing.buffered
        self._memory.at_ports = self.kept_bytes if self.buffered else 0
        self.crowded = self.kept_bytes >= config.PIPELINE_BYTES_MAX

    def pauses(self, client: PortClient) -> bool:
        """Whether a client's commands must wait until it reads."""
        return client.behind and (
            client.withheld or self.crowded or client.unsent > len(client.backlog)
        )

    def parses(self, client: PortClient) -> bool:
        """Whether more of a client's backlog can be parsed. Refused commands are only counted."""
        connection = client.desk.connection
        if not client.backlog or connection.lone:
            return False
        return connection.refused or not (
            connection.full or client.throttled or self.pauses(client)
        )
