"""The engine as the loop sees it: what a storage engine promises, whatever it is built on.

Promises: `submit` makes writes visible at once and begins their commit. A turn counts as durable
only when `durable()` says so. After a crash everything durable is there.
Never: serves a damaged record, tries a failed sync again, or blocks the caller on the disk.

    submit(7, writes) ──► visible in get/scan
         │
         └─► commit ──► fileno() readable ──► durable() == 7 ──► the loop sends turn 7's acks

One suite of tests (`tests/shell/test_store_conformance.py`) holds for every engine.
"""

from __future__ import annotations

from typing import Protocol

from msgspec import Struct

from kvnode.core.values.store import Aside, Store
from kvnode.core.values.versions import Held
from kvnode.protocol.ring import Ring
from kvnode.shell.synctimer import SyncTimer

WAY_OUT = (
    "Move the directory away, and keep it. If its peers hold the data, start the node with an empty "
    "one. If it had the only copy, restore a backup, or export what is left with kvctl salvage"
)
"""The advice for a data directory that cannot be opened."""
DURABILITIES = ("fsync", "os", "none")
"""What "acknowledged" means. `fsync`: it is on the disk. `os`: the kernel has it, so it survives
the process but not a power cut. `none`: it is in memory, and the log follows. This is about records
and hints. Facts and registers are promises and votes: a turn with any of them is synced at every
durability."""


class StoreFailed(Exception):
    """The engine can take no more writes: a commit failed, or the files are damaged.

    The message says what failed and what to do next. Reads may still work.
    """


class DiskFull(StoreFailed):
    """A statement found no room and was rolled back. Unlike other failures, it may be tried again."""


class FileDamaged(StoreFailed):
    """A file has a bad page or a bad row. If it is a SQLite table, it can be rebuilt."""


class StoreLocked(StoreFailed):
    """Another process has this data directory open."""


class Identity(Struct, frozen=True):
    """What a data directory says about itself."""

    node: str
    disk_id: int
    """A random number, drawn when the directory was made."""
    boot: int
    """How often the directory was opened, this time included. It is durable before the engine is
    open."""
    ring: Ring | None
    """The ring last saved; None in a new directory."""


class EngineStats(Struct, frozen=True):
    """Figures for status. They are cheap enough to ask for once a second."""

    keys: int
    """Keys with at least one live value."""
    value_bytes: int
    """Bytes of those keys and their values, not compressed."""
    disk_bytes: int
    disk_free_bytes: int
    counters: dict[str, int]
    """Counters since the boot: commits, flushes, cache_hits, ..."""
    disk_headroom_bytes: int = 0


class Engine(Store, Protocol):
    """A store that can be written to."""

    name: str
    durability: str
    syncs: SyncTimer

    @property
    def identity(self) -> Identity:
        """The node, disk, boot and ring of this directory."""
        ...

    @property
    def behind(self) -> bool:
        """Whether the disk is so far behind that the node should stop reading clients."""
        ...

    def submit(self, number: int, writes: dict[bytes, Held], aside: Aside | None = None) -> None:
        """Make these writes visible and begin their commit as turn `number`. Numbers ascend.

        A record that is `GONE` is dropped: later reads, scans and leaves do not show it. Hints,
        facts and registers become durable with the same commit; facts and registers are visible at
        once. Raises `StoreFailed` when an earlier commit is known to have failed, and writes
        nothing then.
        """
        ...

    def lost_storage(self) -> str:
        """Why its directory or a data file is no longer the one that was opened; empty if all are."""
        ...

    def seem_full(self, full: bool) -> None:
        """Begin or end the fault of a nearly full disk."""
        ...

    def gather(self, more: bool) -> None:
        """Say that a turn begins which may write (True), and that it has ended (False).

        What waits for the disk then shares one commit with that turn. Raises `StoreFailed`.
        """
        ...

    def durable(self) -> int:
        """The last turn that is durable, with all turns before it; 0 before the first.

        It also does the engine's housekeeping, in bounded time. Raises `StoreFailed` once a commit
        has failed or its outcome is unknown. The node must then never acknowledge anything again.
        """
        ...

    def fileno(self) -> int:
        """A descriptor that is readable when `durable` may have something new."""
        ...

    def mend_leaf(self, leaf: int) -> bool:
        """Add up a leaf of the tree from its records and registers, and save it. True when it was
        wrong.

        A leaf with a damaged record stays as it is. Raises `Unreadable` when its keys cannot be
        told.
        """
        ...

    def save_ring(self, ring: Ring) -> None:
        """Keep this ring; durable (at the engine's level) when it returns. Raises `StoreFailed`."""
        ...

    def stats(self) -> EngineStats:
        """Figures for status."""
        ...

    def close(self) -> None:
        """Finish what was submitted, and release the directory. Safe to call twice."""
        ...
