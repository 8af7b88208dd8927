"""The open connections of clients to the node's own port.

ZeroMQ does not say when one closes, so the kernel is asked. Promises: a sample asks about a bounded
number of them: first the new ones, then the others in turn. The rest count as open.
Never: counts another member.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvnode import config
from kvnode.protocol.activity import ClientLabel
from kvnode.shell.unread import Line


class NativeConnections:
    """Those of one node."""

    def __init__(self) -> None:
        self._known: set[Line] = set()
        self._open: list[Line] = []

    def clients(self, lines: Iterable[Line]) -> list[ClientLabel]:
        """A label for each open one. Members get their replies over other connections."""
        current = {line for line in lines if line.sent}
        due = [*(current - self._known), *(line for line in self._open if line in current)]
        most = config.SAMPLE_CONNECTION_CHECKS
        self._known = current
        self._open = due[most:] + [line for line in due[:most] if line.is_open]
        return [line.sender[0] for line in self._open]
