"""The count of client requests, for the autoscaler, the background budget and the metrics.

Promises: a request counts once, at the node that its client sent it to, under the name of its command.
Never: counts what a node asks for itself, or keeps a name that no protocol declares.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from typing import TypeAlias

from kvnode.protocol.messages import Get, Put, Scan, Transact

DOOR_PREFIX = b"front:"
"""What the names of the clients of protocol ports begin with. Their connections count for them."""
NATIVE_NAMES: dict[type, str] = {Get: "get", Put: "put", Transact: "transaction", Scan: "scan"}
"""The other native messages observe or administer the cluster."""
UNKNOWN_COMMAND = "unknown"
COUNTER_PREFIX = "requests:"

CommandCounts: TypeAlias = defaultdict[str, int]


class PortCounts:
    """The commands that one protocol port has received."""

    __slots__ = ("by_name", "total")

    def __init__(self) -> None:
        self.total = 0
        self.by_name: CommandCounts = defaultdict(int)
        """Without those that are still with the connections."""


class RequestCounts:
    """The requests that one node has received since its start."""

    def __init__(self) -> None:
        self.native: defaultdict[type, int] = defaultdict(int)
        self.doors: dict[str, PortCounts] = {}
        """By protocol. Whoever owns the connections sets this."""
        self.collect: Callable[[], None] = lambda: None
        """Brings their `by_name` up to date."""

    @property
    def total(self) -> int:
        """The requests of all protocols."""
        total = 0
        for kind in NATIVE_NAMES:
            total += self.native.get(kind, 0)
        for counts in self.doors.values():
            total += counts.total
        return total

    def counters(self) -> dict[str, int]:
        """The total, and `requests:PROTOCOL:COMMAND` for each command that was received."""
        self.collect()
        ports = {protocol: counts.by_name for protocol, counts in self.doors.items()}
        native = {name: self.native.get(kind, 0) for kind, name in NATIVE_NAMES.items()}
        counters = {"requests": self.total}
        for protocol, counts in {"native": native, **ports}.items():
            for name, count in counts.items():
                counters[f"{COUNTER_PREFIX}{protocol}:{name}"] = count
        return counters
