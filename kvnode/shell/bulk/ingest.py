"""One intake of row files into a table, past log and memtable.

Promises: only keys without any row are added. They show once they are durable, together with their
leaves and counters, which are computed here from the rows. Never: runs beside a flush, or lets a
memtable be frozen meanwhile: that would save leaves without these rows.

    flusher   check the files ─► hand back known keys ─► hide the others ─► one transaction
    loop      ... takes writes, also of hidden keys ...                     ─► `publish`

A hidden key that was written meanwhile is in the memtable, above the new row. `publish` books that
write as one that replaced the row, and hands the row back to be merged.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from itertools import chain, compress, repeat
from operator import attrgetter, not_

from kvnode.core.values.bulk import CheckedRows, EngineJob, HandedBack, IncomingFile
from kvnode.core.values.hashtree import SLOT_LEAVES, HashTree, leaves_of
from kvnode.core.values.marks import counted, counted_in, terms_of
from kvnode.core.values.rowfile import check_file
from kvnode.core.values.tombstones import TombstoneCount, is_tombstone
from kvnode.core.values.versions import ABSENT, Held
from kvnode.protocol.redis.databases import PAGES_HEADER
from kvnode.shell.bulk.resting import Resting
from kvnode.shell.disk.directory import COUNTERS
from kvnode.shell.disk.keyfilter import RECORDS, REGISTERS
from kvnode.shell.sqlite.flushthread import FlushThread, NewRows
from kvnode.shell.sqlite.layers import UNUSABLE, Layers
from kvnode.shell.sqlite.steps import slices
from kvnode.shell.sqlite.table import Table


class Ingest:
    """Some files on their way into one store."""

    def __init__(
        self,
        files: Sequence[IncomingFile],
        layers: Layers,
        open_table: Callable[[], Table],
        *,
        direct: bool,
        share: float,
    ) -> None:
        """Without `direct` the files are only checked, and all rows handed back."""
        self._files = files
        self._layers = layers
        self._open_table = open_table
        self._direct = direct
        self._new: list[CheckedRows] = []
        """For each file the rows that go into the table."""
        self._back: HandedBack = []
        self._leaves: dict[bytes, int] = {}
        self._saved: dict[int, bytes] = {}
        """Slot -> its leaves in the table without the new rows."""
        self._added = HashTree()
        """Those leaves with the entries of the new rows."""
        self._chunks: dict[int, bytearray] = {}
        """The chunks of the key filter that the new rows change."""
        self._keys = self._collection_pages = self._value_bytes = 0
        self._tombstones = TombstoneCount()
        self.begun = self.done = False
        self.job: EngineJob[HandedBack] = EngineJob(share=share)

    def again(self, layers: Layers) -> Ingest:
        """The same job, for a table that was rebuilt before it ended."""
        again = Ingest(self._files, layers, self._open_table, direct=self._direct, share=1)
        again.job = self.job
        return again

    # ---- the flusher's thread --------------------------------------------------------------

    def run(self, flusher: FlushThread) -> None:
        """Check the files, and add their new keys to the table. Raises `StoreFailed`."""
        # A full memtable waits for the end of this job, and clients would wait for it.
        rest = Resting(flusher.stopping, lambda: self.job.share if flusher.fill < 1 else 1)
        self._back = [check_file(file, rest) for file in self._files]
        rows = None
        if self._direct:
            with suppress(*UNUSABLE), closing(self._open_table()) as table:
                rows = self._prepare(table, rest)
        if rows is None or not flusher.insert(rows, rest):
            for back, new in zip(self._back, self._new, strict=False):
                if back is not None:
                    back.add(new)
            self._new = []
        rest()
        self.done = True

    def _prepare(self, table: Table, rest: Resting) -> NewRows | None:
        """Set apart the rows of new keys, and hide them from the loop. Raises one of `UNUSABLE`.

        All steps are taken for one file after another, while its rows are in the processor's cache.
        """
        live = self._layers.key_filter.copy()
        new = NewRows(CheckedRows({}, {}), {}, {}, live.copy(), {})
        slots: set[int] = set()
        for at, back in enumerate(self._back):
            own = back or CheckedRows({}, {})
            leaves: dict[bytes, int] = {}
            for keys in slices(own.records | own.registers, rest):
                leaves.update(zip(keys, leaves_of(keys), strict=True))
            known = set(table.placed(live.in_used_leaves(leaves)))
            known.update(filter(new.leaves.__contains__, leaves))
            for key in known:
                del leaves[key]
            self._back[at] = back and own.take(known)
            self._new.append(own)
            first_met = {leaf // SLOT_LEAVES for leaf in leaves.values()} - slots
            slots |= first_met
            # A damaged page stays as it is: the next start notices it.
            for some in slices(sorted(first_met), rest):
                self._saved |= (saved := table.sound_pages(some))
                self._added.begin_with(saved)
            self._count(own, leaves, 1, rest)
            for kind, added in ((RECORDS, own.records), (REGISTERS, own.registers)):
                for keys in slices(added, rest):
                    new.key_filter.add_all(kind, keys, leaves)
            new.rows.add(own)
            new.leaves.update(leaves)
        if not new.leaves:
            return None
        self._layers.table.hidden = self._leaves = new.leaves
        self._chunks = new.key_filter.changed_since(live)
        new.pages.update({slot: self._added.page(slot) for slot in sorted(self._saved)})
        added_counts = (
            self._keys,
            self._value_bytes,
            len(new.rows.registers),
            self._tombstones.count,
            self._tombstones.key_bytes,
            self._collection_pages,
        )
        for name, more in zip(COUNTERS, added_counts, strict=True):
            new.counters[name] = table.meta(name) + more
        if _is_new(table):
            new.counters["counted"] = 1
        return new

    def _count(
        self, rows: CheckedRows, leaves: dict[bytes, int], sign: int, rest: Callable[[], None]
    ) -> None:
        """Add rows to the new entries and counters, or take them out again."""
        sizes: list[int] = []
        for keys, helds in _columns(rows.records, rest):
            places, digests = map(leaves.__getitem__, keys), map(attrgetter("digest"), helds)
            self._added.change_all(list(zip(places, keys, repeat(ABSENT), digests)))
            sizes += map(counted, keys, helds)
        for keys, registers in _columns(rows.registers, rest):
            firsts, seconds, _ = zip(*terms_of(keys, registers), strict=True)
            self._added.flip(zip(map(leaves.__getitem__, keys), firsts, seconds, strict=True))
            counts = list(map(counted_in, keys, registers))
            live = compress(keys, counts)
            self._collection_pages += sign * sum(map(bytes.startswith, live, repeat(PAGES_HEADER)))
            sizes += counts
        self._keys += sign * (len(sizes) - sizes.count(0))
        self._value_bytes += sign * sum(sizes)
        if not all(sizes):
            every: Iterator[tuple[bytes, Held | bytes]] = chain(
                rows.records.items(), rows.registers.items()
            )
            for some in slices(compress(every, map(not_, sizes)), rest):
                for key, row in some:
                    self._tombstones.add(key, sign * is_tombstone(row))

    # ---- the loop's thread -----------------------------------------------------------------

    def publish(self) -> None:
        """Show the new rows, between two turns."""
        layers, memtable = self._layers, self._layers.memtable
        for back, new in zip(self._back, self._new, strict=False):
            if back is None:
                continue
            written = {
                key
                for ours in (new.records, new.registers)
                for theirs in (memtable.records, memtable.registers)
                for key in ours.keys() & theirs.keys()
            }
            layers.note_added(new)
            if written:
                back.add(rows := new.take(written))
                self._book_replaced(rows)
        if self._new:
            layers.keys += self._keys
            layers.collection_pages += self._collection_pages
            layers.value_bytes += self._value_bytes
            layers.tombstones.count += self._tombstones.count
            layers.tombstones.key_bytes += self._tombstones.key_bytes
            layers.tree.add(self._added, self._saved)
            layers.key_filter.merge(self._chunks)
        layers.table.hidden = {}
        self.job.result = self._back

    def _book_replaced(self, rows: CheckedRows) -> None:
        """Those of these new rows that lie below one of the memtable count as replaced by it."""
        memtable = self._layers.memtable
        records = {k: held for k, held in rows.records.items() if k in memtable.records}
        registers = {k: kept for k, kept in rows.registers.items() if k in memtable.registers}
        memtable.replaced.update({k: counted(k, held) for k, held in records.items()})
        memtable.replaced_registers.update(
            {k: counted_in(k, kept) for k, kept in registers.items()}
        )
        self._layers.register_rows -= len(registers)
        self._count(CheckedRows(records, registers), self._leaves, -1, lambda: None)


def _is_new(table: Table) -> bool:
    """Whether a table has no rows and has counted none, so that its counters are exact."""
    if any(map(table.meta, COUNTERS)):
        return False
    return not any(table.rows(b"", b"", 1, registers=kind)[0] for kind in (False, True))


def _columns[T](
    rows: dict[bytes, T], rest: Callable[[], None]
) -> Iterator[tuple[list[bytes], list[T]]]:
    """Keys and their rows, some at a time."""
    return zip(slices(rows, rest), slices(rows.values(), lambda: None), strict=True)
