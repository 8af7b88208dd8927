"""The one thread that writes to the table of either engine: its jobs, and its pace.

Promises: jobs are done in order; a failure ends the thread, and the loop hears of it. Never: knows how a
row is written: the flusher of each engine does.

The thread keeps its bursts short: Python has one interpreter lock, and while this thread holds it the
loop waits. Under load it also rests, in proportion to the CPU time that it has used: at full speed a
flush takes half of a node's time for some seconds. It only has to be done before the next memtable is
full, so the rests get shorter as that fills, and after a flush that was late. They are repeated while
the log's commits are slower than usual: then requests wait longest as it is.
"""

from __future__ import annotations

import time
from abc import ABC, abstractmethod
from collections.abc import Callable
from queue import SimpleQueue
from threading import Event, Thread

from msgspec import Struct

from kvnode import config
from kvnode.core.values.bulk import (
    CheckedRows,
)
from kvnode.core.values.hashtree import HashTree
from kvnode.shell.bulk.resting import Resting
from kvnode.shell.disk.format import FILTER_SLOT, encode_filter
from kvnode.shell.disk.keyfilter import KeyFilter
from kvnode.shell.disk.memtable import Emptied, Memtable
from kvnode.shell.disk.space import DiskSpace
from kvnode.shell.sqlite.layers import Summary
from kvnode.shell.sqlite.steps import (
    DueEntries,
)
from kvnode.shell.store import StoreFailed
from kvnode.shell.wake import Wake


class Flush(Struct, frozen=True, eq=False):
    """One memtable on its way to the table."""

    memtable: Memtable
    tree: HashTree
    """The live tree. For a page that has changed since the freeze, the memtable's `pages` has the
    old one."""
    mark: int
    """The last log batch that this memtable or an earlier one holds. It holds nothing of a later one."""
    number: int
    """A number that is never used again. Once it can be read in the table, the whole flush can."""
    summary: Summary

    @property
    def first_marks(self) -> dict[str, int]:
        """The meta of its first transaction (`steps.py`)."""
        return self.summary.counters | {
            "target": self.mark,
            "saved_slots": self.memtable.saved_slots,
        }

    @property
    def last_marks(self) -> dict[str, int]:
        """The meta of its last one."""
        return {"mark": self.mark, "flush": self.number, "target": 0, "flushing": 0}


class NewRows(Struct, frozen=True):
    """Rows of an intake whose keys the table does not know."""

    rows: CheckedRows
    leaves: dict[bytes, int]
    """Key -> its leaf."""
    pages: dict[int, bytes]
    """Slot -> its saved leaves with these rows."""
    key_filter: KeyFilter
    """A copy of the live one, with these rows."""
    counters: dict[str, int]
    """The table's counters with these rows."""

    @property
    def size(self) -> int:
        """About the bytes that they will take."""
        values = sum(len(held.blob) for held in self.rows.records.values())
        values += sum(map(len, self.rows.registers.values()))
        return values + 4 * sum(map(len, self.leaves)) + 64 * len(self.leaves)


FlusherJob = Flush | list[Emptied] | Callable[["FlushThread"], None]


class FlushThread(Thread, ABC):
    """The one thread that writes to the table."""

    def __init__(self, wake: Wake, space: DiskSpace) -> None:
        super().__init__(name="flusher", daemon=True)
        self._space = space
        self._wake = wake
        self._jobs: SimpleQueue[FlusherJob | None] = SimpleQueue()
        self.stopping = Event()
        self.finished: SimpleQueue[Flush] = SimpleQueue()
        self.failure = ""
        """Why nothing more can be flushed; empty while all is well."""
        self.fill = 0.0
        """How full the next memtable is; at 1 it is due to be flushed. The loop keeps this current."""
        self.late = 0.0
        """How much fuller than that the frozen one had become, because the last flush was not done."""
        self.served = False
        """Whether the loop has read or written a key since the last rest. The loop sets it."""
        self.slow_commits = 0
        """How many commits of the log were slower than usual. The loop keeps this current."""
        self.sparse = False
        """Whether many rows have gone since the table was last repacked. The loop sets it."""
        self._saved_filter: KeyFilter | None = None
        self._flushing = False
        self._rested = 0.0
        """This thread's CPU time at its last rest."""

    # ---- what the loop calls ---------------------------------------------------------------

    def flush(self, job: Flush) -> None:
        """Copy this memtable to the table. It is put into `finished` when it is there."""
        self._jobs.put(job)

    def call(self, work: Callable[[FlushThread], None]) -> None:
        """Do this on the thread, after all earlier jobs, and then wake the loop."""
        self._jobs.put(work)

    def forget(self, parts: list[Emptied]) -> None:
        """Free the memory of dicts that nobody reads any more."""
        self._jobs.put(parts)

    def stop(self, seconds: float) -> bool:
        """Leave a flush where it is and close the file. False if that did not happen in time."""
        self.stopping.set()
        self._jobs.put(None)
        if self.is_alive():
            self.join(seconds)
            return not self.is_alive()
        return self._close(seconds)

    # ---- the thread ------------------------------------------------------------------------

    def run(self) -> None:
        """Do the jobs until told to stop."""
        try:
            while (job := self._next_job()) is not None and not self.stopping.is_set():
                self._flushing, self._rested = not callable(job), time.thread_time()
                if isinstance(job, Flush):
                    self._write(job)
                elif callable(job):
                    job(self)
                    self._wake.ring()
                else:
                    for part in job:
                        self._empty(part)
                    self._reclaim()
                del job  # or its rows would stay in memory until the next one
        except StoreFailed as error:
            self._on_failure(error)
        except BaseException as error:  # a bug of ours: the loop must hear of it
            self.failure = f"the flusher stopped: {error!r}"
            raise
        finally:
            self._close(config.STOP_S_MAX)
            self._wake.ring()

    def _on_failure(self, error: StoreFailed) -> None:
        self.failure = str(error)

    def _next_job(self) -> FlusherJob | None:
        return self._jobs.get()

    @abstractmethod
    def _write(self, job: Flush) -> None:
        """Do a flush, and put it into `finished` once it is durable. Raises `StoreFailed`."""

    @abstractmethod
    def insert(self, new: NewRows, rest: Resting) -> bool:
        """Add all these rows durably; or none, and return False. Raises `StoreFailed`."""

    @abstractmethod
    def index_due(
        self, registers: bool, entries: DueEntries, fact: tuple[str, bytes], marks: dict[str, int]
    ) -> None:
        """Commit a step of `migration.py`, before the thread starts. Raises `StoreFailed`."""

    def _filter_rows(self, key_filter: KeyFilter) -> dict[int, bytes]:
        """The rows of a copy of the key filter that have changed since it was saved last, by slot."""
        earlier, self._saved_filter = self._saved_filter, key_filter
        changed = self._saved_filter.changed_since(earlier)
        return {FILTER_SLOT + n: encode_filter(n, chunk) for n, chunk in changed.items()}

    def _rest(self) -> None:
        """Leave the time to requests, if some come and this thread has had a burst of work."""
        used = time.thread_time() - self._rested
        if used < config.FLUSH_BURST_S:
            return
        self._rested += used
        for _ in range(config.FLUSH_RESTS_MAX):
            if not (self.served and self._flushing and (spare := 1 - self.fill - self.late) > 0):
                return
            self.served, slow = False, self.slow_commits
            self.stopping.wait(used * config.FLUSH_REST_FACTOR * spare)
            if self.slow_commits == slow:
                return

    def _reclaim(self) -> None:
        """Give back the space of what a flush has deleted, until the next job comes."""

    def _close(self, seconds: float) -> bool:
        """Close what this thread has open. False if that did not happen in time."""
        return True

    def _empty(self, part: Emptied) -> None:
        while part and not self.stopping.wait(config.FORGET_PAUSE_S):
            for _ in range(min(config.FORGET_ROWS, len(part))):
                part.popitem()
            self._rest()
        part.clear()  # an empty dict keeps its table
