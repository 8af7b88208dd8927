"""The count of a store's tombstones, and an estimate of their space.

Promises: a row counts if it is in the hash tree and has no value. Never: counts a bare promise.
"""

from __future__ import annotations

from msgspec import Struct

from kvnode import config
from kvnode.core.values.consensus import VALUED
from kvnode.core.values.marks import counted_in
from kvnode.core.values.versions import Held


def is_tombstone(row: Held | bytes) -> bool:
    """Whether a record, or an encoded register, counts as a tombstone."""
    if isinstance(row, bytes):
        return row >= VALUED and not counted_in(b"", row)
    return bool(row.blob) and not row.live_bytes


class TombstoneCount(Struct, gc=False):
    """A number of tombstones, and the length of their keys."""

    count: int = 0
    key_bytes: int = 0

    def add(self, key: bytes, change: int) -> None:
        """A key has got a tombstone (1), lost one (-1), or neither (0)."""
        self.count += change
        self.key_bytes += change * len(key)

    def replace(self, key: bytes, old: Held | bytes, new: Held | bytes) -> None:
        """One row of a key takes the place of another."""
        self.add(key, is_tombstone(new) - is_tombstone(old))

    @property
    def size(self) -> int:
        """About the bytes that they take in a table and its indexes, without compression."""
        keys = self.key_bytes * config.TOMBSTONE_KEY_COPIES
        return max(0, self.count * config.TOMBSTONE_BYTES + keys)

    def counters(self) -> dict[str, int]:
        """The counters of a node's report."""
        return {"tombstones": max(0, self.count), "tombstone_bytes": self.size}
