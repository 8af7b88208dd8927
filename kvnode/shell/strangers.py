"""Strangers: other nodes that answer at the addresses of members, and warnings about connections.

Promises: a stranger is reported for as long as it answers. A warning that keeps coming is logged
once a minute. Never: keeps more than a bounded number of warnings, whoever calls.
"""

from __future__ import annotations

from kvnode import config
from kvnode.protocol import events
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.reports import Stranger
from kvnode.protocol.types import NodeId


class Strangers:
    """What one transport has found. Times are seconds of a steady clock."""

    def __init__(self) -> None:
        self.at: dict[NodeId, tuple[Stranger, float]] = {}
        """Peer -> who answers at its address, and when it did last. Empty in good times."""
        self.warnings: list[Occurrence] = []
        """For the log. The loop takes them out."""
        self._warned: dict[Occurrence, float] = {}

    def found(self, stranger: Stranger, now: float) -> None:
        """Another node has answered in the place of a peer."""
        self.at[stranger.node] = stranger, now
        conflict = events.ADDRESS_CONFLICT(
            address=stranger.address, node=stranger.node, other=stranger.who
        )
        self.warn(conflict, now)

    def warn(self, event: Occurrence, now: float) -> None:
        """Have this logged, unless it was lately."""
        if event not in self._warned and len(self._warned) < config.WARNINGS_MAX:
            self._warned[event] = now
            self.warnings.append(event)

    def expire(self, now: float) -> None:
        """Forget strangers that have stopped answering, and old warnings."""
        if self._warned or self.at:
            self.at = {p: s for p, s in self.at.items() if now - s[1] < config.STRANGER_S}
            self._warned = {t: at for t, at in self._warned.items() if now - at < config.WARNING_S}

    def views(self) -> tuple[Stranger, ...]:
        """The strangers, for reports."""
        return tuple(stranger for _, (stranger, _) in sorted(self.at.items()))
