"""Messages by which kvctl reads a snapshot of one node.

Promises: each may be sent twice. Never: passes between members.

    OpenSnapshot ─► SnapshotOpened    ReleaseSnapshot ─► Done    ReadSnapshot ─► SnapshotPage

docs/internals/backups.md says why the snapshots of all nodes are those of one moment.
"""

from __future__ import annotations

from typing import Annotated, TypeAlias

from msgspec import Meta

from kvnode import config
from kvnode.protocol.types import WireKey
from kvnode.protocol.wire import Blob, Count, Rid, Wire

Cursor: TypeAlias = Annotated[bytes, Meta(max_length=config.STORED_KEY_BYTES_MAX)]


class OpenSnapshot(Wire, frozen=True, tag=110):
    """Keep the state of this turn readable, and acknowledge no later write until the fence is lifted."""

    rid: Rid
    snapshot: Count
    fence_ms: Annotated[int, Meta(ge=1, le=config.FENCE_MS_MAX)]
    """After this time the fence lapses, and the snapshot is dropped."""


class SnapshotOpened(Wire, frozen=True, tag=111):
    """The snapshot is open, and its fence is up."""

    rid: Rid
    epoch: Count
    wall_ms: Count
    """The time by which values expire."""
    lost: Annotated[tuple[Count, ...], Meta(max_length=config.SLOTS_MAX)]
    """Partitions in which this node may lack acknowledged writes. Its pages leave them out."""


class ReleaseSnapshot(Wire, frozen=True, tag=112):
    """Lift the fence. `Done` says that it has held until now."""

    rid: Rid
    snapshot: Count
    close: bool = False
    """Drop the snapshot, too."""


class ReadSnapshot(Wire, frozen=True, tag=113):
    """Asks for the next page, or for the last one again."""

    rid: Rid
    snapshot: Count
    after: Cursor


class SnapshotPage(Wire, frozen=True, tag=114):
    """All that the node had of the keys in a range."""

    rid: Rid
    records: dict[WireKey, Blob]
    """Its copies, merged with the hints that it kept."""
    registers: dict[WireKey, Blob]
    end: Cursor
    """The last key of the range; empty if the range has no end."""


SnapshotRequest: TypeAlias = OpenSnapshot | ReleaseSnapshot | ReadSnapshot
SnapshotReply: TypeAlias = SnapshotOpened | SnapshotPage
