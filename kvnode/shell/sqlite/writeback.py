"""Incremental writeback: sends the pages of a large transaction to the disk a few at a time.

Promises: the table is durable when `checkpoint` returns; if it fails, the WAL stays for the next start.
Never: takes the place of a commit's sync.

The rows of an intake lie all over the table, so a few megabytes of them change a hundred megabytes of
pages. SQLite would sync those at once, and every sync of the log, so every client's write, would wait
behind them. RocksDB's `bytes_per_sync` has the same purpose.
"""

from __future__ import annotations

import ctypes
import os
import sqlite3
from contextlib import suppress
from pathlib import Path

from kvnode import config
from kvnode.shell.disk.directory import PAGE_BYTES, TABLE, open_to_read
from kvnode.shell.disk.worker import CHECKPOINT, Worker, is_damage
from kvnode.shell.sqlite.steps import Rest
from kvnode.shell.store import DiskFull, FileDamaged

_LIBC = ctypes.CDLL(None, use_errno=True)
WRITE_AND_WAIT = 7
"""The three flags of `sync_file_range`."""


def write_range(descriptor: int, start: int, size: int) -> None:
    """Write the dirty pages of a range; with size 0, up to the end. That does not make them durable."""
    if _LIBC.sync_file_range(
        descriptor, ctypes.c_int64(start), ctypes.c_int64(size), WRITE_AND_WAIT
    ):
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))


class IncrementalWriteback:
    """The writeback of one table. Only the flusher's thread calls it."""

    def __init__(self, path: Path, worker: Worker) -> None:
        self._path = path
        self._worker = worker
        self._descriptors: list[int] = []
        """Of the table and its WAL. They stay open, because closing one would drop SQLite's locks."""
        self._reader: sqlite3.Connection | None = None
        """Open while the table is not synced. The last connection to close deletes a WAL that has
        been copied, unless it is read-only."""
        self.supported = False
        """Whether the system can write ranges: Linux can, but not every sandbox."""
        with suppress(AttributeError, OSError):
            for name in (path, f"{path}-wal"):
                self._descriptors.append(os.open(name, os.O_RDONLY))
            write_range(self._descriptors[0], 0, 1)
            self.supported = True

    def write_wal(self) -> None:
        """Write what the open transaction has put into the WAL so far. Raises `StoreFailed`."""
        try:
            write_range(self._descriptors[1], 0, 0)
        except OSError as error:
            raise self._worker.fail(str(error)) from error

    def checkpoint(self, rest: Rest) -> None:
        """Copy the WAL into the table. Raises `StoreFailed`.

        SQLite's own sync is off for the copy. That is safe because a start after a crash reads the
        whole WAL, and only the next transaction writes over it.
        """
        try:
            self._reader = open_to_read(self._path)
            self._reader.execute("PRAGMA schema_version").fetchall()
            self._sync_table(self._copy_pages(), rest)
        except (OSError, sqlite3.Error) as error:
            if is_damage(error):
                raise FileDamaged(str(error)) from error
            raise self._worker.fail(str(error)) from error
        self._reader.close()
        self._reader = None

    def _copy_pages(self) -> int:
        pages = 0
        self._worker.ask("PRAGMA synchronous=OFF")
        with suppress(DiskFull):  # the next checkpoint copies them
            _, _, pages = self._worker.ask(CHECKPOINT) or (0, 0, 0)
        self._worker.ask("PRAGMA synchronous=FULL")
        return pages

    def _sync_table(self, pages: int, rest: Rest) -> None:
        table = self._descriptors[0]
        size = os.fstat(table).st_size
        steps = max(1, pages * PAGE_BYTES[TABLE] // config.WRITEBACK_BYTES)
        step = max(config.WRITEBACK_BYTES, size // steps)
        for start in range(0, size, step):
            write_range(table, start, step)
            rest()
        os.fsync(table)

    def close(self) -> None:
        """Call this after the worker has closed the table."""
        if self._reader is not None:
            self._reader.close()
            self._reader = None
        while self._descriptors:
            os.close(self._descriptors.pop())
