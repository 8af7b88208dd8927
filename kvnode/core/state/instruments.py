"""The measurements that only a real process can take. The shell overrides this class.

Promises: a simulated node measures nothing. Never: changes what the node does.
"""

from __future__ import annotations

from typing import NamedTuple

from kvnode.core.state.metering import RequestRecord
from kvnode.protocol.activity import ProcessPause, SlowRequest
from kvnode.protocol.history import AskHistory, ProbeReply
from kvnode.protocol.types import Address, Millis, NodeId


class TimeSpent(NamedTuple):
    """What the process did during a request."""

    paused_ms: float = 0
    """Stopped, or waiting for a processor."""
    cpu_ms: float = 0
    sync_ms: float = 0


class Instruments:
    """What the core tells the shell's meters, and asks of them."""

    settings_digest = 0
    """For `ProbeReply.settings`."""

    def on_request(self, record: RequestRecord) -> None:
        """A metered request is answered."""

    def on_items(self, client: Address, rows: int = 0, deletes: int = 0) -> None:
        """A service has scanned or deleted items for a client."""

    def on_conflict(self, key: bytes, *, aborted: bool = False) -> None:
        """A request has met another one on this key. `aborted`: its client has to try again."""

    def on_slow(self, entry: SlowRequest) -> None:
        """The slow log has a new entry."""

    def on_probe_reply(self, peer: NodeId, reply: ProbeReply) -> None:
        """A peer has answered a probe."""

    def read_history(self, client: Address, request: AskHistory) -> bool:
        """Answer in a later turn. False if there is no history."""
        return False

    def disk_was_slow(self, began: Millis, ended: Millis) -> bool:
        """Whether a commit that took this time has waited for the disk, and not for the process."""
        return True

    def time_spent(self, began: Millis, ended: Millis) -> TimeSpent:
        """What the process did in this time."""
        return TimeSpent()

    def pauses(self) -> tuple[ProcessPause, ...]:
        """The last pauses of the process."""
        return ()
