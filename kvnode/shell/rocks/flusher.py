"""The flusher of the rocksdb engine: it turns a frozen memtable into rows.

Promises: after each batch the rows, their places and the counters agree. A flush is finished only
when it is synced. Never: tries a failed sync again.

    frozen ─► hints, facts, records, registers, saved leaves ─► mark ─► sync ─► `finished`
              └─ in batches, each with the counters ───────┘

A node that is told to stop leaves a flush half done. The marks that tell the next start of it are
those of `kvnode/shell/sqlite/steps.py`.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import suppress

from kvnode import config
from kvnode.core.values.due import DueTime, record_due, register_due
from kvnode.core.values.hashtree import leaf_of
from kvnode.core.values.marks import counted, counted_in
from kvnode.core.values.store import GONE
from kvnode.shell.disk.format import (
    Damaged,
    encode_fact,
    encode_hint,
    encode_page,
    encode_register_row,
    encode_row,
)
from kvnode.shell.disk.keyfilter import KeyFilter
from kvnode.shell.disk.memtable import Memtable
from kvnode.shell.disk.space import DiskSpace
from kvnode.shell.rocks.database import Change, Database
from kvnode.shell.rocks.table import (
    DUE_OF,
    FACT,
    HINT,
    PAGE,
    PLACE,
    RECORD,
    REGISTER,
    due_name,
    meta_of,
    meta_rows,
    numbered,
)
from kvnode.shell.sqlite.flushthread import COUNTERS, Flush, FlushThread, NewRows
from kvnode.shell.sqlite.steps import DueEntries, Rest, slots_of
from kvnode.shell.wake import Wake

UNCOMPRESSED = sys.maxsize
"""No row is compressed by itself, because RocksDB compresses whole blocks."""


class RocksFlusher(FlushThread):
    """The thread for a table in RocksDB."""

    def __init__(self, database: Database, boot: int, wake: Wake, space: DiskSpace) -> None:
        """Raises `StoreFailed`. The caller calls `start` afterwards."""
        super().__init__(wake, space)
        self._database = database
        self._boot = boot
        self._compacts_early = False
        self._counts = {name: meta_of(database, name) for name in COUNTERS}

    def _write(self, job: Flush) -> None:
        # RocksDB does not get over a failed write, so a flush begins only when it will fit.
        needed = job.memtable.bytes + config.RESERVE_PIECE_BYTES
        while (lacking := needed - self._space.free_bytes()) > 0:
            released = self._space.release(lacking, for_log=False)
            if self.stopping.wait(0 if released else config.FULL_RETRY_S):
                return
        # Only with room for it: RocksDB does not get over a failed compaction either.
        early = bool(self._space.fullness) and self._space.free > self._space.headroom
        if early != self._compacts_early:
            self._compacts_early = early
            self._database.compact_early(early)
        whole = self._copy(job)
        self._database.sync()
        if whole:
            self.finished.put(job)
            self._wake.ring()

    def insert(self, new: NewRows, rest: Rest) -> bool:
        if 3 * new.size > self._space.free_bytes() - self._space.headroom:
            return False
        rows, batch = Memtable(), []
        rows.records, rows.registers = new.rows.records, new.rows.registers
        for changes in self._rows(rows, new.key_filter):
            batch += changes
            rest()
        batch += [
            (numbered(PAGE, slot), encode_page(slot, page)) for slot, page in new.pages.items()
        ]
        written = self._apply(batch, {})
        self._database.sync()
        return written

    def index_due(
        self, registers: bool, entries: DueEntries, fact: tuple[str, bytes], marks: dict[str, int]
    ) -> None:
        kind, (name, value) = REGISTER if registers else RECORD, fact
        self._counts["registers"] = marks["registers"]
        batch = [change for key, due in entries.items() for change in self._due(kind, key, due)]
        self._apply(
            [*batch, (FACT + name.encode(), encode_fact(name, value) if value else None)], marks
        )
        self._database.sync()

    def _copy(self, job: Flush) -> bool:
        """Hand all rows to RocksDB. False if the thread was told to stop before."""
        for batch in self._batches(job):
            if not self._apply(batch, {"logged": job.logged, "flushing": 1}):
                return False
            self._rest()
        return self._apply([], {"mark": job.mark, "flush": job.number, "flushing": 0})

    def _apply(self, batch: list[Change], marks: dict[str, int]) -> bool:
        """Write a batch as soon as RocksDB takes it. False if the thread was told to stop before."""
        pause = config.ROCKS_PAUSE_S
        while not self.stopping.wait(pause):
            if self._database.write(batch + meta_rows(self._counts | marks)):
                return True
            pause = config.ROCKS_STALL_S
        return False

    def _batches(self, job: Flush) -> Iterator[list[Change]]:
        """At least one batch. When one is handed out, the counters include it and nothing later."""
        batch: list[Change] = []
        size = 0
        for changes in self._changes(job):
            batch += changes
            size += len(changes[0][1] or b"")
            if len(batch) >= config.FLUSH_ROWS or size >= config.FLUSH_BYTES:
                yield batch
                batch, size = [], 0
        yield batch

    def _changes(self, job: Flush) -> Iterator[list[Change]]:
        """Each row, together with its place if it has one."""
        memtable = job.memtable
        for (owner, key), hint in memtable.hints.items():
            row = None if hint is None else encode_hint((owner, key), hint, UNCOMPRESSED)
            yield [(HINT + owner.encode() + b"\0" + key, row)]
        for name, fact in memtable.facts.items():
            yield [(FACT + name.encode(), encode_fact(name, fact) if fact else None)]
        for registers, key in memtable.undue:
            if changes := self._due(REGISTER if registers else RECORD, key, None):
                yield changes
        yield from self._rows(memtable, job.key_filter)
        for slot in slots_of(memtable, self._rest):
            now = job.tree.page(slot)  # first: if there is no copy after this, it had not changed
            yield [(numbered(PAGE, slot), encode_page(slot, memtable.pages.get(slot, now)))]

    def _rows(self, memtable: Memtable, key_filter: KeyFilter) -> Iterator[list[Change]]:
        """The changes for each record and register."""
        if saved := self._filter_rows(key_filter):
            yield [(numbered(PAGE, slot), row) for slot, row in saved.items()]
        for key, held in memtable.records.items():
            self._count(memtable.replaced.get(key, 0), counted(key, held))
            row = None if held is GONE else encode_row(key, held, self._boot, UNCOMPRESSED)
            yield self._placed(RECORD, key, row, record_due(held))
        for key, register in memtable.registers.items():
            old = memtable.replaced_registers.get(key)
            self._count(old or 0, counted_in(key, register))
            self._counts["registers"] += bool(register) - (old is not None)
            row = encode_register_row(key, register) if register else None
            yield self._placed(REGISTER, key, row, register_due(register))

    def _placed(
        self, kind: bytes, key: bytes, row: bytes | None, due: DueTime | None
    ) -> list[Change]:
        name = kind + key
        changes = [
            (name, row),
            (numbered(PLACE, leaf_of(key)) + name, None if row is None else b""),
        ]
        return changes + self._due(kind, key, due) if due or row is None else changes

    def _due(self, kind: bytes, key: bytes, due: DueTime | None) -> list[Change]:
        """Replace a key's entry in the index of due rows, or remove it."""
        changes: list[Change] = []
        with suppress(Damaged):  # an entry too many costs the sweep one look
            if old := self._database.get(DUE_OF + kind + key):
                changes += (old, None), (DUE_OF + kind + key, None)
        if due:
            name = due_name(kind, *due, key)
            changes += (name, b""), (DUE_OF + kind + key, name)
        return changes

    def _count(self, old: int, new: int) -> None:
        self._counts["keys"] += bool(new) - bool(old)
        self._counts["value_bytes"] += new - old
