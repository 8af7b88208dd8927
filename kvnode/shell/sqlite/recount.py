"""The recount: corrects a store's counters of keys, bytes, tombstones and registers while it serves.

Promises: when it ends, the counters are those of all rows that can be read. Never: reads more than a
page of rows in one step.

Counters follow each write by the difference to the row that it replaces. They are in doubt after a write
over a damaged row, after a rebuild, and in a table of format 4 or older. The recount walks over the
records and then the registers in key order. A write behind its cursor changes its sums too.
"""

from __future__ import annotations

from contextlib import suppress

from kvnode.core.values.marks import counted, counted_in
from kvnode.core.values.store import GONE, Aside, Unreadable
from kvnode.core.values.tombstones import TombstoneCount, is_tombstone
from kvnode.core.values.versions import Held
from kvnode.protocol.redis.databases import PAGES_HEADER
from kvnode.shell.sqlite.layers import Layers


class Recount:
    """One pass over one store."""

    def __init__(self, layers: Layers) -> None:
        self._layers = layers
        self._begin()

    def _begin(self) -> None:
        self._doubts = self._layers.count_doubts
        self._cursor = False, b""
        """Whether the registers are being counted, and the last key that was."""
        self._keys = self._collection_pages = self._value_bytes = self._registers = 0
        self._tombstones = TombstoneCount()

    def step(self) -> None:
        """Count the next page. After the last one, `Layers.count_doubts` is 0."""
        layers = self._layers
        if self._doubts != layers.count_doubts:
            self._begin()
        registers, after = self._cursor
        try:
            rows, last = layers.readable_rows(after, registers=registers)
        except Unreadable:
            return
        for key, row in rows.items():
            self._count(key, row, 1)
        if last:
            self._cursor = registers, last
        elif not registers:
            self._cursor = True, b""
            self.step()
        else:
            layers.keys = self._keys
            layers.collection_pages = self._collection_pages
            layers.value_bytes = self._value_bytes
            layers.register_rows = self._registers
            layers.tombstones = self._tombstones
            layers.count_doubts = 0
            self._begin()

    def before_write(self, writes: dict[bytes, Held], aside: Aside | None) -> None:
        """Follow a turn's writes. One over a damaged row starts the pass again."""
        for key, held in writes.items():
            if (False, key) <= self._cursor:
                with suppress(Unreadable):
                    self._change(key, self._layers.get(key) or GONE, held)
        if aside is None:
            return
        for key, register in aside.registers.items():
            if (True, key) <= self._cursor:
                with suppress(Unreadable):
                    self._change(key, self._layers.register(key), register)

    def _change(self, key: bytes, old: Held | bytes, new: Held | bytes) -> None:
        self._count(key, old, -1)
        self._count(key, new, 1)

    def _count(self, key: bytes, row: Held | bytes, sign: int) -> None:
        if isinstance(row, bytes):
            size = counted_in(key, row)
            self._registers += sign * bool(row)
        else:
            size = counted(key, row)
        if size:
            self._keys += sign
            self._collection_pages += sign * key.startswith(PAGES_HEADER)
            self._value_bytes += sign * size
        elif is_tombstone(row):
            self._tombstones.add(key, sign)
