"""The replay: brings the layers from what the table holds to the end of the log.

Promises: hash tree and counters are exact afterwards, also if a crash has interrupted a flush. Each key
of the log is looked up once for each memtable, however large the table is. Never: writes to the disk.

    log batches:  ... facts saved ... mark ............... target ............... end
                      only their facts    the frozen memtable    the next memtable

An interrupted flush has saved its counters and some or all of its leaves before any row (`steps.py`).
The replay freezes the same memtable again and takes those from the table, so it need not know which
rows are old.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvnode.core.values.hashtree import PAGE_BYTES, SLOT_LEAVES
from kvnode.core.values.store import Aside
from kvnode.shell.disk.format import Damaged, LogRow
from kvnode.shell.sqlite.layers import Layers
from kvnode.shell.sqlite.table import in_chunks


class Replay:
    """The start of one store. All of it raises one of `layers.UNUSABLE`."""

    def __init__(self, layers: Layers) -> None:
        """Begin the tree with the saved leaves."""
        self._layers = layers
        self._table = layers.table
        self.mark = self._table.meta("mark")
        self.target = self._table.meta("target")
        """The last batch of the flush that was interrupted; 0 if none was."""
        self.facts_at_mark = dict(layers.facts)
        self._leaves_unknown = bool(self._table.meta("flushing"))
        """Whether a flush of format 4 or older was interrupted. It saved its leaves last."""
        for slot, page in self._table.pages():
            if page:
                layers.tree.load(slot, page)

    def run(self, batches: Iterable[tuple[int, LogRow]]) -> None:
        """Apply the batches after the saved facts."""
        merged = LogRow({}, Aside({}, {}))
        for number, batch in batches:
            if number > self.mark:
                merged.add(batch)
            elif batch.aside is not None:
                self.facts_at_mark |= batch.aside.facts
                self._layers.note_facts(batch.aside.facts)
            if number == self.target:
                self._resume_flush(merged)
                merged = LogRow({}, Aside({}, {}))
        self._apply(merged)

    def _resume_flush(self, merged: LogRow) -> None:
        layers = self._layers
        memtable = layers.memtable
        memtable.resumed = True
        memtable.saved_slots = self._table.meta("saved_slots")
        self._apply(merged)
        slots = {leaf // SLOT_LEAVES for leaf in memtable.leaves}
        saved = sorted(slot for slot in slots if slot < memtable.saved_slots)
        pages = self._table.sound_pages(saved)
        if len(pages) < len(saved):
            raise Damaged("saved leaves fail their checksum")
        for slot, page in pages.items():
            layers.tree.load(slot, page or bytes(PAGE_BYTES))
        layers.load_counters()
        layers.freeze()

    def _apply(self, merged: LogRow) -> None:
        """Fill the memtable in key order, so that each page of the table is read once."""
        layers, aside = self._layers, merged.aside
        memtable = layers.memtable
        assert aside is not None
        if self._leaves_unknown:
            self._table.placed_early = merged.writes.keys() | aside.registers.keys()
        for keys in in_chunks(sorted(merged.writes)):
            writes = {key: merged.writes[key] for key in keys}
            for key, held in layers.read_ahead(keys).items():
                if memtable.resumed and held is not None and held.blob == writes[key].blob:
                    memtable.flushed_records.add(key)
            layers.apply(writes)
        for keys in in_chunks(sorted(aside.registers)):
            registers = {key: aside.registers[key] for key in keys}
            for key, register in layers.read_registers_ahead(keys).items():
                if memtable.resumed and register and register == registers[key]:
                    memtable.flushed_registers.add(key)
            layers.set_aside(Aside({}, {}, registers))
        layers.set_aside(Aside(aside.hints, aside.facts))
        if self._leaves_unknown:
            self._leaves_unknown = False
            layers.add_up(memtable.leaves)
