"""What the ports have counted, for INFO, reports and the node's history.

A connection counts its commands and replies itself, which is cheap. They are collected when somebody
reads them, and when it closes.

Promises: each command counts once for its port, and once for its client. Never: affects a connection.
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode.core.metering.counts import ClientUsage, PortCounts
from kvnode.fronts.ports.clients import (
    PortClient,
    ProtocolPort,
    label_of,
)
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.types import Millis


class PortStatistics:
    """The counts of one node's ports."""

    def __init__(self, usage_of: Callable[[ClientLabel], ClientUsage]) -> None:
        """`usage_of` says where a client is counted."""
        self._usage_of = usage_of
        self.ports: dict[str, ProtocolPort] = {}
        """By protocol."""
        self.counts: dict[str, PortCounts] = {}
        """Protocol -> the commands that its port has received."""

    def add_port(self, port: ProtocolPort) -> None:
        """Include a port."""
        self.ports[port.protocol] = port
        self.counts[port.protocol] = port.counts

    def collect(self, client: PortClient) -> None:
        """Add what a connection has counted to its port and its client."""
        for name, count in client.usage.commands.items():
            client.port.counts.by_name[name] += count
        client.port.sent_bytes += client.usage.reply_bytes
        client.usage.move_to(self._usage_of(label_of(client)))

    def on_cut_off(self, client: PortClient) -> None:
        """A subscriber is disconnected because it reads too slowly."""
        client.port.cut_off += 1
        self._usage_of(label_of(client)).cut_off += 1

    def update_rates(self, passed: Millis) -> None:
        """So much time has passed since the rates of commands were computed."""
        for port in self.ports.values():
            port.count(passed)

    @property
    def totals(self) -> dict[str, int]:
        """What Redis clients have done since the boot, by the names of INFO."""
        port = self.ports["redis"]
        return {
            "total_connections_received": port.accepted,
            "total_commands_processed": port.commands,
            "total_net_input_bytes": port.received_bytes,
            "total_net_output_bytes": port.sent_bytes,
            "rejected_connections": port.rejected,
            "keyspace_hits": port.lookups.hits,
            "keyspace_misses": port.lookups.misses,
        }

    def counters(self, *, failed_accepts: int) -> dict[str, int]:
        """The counters of a report that follow from the counts of each port."""
        rejected = sum(port.rejected for port in self.ports.values())
        counters = {"connections_refused": rejected + failed_accepts}
        if port := self.ports.get("redis"):
            counters["subscribers_cut_off"] = port.cut_off
            counters["hits_redis"] = port.lookups.hits
            counters["misses_redis"] = port.lookups.misses
        return counters
