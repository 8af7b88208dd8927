"""The memory engine: everything in dicts, gone with the process. For tests and caches.

Promises: behaves as every engine does, except that nothing outlives the process.
Never: touches a disk.
"""

from __future__ import annotations

import secrets

import msgspec

from kvnode.core.values.contents import Contents
from kvnode.core.values.store import OVERFULL, ROOMY, Aside, Hint, HintKey
from kvnode.core.values.versions import Held
from kvnode.protocol.ring import Ring
from kvnode.shell.store import EngineStats, Identity
from kvnode.shell.synctimer import SyncTimer
from kvnode.shell.wake import Wake

DISK_ID_BITS = 63


class MemoryEngine(Contents):
    """A store in memory: a turn is as durable as it gets once it is applied."""

    name = "memory"
    durability = "none"
    behind = False

    def __init__(self, node: str) -> None:
        super().__init__()
        self.identity = Identity(node, secrets.randbits(DISK_ID_BITS), 1, None)
        self._wake = Wake()
        self.syncs = SyncTimer()
        self._turn = 0
        self._closed = False

    def hints(self) -> dict[HintKey, Hint | None]:
        """No hints: nothing is here from an earlier boot."""
        return {}

    def submit(self, number: int, writes: dict[bytes, Held], aside: Aside | None = None) -> None:
        """Make these writes visible."""
        assert number > self._turn
        self.apply(writes, aside)
        self._turn = number
        self._wake.ring()

    def lost_storage(self) -> str:
        """It has no files to lose."""
        return ""

    def seem_full(self, full: bool) -> None:
        """Begin or end the fault of a nearly full disk."""
        self.fullness = OVERFULL if full else ROOMY

    def gather(self, more: bool) -> None:
        """Nothing waits for a disk here."""

    def durable(self) -> int:
        """The last turn."""
        self._wake.hear()
        return self._turn

    def fileno(self) -> int:
        """A descriptor that is readable after a submit."""
        return self._wake.fileno()

    def save_ring(self, ring: Ring) -> None:
        """Keep this ring."""
        self.identity = msgspec.structs.replace(self.identity, ring=ring)

    def stats(self) -> EngineStats:
        """Figures for status."""
        return EngineStats(
            keys=self.live_keys - self.collection_pages,
            value_bytes=self.live_bytes,
            disk_bytes=0,
            disk_free_bytes=0,
            counters=self.row_counters(),
        )

    def close(self) -> None:
        """Let go. Safe to call twice."""
        if not self._closed:
            self._closed = True
            self._wake.close()
