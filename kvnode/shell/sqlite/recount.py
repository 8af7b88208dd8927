"""The recount: corrects a store's counters of keys, bytes and registers while it serves.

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
from kvnode.core.values.versions import Held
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
        self._keys = self._value_bytes = self._registers = 0

    def step(self) -> None:
        """Count the next page. After the last one, `Layers.count_doubts` is 0."""
        layers = self._layers
        if self._doubts != layers.count_doubts:
            self._begin()
        registers, after = self._cursor
        try:
            sizes, last = layers.sizes(after, registers=registers)
        except Unreadable:
            return
        self._keys += len(sizes) - sizes.count(0)
        self._value_bytes += sum(sizes)
        if registers:
            self._registers += len(sizes)
        if last:
            self._cursor = registers, last
        elif not registers:
            self._cursor = True, b""
            self.step()
        else:
            layers.keys = self._keys
            layers.value_bytes = self._value_bytes
            layers.register_rows = self._registers
            layers.count_doubts = 0
            self._begin()

    def before_write(self, writes: dict[bytes, Held], aside: Aside | None) -> None:
        """Follow a turn's writes. One over a damaged row starts the pass again."""
        for key, held in writes.items():
            if (False, key) <= self._cursor:
                with suppress(Unreadable):
                    self._change(counted(key, self._layers.get(key) or GONE), counted(key, held))
        if aside is None:
            return
        for key, register in aside.registers.items():
            if (True, key) <= self._cursor:
                with suppress(Unreadable):
                    old = self._layers.register(key)
                    self._change(counted_in(key, old), counted_in(key, register))
                    self._registers += bool(register) - bool(old)

    def _change(self, old: int, new: int) -> None:
        self._keys += bool(new) - bool(old)
        self._value_bytes += new - old
