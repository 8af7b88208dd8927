"""What the ports do when the node has not looked at its sockets for `FRONT_TIMEOUT_MS`.

Promises: all that waits in the node or in its sockets is then overdue (`overdue.py`), and the core tests
writes for their clients' presence until that is answered. Never: takes a node's first turn for a stall.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.state.abandoned import AbandonedWrites
from kvnode.fronts.ports.accepting import PortListeners
from kvnode.fronts.ports.connections import OpenConnections
from kvnode.fronts.ports.overdue import OverdueInput
from kvnode.fronts.ports.withholding import Withholding
from kvnode.protocol.types import Millis


class PortStalls:
    """Notices the stalls of one node, and tells the parts of its ports."""

    def __init__(
        self,
        abandoned: AbandonedWrites,
        connections: OpenConnections,
        listeners: PortListeners,
        overdue: OverdueInput,
        withholding: Withholding,
    ) -> None:
        self._abandoned = abandoned
        self._connections = connections
        self._listeners = listeners
        self._overdue = overdue
        self._withholding = withholding
        self.listened_at: Millis = -config.FRONT_TIMEOUT_MS
        """When the node last looked at its sockets; negative before its first turn."""
        self.recovers_until: Millis = 0
        """Until when the clients that have left during the last stall are looked for."""

    def check(self, now: Millis) -> None:
        """Act on a stall, if there was one since `listened_at`."""
        if now - self.listened_at < config.FRONT_TIMEOUT_MS:
            return
        since, self.listened_at = self.listened_at, now
        self._connections.now = now
        if since < 0:
            return  # its first turn
        self.recovers_until = now + config.ABANDONED_WRITE_MS
        self._abandoned.applies = True
        self._connections.hold_requests()
        self._withholding.on_stall()
        for client in self._connections.clients.values():
            client.progress_at = now
            self._overdue.on_stall(client, now, now - since)
        self._listeners.on_stall(since)

    def on_stall(self, now: Millis, *, ends_writes: bool) -> None:
        """The node has stood still until now. ends_writes: for longer than any write may wait."""
        self.check(now)
        for client in self._overdue.interrupted:
            client.desk.on_stall(ends_writes=ends_writes)

    def interrupt_waiting(self, now: Millis, waited_ms: Millis) -> None:
        """Apply the rule for a stall to the connections that have waited so long for the node."""
        for client in self._connections.clients.values():
            if now - client.progress_at >= waited_ms and client.desk.awaits_answer:
                self._overdue.interrupt(client, now)
                self._abandoned.applies = True

    def forget_interrupted(self, now: Millis) -> None:
        """End the core's tests for presence once nothing is left from before a stall."""
        if self._abandoned.applies:
            self._overdue.forget_interrupted(now)
            self._abandoned.applies = now < self.recovers_until or bool(self._overdue.interrupted)
