"""The rows of one cache on one node: their sizes, in the order of their last writes.

Promises: a row counts with its key and its whole register, and a head with its elements.
Never: is stored. After a boot the rows are counted again, in the order of their keys.
"""

from __future__ import annotations

from collections import OrderedDict

from kvnode import config
from kvnode.core.state.room import payload
from kvnode.core.state.spans import TOMBSTONES
from kvnode.core.values.consensus import HEAD_BYTES
from kvnode.core.values.store import HOLE
from kvnode.protocol.redis.pages import HEAD_MARK, has_head
from kvnode.protocol.types import Millis, decode_record


class CacheUsage:
    """The index of one cache."""

    def __init__(self) -> None:
        self.values: OrderedDict[bytes, int] = OrderedDict()
        """Key with a value or a lock -> its bytes. The next to be evicted stands first."""
        self.tombstones: OrderedDict[bytes, tuple[int, Millis]] = OrderedDict()
        """Any other key -> its bytes, and when it was noted. The earliest stands first."""
        self.value_bytes = 0
        self.tombstone_bytes = 0
        self.evictions = 0

    @property
    def used_bytes(self) -> int:
        """What counts toward the budget."""
        return self.value_bytes + self.tombstone_bytes

    def note(self, key: bytes, register: bytes, now: Millis) -> None:
        """A key has this register now, or none if it is empty. It becomes the newest."""
        self.value_bytes -= self.values.pop(key, 0)
        self.tombstone_bytes -= self.tombstones.pop(key, (0, 0))[0]
        if not register:
            return
        size = len(key) + len(register)
        if register[0] in TOMBSTONES or register >= HOLE:
            self.tombstones[key] = size, now
            self.tombstone_bytes += size
            return
        if HEAD_MARK in register and has_head(register[HEAD_BYTES:]):
            size += payload(decode_record(register[HEAD_BYTES:]))
        self.values[key] = size
        self.value_bytes += size

    def note_found(self, key: bytes, register: bytes, now: Millis) -> None:
        """A scan has found a row. A value that was not known becomes the oldest."""
        if key not in self.values:
            self.note(key, register, now)
            if key in self.values:
                self.values.move_to_end(key, last=False)

    def candidates(self, budget: int) -> list[bytes]:
        """The oldest keys, as many as have to go."""
        room = budget * config.CACHE_EVICT_SHARE - self.tombstone_bytes
        excess = self.value_bytes - max(room, budget * config.CACHE_VALUES_SHARE_MIN)
        excess = min(excess, config.EVICTION_CANDIDATE_BYTES)
        keys: list[bytes] = []
        for key, size in self.values.items():
            if excess <= 0 or len(keys) == config.EVICTION_CANDIDATES:
                break
            keys.append(key)
            excess -= size
        return keys
