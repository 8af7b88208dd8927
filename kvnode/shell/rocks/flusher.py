"""The flusher of the rocksdb engine: it turns a frozen memtable into rows.

Promises: after each batch the rows and their places agree. A flush is finished only when it is synced.
Never: tries a failed sync again, or writes a batch so large that the loop would wait for it.

    frozen ─► first marks, saved leaves, hints, records, registers, last marks ─► sync ─► `finished`

A node that is told to stop leaves a flush half done. The marks that tell the next start of it are
those of `kvnode/shell/sqlite/steps.py`.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from threading import Event

from kvnode import config
from kvnode.core.values.due import DueTime, record_due, register_due
from kvnode.core.values.hashtree import leaf_of
from kvnode.core.values.store import GONE
from kvnode.core.values.versions import Held
from kvnode.shell.descriptors import wait_for_files
from kvnode.shell.disk.format import (
    Damaged,
    encode_fact,
    encode_hint,
    encode_page,
    encode_register_row,
    encode_row,
)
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
    meta_rows,
    numbered,
)
from kvnode.shell.sqlite.flushthread import Flush, FlushThread, NewRows
from kvnode.shell.sqlite.steps import DueEntries, Rest, saved_leaves, without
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
        self._compacts_at = 0
        self._plan_compactions(0)

    def _plan_compactions(self, flush_bytes: int) -> None:
        """Compact only if the table fits once more or the headroom is free: a failure can fail a flush too.

        On a disk that is filling up, one after each flush frees the space of deleted rows.
        """
        space = self._space
        needed = self._database.file_bytes() + 2 * flush_bytes + config.RESERVE_PIECE_BYTES
        if space.spare_bytes() < min(needed, space.headroom):
            files = 0
        elif space.fullness and space.free > space.headroom:
            files = 1
        else:
            files = config.ROCKS_COMPACTION_FILES
        if files != self._compacts_at:
            self._compacts_at = files
            self._database.compact_at(files)

    def _wait_for_room(self, job: Flush) -> bool:
        """Wait for space and descriptors, because RocksDB does not get over a failed write. False on a stop."""
        needed = job.memtable.bytes + config.RESERVE_PIECE_BYTES
        if self._space.fullness:
            self._space.postpone_refill()
        while (lacking := needed - self._space.free_bytes()) > 0:
            released = self._space.release(lacking, for_log=False)
            if self.stopping.wait(0 if released else config.FULL_RETRY_S):
                return False
        return wait_for_files(self.stopping)

    def _write(self, job: Flush) -> None:
        if not self._wait_for_room(job):
            return
        self._plan_compactions(job.memtable.bytes)
        whole = self._copy(job)
        if not self._wait_for_room(job):  # the log has grown meanwhile
            return
        self._database.sync()
        if whole:
            self.finished.put(job)
            self._wake.ring()

    def insert(self, new: NewRows, rest: Rest) -> bool:
        if 3 * new.size > self._space.free_bytes() - self._space.headroom:
            return False
        self._plan_compactions(new.size)
        # The batches are durable together: RocksDB writes its buffer only when it is asked to. So
        # they go on when the node stops, or closing would save a part of them.
        pages = (_page_rows({s: encode_page(s, page)}) for s, page in new.pages.items())
        rows = self._rows(new.rows.records, new.rows.registers)
        summary = _page_rows(self._filter_rows(new.key_filter)) + meta_rows(new.counters)
        for batch in _batches(chain(rows, pages, [summary])):
            while not self._database.write(batch):
                Event().wait(config.ROCKS_STALL_S)
            rest()
        wait_for_files(self.stopping)
        self._database.sync()
        return True

    def index_due(
        self, registers: bool, entries: DueEntries, fact: tuple[str, bytes], marks: dict[str, int]
    ) -> None:
        kind, (name, value) = REGISTER if registers else RECORD, fact
        batch = [change for key, due in entries.items() for change in self._due(kind, key, due)]
        self._apply(
            [*batch, (FACT + name.encode(), encode_fact(name, value) if value else None)], marks
        )
        wait_for_files(self.stopping)
        self._database.sync()

    def _copy(self, job: Flush) -> bool:
        """Hand all rows to RocksDB. False if the thread was told to stop before."""
        for batch in _batches(self._changes(job)):
            if not self._apply(batch, {}):
                return False
            self._rest()
        return self._apply([], job.last_marks)

    def _apply(self, batch: list[Change], marks: dict[str, int]) -> bool:
        """Write a batch as soon as RocksDB takes it. False if the thread was told to stop before."""
        pause = config.ROCKS_PAUSE_S
        while not self.stopping.wait(pause):
            if self._database.write(batch + meta_rows(marks)):
                return True
            pause = config.ROCKS_STALL_S
        return False

    def _changes(self, job: Flush) -> Iterator[list[Change]]:
        """The changes of a flush, in groups that have to be in one batch."""
        memtable = job.memtable
        yield meta_rows(job.first_marks) + _page_rows(self._filter_rows(job.summary.key_filter))
        for rows, saved_slots in saved_leaves(memtable, job.tree, self._rest):
            yield _page_rows(rows) + meta_rows({"saved_slots": saved_slots})
        for (owner, key), hint in memtable.hints.items():
            row = None if hint is None else encode_hint((owner, key), hint, UNCOMPRESSED)
            yield [(HINT + owner.encode() + b"\0" + key, row)]
        for registers, key in memtable.undue:
            if changes := self._due(REGISTER if registers else RECORD, key, None):
                yield changes
        yield from self._rows(
            without(memtable.records, memtable.flushed_records),
            without(memtable.registers, memtable.flushed_registers),
        )

    def _rows(
        self, records: dict[bytes, Held], registers: dict[bytes, bytes]
    ) -> Iterator[list[Change]]:
        """The changes for each record and register."""
        for key, held in records.items():
            row = None if held is GONE else encode_row(key, held, self._boot, UNCOMPRESSED)
            yield self._placed(RECORD, key, row, record_due(held))
        for key, register in registers.items():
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


def _page_rows(rows: dict[int, bytes]) -> list[Change]:
    return [(numbered(PAGE, slot), row) for slot, row in rows.items()]


def _batches(groups: Iterable[list[Change]]) -> Iterator[list[Change]]:
    """Whole groups of changes, joined up to the limits of a batch."""
    batch: list[Change] = []
    size = 0
    for changes in groups:
        batch += changes
        size += len(changes[0][1] or b"")
        if len(batch) >= config.FLUSH_ROWS or size >= config.FLUSH_BYTES:
            yield batch
            batch, size = [], 0
    yield batch
