"""What metering needs from outside: the time, who the clients are, and a real process' measurements.

Promises: a simulated node measures nothing. Never: changes what the node does.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import NamedTuple, Protocol

from kvnode.core.metering.counts import ClientUsage
from kvnode.core.metering.record import RequestRecord
from kvnode.protocol.activity import ClientLabel, ProcessPause, SlowRequest
from kvnode.protocol.history import AskHistory
from kvnode.protocol.reports import RecentRefusals
from kvnode.protocol.types import Address, Millis, NodeId, WallMillis


class NodeState(Protocol):
    """What is needed of `Local`."""

    now: Millis
    waiting_since: Millis

    @property
    def cluster_wall(self) -> WallMillis:
        """The wall time on which the members agree."""


class Presence(IntEnum):
    """Whether the client of a request still waits for it, after a stall."""

    WAITING = 0
    UNKNOWN = 1
    """Its close may be hidden behind bytes that are being read."""
    GONE = 2


class ClientDirectory:
    """Who the clients are. Only the shell knows, and it overrides this."""

    def identify(self, client: Address, rid: int) -> tuple[ClientLabel, int]:
        """The sender of a request that is not answered yet, and its port."""
        return ClientLabel(), 0

    def command(self, client: Address, rid: int) -> bytes:
        """The client's own name for a request that is not answered yet; empty if it is not known."""
        return b""

    def has_left(self, client: Address, rid: int) -> bool:
        """Whether the client of a protocol port has closed its side before a request was answered."""
        return False

    def on_stall(self, now: Millis, *, ends_writes: bool) -> None:
        """The node has stood still. ends_writes: for longer than any write may wait."""

    def presence(self, client: Address, rid: int) -> Presence:
        """Whether the client of a protocol port still waits for a request that is not answered yet."""
        return Presence.WAITING

    def collect(self) -> None:
        """Add what the connections have counted to their ports."""

    def connected(self) -> Iterable[ClientLabel]:
        """A label for each open connection."""
        return ()


class TimeSpent(NamedTuple):
    """What the process did during a request."""

    paused_ms: float = 0
    """Stopped, or waiting for a processor."""
    cpu_ms: float = 0
    sync_ms: float = 0


class Instruments:
    """What the core tells the shell's meters, and asks of them."""

    settings_digest = 0
    """For `Alive.settings`."""
    refusals = RecentRefusals()

    def on_request(self, record: RequestRecord) -> None:
        """A metered request is answered."""

    def usage_of(self, client: ClientLabel) -> ClientUsage:
        """Where the commands and replies of a client are counted."""
        return ClientUsage()

    def on_items(self, client: Address, operation: str, rows: int = 0, deletes: int = 0) -> None:
        """A service has scanned or deleted items for a client."""

    def on_conflict(self, key: bytes, *, aborted: bool = False) -> None:
        """A request has met another one on this key. `aborted`: its client has to try again."""

    def on_slow(self, entry: SlowRequest) -> None:
        """The slow log has a new entry."""

    def on_echo(self, peer: NodeId, lost: int, rtt_ms: Millis | None) -> None:
        """An echo has come, after so many that were lost. It has no round trip if a node was behind."""

    def on_heartbeat(self) -> None:
        """This node sends its heartbeats."""

    def read_history(self, client: Address, request: AskHistory) -> bool:
        """Answer in a later turn. False if there is no history."""
        return False

    def disk_was_slow(self, began: Millis, ended: Millis) -> bool:
        """Whether a commit that took this time has waited for the disk, and not for the process."""
        return True

    def time_spent(self, began: Millis, ended: Millis) -> TimeSpent:
        """What the process did in this time."""
        return TimeSpent()

    def worked_ms(self, began: Millis, ended: Millis) -> Millis:
        """For how long the loop has computed in this time, which has just ended."""
        return 0

    def pauses(self) -> tuple[ProcessPause, ...]:
        """The last pauses of the process."""
        return ()
