"""The flusher: a thread that copies frozen memtables into the table.

Promises: a crash at any moment costs a replay and nothing else (`steps.py`). A transaction that meets
damage is rolled back, and is the last one. Never: is read from, or is used by two threads of ours.

    frozen ─► first marks, steps │ steps │ steps, last marks ─► `finished`
              └── transaction ───┘                               the loop drops the memtable

It waits for each statement, and rests between them as `flushthread.py` says.

A transaction that finds the disk full is rolled back, and tried again in single statements until there
is room. Between flushes the thread gives the pages of deleted keys back to the file system.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from itertools import chain
from pathlib import Path
from queue import Empty

from msgspec.structs import replace

from kvnode import config
from kvnode.core.values.damage import TableHealth
from kvnode.shell.bulk.resting import Resting
from kvnode.shell.disk.directory import PAGE_BYTES, TABLE
from kvnode.shell.disk.space import DiskSpace, SpaceWait
from kvnode.shell.disk.worker import CHECKPOINT, Worker
from kvnode.shell.sqlite.flushthread import Flush, FlusherJob, FlushThread, NewRows
from kvnode.shell.sqlite.repack import repack
from kvnode.shell.sqlite.steps import (
    DueEntries,
    Statement,
    Steps,
    due_steps,
    fact_steps,
    leaves_steps,
    meta_step,
)
from kvnode.shell.sqlite.writeback import IncrementalWriteback
from kvnode.shell.store import DiskFull, FileDamaged, StoreFailed
from kvnode.shell.wake import Wake

COUNT_REMOVED = (
    "PRAGMA recursive_triggers=ON",  # or REPLACE would fire none
    "CREATE TEMP TABLE removed AS SELECT 0 AS n",
    "CREATE TEMP TRIGGER of_kv AFTER DELETE ON kv BEGIN UPDATE removed SET n = n + 1; END",
    "CREATE TEMP TRIGGER of_registers AFTER DELETE ON registers BEGIN UPDATE removed SET n = n + 1; END",
)
"""In a B-tree that is out of order, a write may miss the row that it replaces. The old row would keep its
valid checksum, and show again later. So each transaction counts the rows that it has removed."""


class GivenUp(DiskFull):
    """An intake is to be rolled back, as one without room is."""


class Flusher(FlushThread):
    """The thread for a table in SQLite."""

    def __init__(
        self,
        path: Path,
        boot: int,
        compress_min: int,
        wake: Wake,
        space: DiskSpace,
        health: TableHealth,
    ) -> None:
        """Open the file. Raises `StoreFailed`. The caller calls `start` afterwards."""
        super().__init__(wake, space)
        # FULL at every durability, because the log is trimmed after it. Nobody waits for it.
        self._worker = Worker(path, "FULL", autocommit=False)
        self._health = health
        self._writeback = IncrementalWriteback(path, self._worker)
        try:
            for sql in ("PRAGMA cell_size_check=ON", *COUNT_REMOVED):
                self._worker.ask(sql)
            (last_piece,) = self._worker.ask("SELECT max(id) FROM pieces") or (0,)
        except StoreFailed:
            self._close(config.STOP_S_MAX)
            raise
        self._steps = Steps(boot, compress_min, self._rest, max(0, last_piece or 0) % (1 << 55))
        self._removed = 0
        self._shrinks = bool(self._pragma("auto_vacuum"))
        """False for a table that was made without `auto_vacuum`: it only reuses its free pages."""
        self._keeps_wal = False
        self._vacuuming = False
        """Whether all free pages are to go: after a repack, or if another job has interrupted `_reclaim`."""
        self._repacking: Iterator[Iterator[Statement]] | None = None
        self._note_free_pages()

    def _on_failure(self, error: StoreFailed) -> None:
        if isinstance(error, FileDamaged):
            self._health.report(self._worker.damage or str(error))
        else:
            super()._on_failure(error)

    def _pragma(self, name: str) -> int:
        return self._number(f"PRAGMA {name}")

    def _number(self, sql: str) -> int:
        row = self._worker.ask(sql)
        assert row is not None
        return int(row[0])

    def _write(self, job: Flush) -> None:
        steps = [_marking(job.first_marks)]
        key_filter = self._filter_rows(job.summary.key_filter)
        for step in self._steps.of(job.memtable, job.tree, key_filter):
            steps.append(step)
            self._rest()
            # The WAL needs room for a whole transaction.
            tight = self._space.free < config.FLUSH_STATEMENTS**2 * config.FLUSH_BYTES
            if tight or len(steps) >= config.FLUSH_STATEMENTS:
                if not self._transact(steps) or self.stopping.is_set():
                    return
                steps = []
        if self._transact([*steps, _marking(job.last_marks)]):
            self.finished.put(job)
            self._wake.ring()

    def _next_job(self) -> FlusherJob | None:
        """Wait for a job. After the last intake, cut the WAL back."""
        if self._keeps_wal:
            with suppress(Empty):
                return self._jobs.get(timeout=config.INTAKE_WAL_S)
            self._keeps_wal = False
            self._worker.ask(f"PRAGMA journal_size_limit={config.WAL_BYTES_KEPT}")
            with suppress(DiskFull):
                self._worker.ask("PRAGMA wal_checkpoint(TRUNCATE)")
        return self._jobs.get()

    def insert(self, new: NewRows, rest: Resting) -> bool:
        # Each row may change a page of its table, of the places and of two indexes, in the WAL.
        size = new.size
        pages = min(4 * len(new.leaves), self._pragma("page_count")) + len(new.pages) // 4
        if 3 * size + pages * PAGE_BYTES[TABLE] > self._space.free_bytes() - self._space.headroom:
            return False
        steps = chain(
            leaves_steps(self._filter_rows(new.key_filter)),
            self._steps.of_new(new.rows, new.leaves, new.pages),
            [_marking(new.counters)],
        )
        if large := size + pages * PAGE_BYTES[TABLE] > config.WAL_BYTES_KEPT:
            self._keeps_wal = True
            self._worker.ask("PRAGMA journal_size_limit=-1")
        in_steps = self._writes_in_steps(rest)
        syncing = self._writeback.syncing_commit(rest) if in_steps else nullcontext()
        try:
            with syncing, self._transaction():
                self._add_all(steps, rest)
        except DiskFull:
            self._saved_filter = None
            return False
        rest()
        if self._writes_in_steps(rest):
            self._writeback.checkpoint(rest)
        elif large:
            self._worker.run(CHECKPOINT)  # while this thread checks the next files
        else:
            self._checkpoint()
        return True

    def _writes_in_steps(self, rest: Resting) -> bool:
        return self._writeback.supported and rest.share() < 1

    def _add_all(self, steps: Iterator[Statement], rest: Resting) -> None:
        """Run the steps of an intake. Without clients, the next step is built while SQLite runs one.
        Raises `DiskFull` or `GivenUp`.
        """
        expected = self._number("SELECT total_changes()")
        step = next(steps, None)
        while step is not None:
            following = None
            for part in (*step.before, step):
                ended = self._worker.submit(part.sql, part.args)
                if following is None and rest.share() >= 1:
                    following = next(steps, None)
                ended()
                expected += part.inserts
                rest()
            if self.stopping.is_set():
                raise GivenUp
            step = following or next(steps, None)
        if self._number("SELECT total_changes()") != expected:
            raise GivenUp  # a row that is there already has lost its entry in the index

    def index_due(
        self, registers: bool, entries: DueEntries, fact: tuple[str, bytes], marks: dict[str, int]
    ) -> None:
        steps = chain(due_steps(registers, entries), fact_steps(dict([fact])), [_marking(marks)])
        if error := self._commit(steps):
            raise error
        self._checkpoint()

    def _transact(self, steps: list[Statement]) -> bool:
        """Commit statements. False if told to stop before."""
        wait = SpaceWait(self._space, for_log=False)
        while error := self._commit(steps):
            if len(steps) > 1:
                return all(self._transact([step]) for step in steps)
            if self.stopping.wait(wait.pause_s(error, config.RESERVE_PIECE_BYTES)):
                return False
            self._checkpoint()
        while error := self._checkpoint():
            if self.stopping.wait(wait.pause_s(error, config.RESERVE_PIECE_BYTES)):
                return False
        return True

    def _commit(self, steps: Iterable[Statement]) -> DiskFull | None:
        """One transaction. Returns the error if it found no room, and was rolled back."""
        try:
            with self._transaction():
                for step in steps:
                    for part in (*step.before, step):
                        self._worker.ask(part.sql, part.args)
                    self._removed += step.removes
                    self._rest()
        except DiskFull as error:
            return error
        return None

    @contextmanager
    def _transaction(self) -> Iterator[None]:
        """Commit what the block runs. `DiskFull` rolls it back, and is raised again."""
        before = self._removed
        try:
            self._worker.ask("BEGIN")
            yield
            removed = self._removed
            if self._health.damage or self._worker.ask("SELECT n FROM removed") != (removed,):
                raise FileDamaged("a flush has not found the rows that it replaces")
            self._worker.ask("COMMIT")
        except DiskFull:
            self._removed = before
            # SQLite may have rolled back by itself. A savepoint begins a transaction only then.
            self._worker.ask("SAVEPOINT any_state")
            self._worker.ask("ROLLBACK")
            raise

    def _checkpoint(self) -> DiskFull | None:
        try:
            self._worker.ask(CHECKPOINT)
        except DiskFull as error:
            return error
        return None

    def _reclaim(self) -> None:
        """Give free pages back to the file system, if they are many or the disk is full."""
        self._repack()
        free, page_bytes = self._pragma("freelist_count"), PAGE_BYTES[TABLE]
        many = max(
            config.RECLAIM_BYTES_MIN / page_bytes, config.RECLAIM_SHARE * self._pragma("page_count")
        )
        if self._shrinks and free and (free > many or self._space.fullness or self._vacuuming):
            # A statement for each page: Python 3.11 stops a longer one after its first page.
            steps = [Statement("PRAGMA incremental_vacuum(1)", ())] * config.VACUUM_PAGES
            while free and self._jobs.empty() and not self._commit(steps):
                self._checkpoint()
                free = self._pragma("freelist_count")
            self._vacuuming = bool(free)
            self._checkpoint()
        self._note_free_pages()

    def _repack(self) -> None:
        """Go on repacking a sparse table until the next job comes. It leaves the last room to the log."""
        while self._jobs.empty() and self._space.free > config.RECLAIM_BYTES_MIN:
            if self._repacking is None:
                if not self.sparse:
                    return
                self.sparse = False
                self._repacking = repack(self._worker)
            steps = next(self._repacking, None)
            if steps is None:
                self._repacking = None
                self._vacuuming = True
            elif self._commit(steps) or self._checkpoint():
                return

    def _note_free_pages(self) -> None:
        if not self._shrinks:
            self._space.reusable = self._pragma("freelist_count") * self._pragma("page_size")

    def _close(self, seconds: float) -> bool:
        closed = self._worker.close(seconds)
        if closed:
            self._writeback.close()
        return closed


def _marking(marks: dict[str, int]) -> Statement:
    """A step that keeps all these numbers, or none."""
    last, *others = (meta_step(name, number) for name, number in marks.items())
    return replace(last, before=tuple(others))
