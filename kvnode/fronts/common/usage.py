"""What one client has sent and got since the shell last asked.

Promises: names of commands and kinds of errors come from fixed lists. Never: keeps a text of a client.
"""

from __future__ import annotations

from collections import defaultdict

OTHER_ERROR = "other"
DELETING = frozenset(("del", "unlink", "getdel", "delete", "md"))
"""Commands that count as one delete. A connection adds their further keys."""


class ClientUsage:
    """The figures of `ClientFigures`, while they are counted."""

    __slots__ = ("commands", "deletes", "errors", "reply_bytes", "rows", "took_ms")

    def __init__(self) -> None:
        self.commands: defaultdict[str, int] = defaultdict(int)
        self.errors: defaultdict[str, int] = defaultdict(int)
        self.deletes = 0
        self.reply_bytes = 0
        self.rows = 0
        self.took_ms = 0.0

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
