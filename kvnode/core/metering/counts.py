"""The exact counts of client requests: by port and by client.

Promises: a request counts once, at the node that its client sent it to, under the name of its command.
Never: counts what a node asks for itself, or keeps a name that no protocol declares.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TypeAlias

from kvnode.protocol.messages import Get, Put, Scan, Transact

DOOR_PREFIX = b"front:"
"""What the names of the clients of protocol ports begin with. Their connections count for them."""
SHARED_CLIENT = DOOR_PREFIX + b"0"
"""The name under which the lone commands of all connections are asked, one list in each turn."""
NATIVE_NAMES: dict[type, str] = {Get: "get", Put: "put", Transact: "transaction", Scan: "scan"}
"""The other native messages observe or administer the cluster."""
UNKNOWN_COMMAND = "unknown"
COUNTER_PREFIX = "requests:"
OTHER_ERROR = "other"
DELETING = frozenset(("del", "unlink", "getdel", "delete", "md"))
"""Commands that count as one delete. A connection adds their further keys."""

CommandCounts: TypeAlias = defaultdict[str, int]


class PortCounts:
    """The commands that one protocol port has received."""

    __slots__ = ("by_name", "total", "work_us")

    def __init__(self) -> None:
        self.total = 0
        self.by_name: CommandCounts = defaultdict(int)
        """Without those that are still with the connections."""
        self.work_us: CommandCounts = defaultdict(int)
        """The work of their requests, by the name of the command."""


class RequestCounts:
    """The requests that one node has received since its start."""

    def __init__(self) -> None:
        self.native: defaultdict[type, int] = defaultdict(int)
        self.doors: dict[str, PortCounts] = {}
        """By protocol. Whoever owns the connections sets this."""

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
        """The total, and `requests:PROTOCOL:COMMAND` for each command that is collected."""
        ports = {protocol: counts.by_name for protocol, counts in self.doors.items()}
        native = {name: self.native.get(kind, 0) for kind, name in NATIVE_NAMES.items()}
        counters = {"requests": self.total}
        for protocol, counts in {"native": native, **ports}.items():
            for name, count in counts.items():
                counters[f"{COUNTER_PREFIX}{protocol}:{name}"] = count
        return counters


class ClientUsage:
    """The figures of `ClientFigures`, while they are counted."""

    __slots__ = (
        "causes",
        "commands",
        "connections",
        "cut_off",
        "deletes",
        "errors",
        "reply_bytes",
        "rows",
        "took_ms",
        "work_us",
    )

    def __init__(self) -> None:
        self.commands: defaultdict[str, int] = defaultdict(int)
        self.errors: defaultdict[str, int] = defaultdict(int)
        self.causes: defaultdict[str, int] = defaultdict(int)
        self.deletes = 0
        self.reply_bytes = 0
        self.rows = 0
        self.took_ms = 0.0
        self.work_us: defaultdict[bytes, int] = defaultdict(int)
        """By the name of the command, in any case."""
        self.connections = 0
        self.cut_off = 0

    def move_to(self, total: ClientUsage) -> None:
        """Add what a connection has counted to the total of its client, and begin anew."""
        for name in DELETING.intersection(self.commands):
            total.deletes += self.commands[name]
        for own, theirs in (self.commands, total.commands), (self.errors, total.errors):
            for name, count in own.items():
                theirs[name] += count
            own.clear()
        total.deletes += self.deletes
        total.reply_bytes += self.reply_bytes
        self.deletes = 0
        self.reply_bytes = 0
