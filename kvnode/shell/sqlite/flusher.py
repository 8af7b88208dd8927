"""The flusher: a thread that copies frozen memtables into the table.

Promises: after each transaction the rows and the counters agree. It names the log batch that its
rows need, and the last transaction of a flush names the batch after which a replay starts. So a
crash at any moment costs a replay and nothing else. Never: is read from, or is used by two threads
of ours.

    frozen ─► steps, counters │ steps, counters │ steps, counters, mark ─► `finished`
              └─ transaction ─┘                                              the loop drops the memtable

It waits for each statement, and rests between them as `flushthread.py` says.

A transaction that finds the disk full is rolled back, and tried again in single statements until there
is room. Between flushes the thread gives the pages of deleted keys back to the file system.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from pathlib import Path
from queue import Empty

from kvnode import config
from kvnode.shell.disk.directory import PAGE_BYTES, TABLE
from kvnode.shell.disk.format import decode_meta, encode_meta
from kvnode.shell.disk.space import DiskSpace, SpaceWait
from kvnode.shell.disk.worker import CHECKPOINT, Worker
from kvnode.shell.sqlite.flushthread import COUNTERS, Flush, FlusherJob, FlushThread, NewRows
from kvnode.shell.sqlite.steps import (
    DueEntries,
    Rest,
    Statement,
    Steps,
    due_steps,
    fact_steps,
    leaves_steps,
)
from kvnode.shell.store import DiskFull
from kvnode.shell.wake import Wake


class GivenUp(DiskFull):
    """An intake is to be rolled back, as one without room is."""


class Flusher(FlushThread):
    """The thread for a table in SQLite."""

    def __init__(
        self, path: Path, boot: int, compress_min: int, wake: Wake, space: DiskSpace
    ) -> None:
        """Open the file. Raises `StoreFailed`. The caller calls `start` afterwards."""
        super().__init__(wake, space)
        # FULL at every durability, because the log is trimmed after it. Nobody waits for it.
        self._worker = Worker(path, "FULL", autocommit=False)
        (last_piece,) = self._worker.ask("SELECT max(id) FROM pieces") or (0,)
        self._steps = Steps(boot, compress_min, self._rest, last_piece or 0)
        self._counts = {name: self._count(name) for name in COUNTERS}
        self._shrinks = bool(self._pragma("auto_vacuum"))
        """False for a table that was made without `auto_vacuum`: it only reuses its free pages."""
        self._keeps_wal = False
        self._vacuuming = False
        """Whether another job has interrupted `_reclaim`."""
        self._note_free_pages()

    def _count(self, name: str) -> int:
        row = self._worker.ask("SELECT value FROM meta WHERE key=?", (name,))
        return 0 if row is None else int(decode_meta(name, row[0]))

    def _pragma(self, name: str) -> int:
        row = self._worker.ask(f"PRAGMA {name}")
        assert row is not None
        return int(row[0])

    def _write(self, job: Flush) -> None:
        counts = {"logged": job.logged}
        steps: list[Statement] = []
        for step in self._steps.of(job.memtable, job.tree, self._filter_rows(job.key_filter)):
            steps.append(step)
            self._rest()
            # The WAL needs room for a whole transaction.
            tight = self._space.free < config.FLUSH_STATEMENTS**2 * config.FLUSH_BYTES
            if tight or len(steps) == config.FLUSH_STATEMENTS:
                if not self._transact(steps, counts) or self.stopping.is_set():
                    return
                steps = []
        marks = {"mark": job.mark, "flush": job.number, "flushing": 0}
        if job.reindex:
            marks["indexed"] = 0
        if self._transact(steps, counts, marks):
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

    def insert(self, new: NewRows, rest: Rest) -> bool:
        # Each row may change a page of its table, of the places and of two indexes, in the WAL.
        size = new.size
        pages = min(4 * len(new.leaves), self._pragma("page_count")) + len(new.pages) // 4
        if 3 * size + pages * PAGE_BYTES[TABLE] > self._space.free_bytes() - self._space.headroom:
            return False
        steps = chain(
            leaves_steps(self._filter_rows(new.key_filter)),
            self._steps.of_new(new.rows, new.leaves, new.pages),
        )
        if large := size + pages * PAGE_BYTES[TABLE] > config.WAL_BYTES_KEPT:
            self._keeps_wal = True
            self._worker.ask("PRAGMA journal_size_limit=-1")
        if self._commit(self._all_new(steps, rest), {}):
            self._saved_filter = None
            return False
        rest()
        if large:
            self._worker.run(CHECKPOINT)  # while this thread checks the next files
        else:
            self._checkpoint()
        return True

    def _all_new(self, steps: Iterable[Statement], rest: Rest) -> Iterator[Statement]:
        """The steps of an intake, as they are run. Raises `GivenUp`."""
        for step in steps:
            yield step
            # A row that is there already has lost its entry in the index.
            adds = step.sql.startswith("INSERT OR IGNORE")
            if self.stopping.is_set() or (
                adds and self._worker.ask("SELECT changes()") != (len(step.args) // 2,)
            ):
                raise GivenUp
            rest()

    def index_due(
        self, registers: bool, entries: DueEntries, fact: tuple[str, bytes], marks: dict[str, int]
    ) -> None:
        self._counts["registers"] = marks["registers"]
        if error := self._commit(
            chain(due_steps(registers, entries), fact_steps(dict([fact]))), marks
        ):
            raise error
        self._checkpoint()

    def _transact(
        self, steps: list[Statement], counts: dict[str, int], marks: dict[str, int] | None = None
    ) -> bool:
        """Commit statements, with marks that hold once all have. False if told to stop before."""
        meta = counts | (marks or {})
        wait = SpaceWait(self._space, for_log=False)
        while error := self._commit(steps, meta):
            if len(steps) > 1:
                singly = all(self._transact([step], counts) for step in steps)
                return singly and self._transact([], counts, marks)
            if self.stopping.wait(wait.pause_s(error, config.RESERVE_PIECE_BYTES)):
                return False
            self._checkpoint()
        while error := self._checkpoint():
            if self.stopping.wait(wait.pause_s(error, config.RESERVE_PIECE_BYTES)):
                return False
        return True

    def _commit(self, steps: Iterable[Statement], meta: dict[str, int]) -> DiskFull | None:
        """One transaction. Returns the error if it found no room, and was rolled back."""
        counts = dict(self._counts)
        try:
            self._worker.ask("BEGIN")
            for step in steps:
                for part in (*step.before, step):
                    self._worker.ask(part.sql, part.args)
                for name in COUNTERS:
                    counts[name] += getattr(step, name)
                self._rest()
            for name, number in (
                meta | dict(sorted(counts.items() - self._counts.items()))
            ).items():
                row = encode_meta(name, str(number).encode())
                self._worker.ask("INSERT OR REPLACE INTO meta VALUES (?, ?)", (name, row))
            self._worker.ask("COMMIT")
        except DiskFull as error:
            # SQLite may have rolled back by itself. A savepoint begins a transaction only then.
            self._worker.ask("SAVEPOINT any_state")
            self._worker.ask("ROLLBACK")
            return error
        self._counts = counts
        return None

    def _checkpoint(self) -> DiskFull | None:
        try:
            self._worker.ask(CHECKPOINT)
        except DiskFull as error:
            return error
        return None

    def _reclaim(self) -> None:
        """Give free pages back to the file system, if they are many or the disk is full."""
        free, page_bytes = self._pragma("freelist_count"), PAGE_BYTES[TABLE]
        many = max(
            config.RECLAIM_BYTES_MIN / page_bytes, config.RECLAIM_SHARE * self._pragma("page_count")
        )
        if self._shrinks and free and (free > many or self._space.fullness or self._vacuuming):
            # A statement for each page: Python 3.11 stops a longer one after its first page.
            steps = [Statement("PRAGMA incremental_vacuum(1)", ())] * config.VACUUM_PAGES
            while free and self._jobs.empty() and not self._commit(steps, {}):
                self._checkpoint()
                free = self._pragma("freelist_count")
            self._vacuuming = bool(free)
            self._checkpoint()
        self._note_free_pages()

    def _note_free_pages(self) -> None:
        if not self._shrinks:
            self._space.reusable = self._pragma("freelist_count") * self._pragma("page_size")

    def _close(self, seconds: float) -> bool:
        return self._worker.close(seconds)
