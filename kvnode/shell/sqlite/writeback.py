"""Incremental writeback: sends the pages of a large transaction to the disk a few at a time.

Promises: a commit is durable when `syncing_commit` ends, and the table when `checkpoint` returns; if that
fails, the WAL stays for the next start. Never: lets a transaction begin before the last one is synced.

The rows of an intake lie all over the table, so a few megabytes of them change a hundred megabytes of
pages. SQLite would sync those at once, and every sync of the log, so every client's write, would wait
behind them. RocksDB's `bytes_per_sync` has the same purpose.
"""

from __future__ import annotations

import ctypes
import os
import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from kvnode import config
from kvnode.shell.descriptors import wait_for_files
from kvnode.shell.disk.directory import PAGE_BYTES, TABLE, open_to_read
from kvnode.shell.disk.wal import wal_of
from kvnode.shell.disk.worker import CHECKPOINT, Worker, is_damage
from kvnode.shell.sqlite.steps import Rest
from kvnode.shell.store import DiskFull, FileDamaged

_LIBC = ctypes.CDLL(None, use_errno=True)
SYNC_EACH_COMMIT = "PRAGMA synchronous=FULL"
WRITE_AND_WAIT = 7
"""The three flags of `sync_file_range`."""


def write_range(descriptor: int, start: int, size: int) -> None:
    """Write the dirty pages of a range. That does not make them durable."""
    if _LIBC.sync_file_range(
        descriptor, ctypes.c_int64(start), ctypes.c_int64(size), WRITE_AND_WAIT
    ):
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))


def _sync_in_steps(descriptor: int, step: int, rest: Rest) -> None:
    for start in range(0, os.fstat(descriptor).st_size, step):
        write_range(descriptor, start, step)
        rest()
    os.fsync(descriptor)


class IncrementalWriteback:
    """The writeback of one table. Only the flusher's thread calls it."""

    def __init__(self, path: Path, worker: Worker) -> None:
        self._path = path
        self._worker = worker
        self._descriptors: list[int] = []
        """Of the table and its WAL. They stay open, because closing one would drop SQLite's locks."""
        self._reader: sqlite3.Connection | None = None
        """Open while the table or the WAL is not synced. Unless it is read-only, the last connection
        to close copies the WAL without checking it, and deletes it."""
        self.supported = False
        """Whether the system can write ranges: Linux can, but not every sandbox."""
        with suppress(AttributeError, OSError):
            for name in (path, wal_of(path)):
                self._descriptors.append(os.open(name, os.O_RDONLY))
            write_range(self._descriptors[0], 0, 1)
            self.supported = True

    @contextmanager
    def syncing_commit(self, rest: Rest) -> Iterator[None]:
        """Sync the WAL in place of SQLite, after the one transaction of the block. Raises `StoreFailed`.

        Writing it during the transaction would not help: once a page has left SQLite's cache twice, the
        commit rewrites the checksums of all later frames. Other connections see the commit at once,
        but nobody may rely on its rows until this ends.
        """
        with self._manual_sync("NORMAL"):
            yield
            _sync_in_steps(self._descriptors[1], config.WRITEBACK_BYTES, rest)

    def checkpoint(self, rest: Rest) -> None:
        """Copy the WAL into the table. Raises `StoreFailed`.

        SQLite's own sync is off for the copy. That is safe because a start after a crash reads the
        whole WAL, and only the next transaction writes over it.
        """
        with self._manual_sync("OFF"):
            pages = 0
            with suppress(DiskFull):  # the next checkpoint copies them
                _, _, pages = self._worker.ask(CHECKPOINT) or (0, 0, 0)
            self._sync_table(pages, rest)

    @contextmanager
    def _manual_sync(self, level: str) -> Iterator[None]:
        """Lower SQLite's sync level for a block that syncs by itself.

        Any error but `DiskFull` ends the flusher, and leaves `_reader` open.
        """
        wait_for_files()
        try:
            self._reader = open_to_read(self._path)
            self._reader.execute("PRAGMA schema_version").fetchall()
            self._worker.ask(f"PRAGMA synchronous={level}")
            yield
        except DiskFull:
            self._end_manual_sync()
            raise
        except (OSError, sqlite3.Error) as error:
            if is_damage(error):
                raise FileDamaged(str(error)) from error
            raise self._worker.fail(str(error)) from error
        self._end_manual_sync()

    def _end_manual_sync(self) -> None:
        self._worker.ask(SYNC_EACH_COMMIT)
        self._close_reader()

    def _close_reader(self) -> None:
        if self._reader is not None:
            self._reader.close()
            self._reader = None

    def _sync_table(self, pages: int, rest: Rest) -> None:
        table = self._descriptors[0]
        size = os.fstat(table).st_size
        steps = max(1, pages * PAGE_BYTES[TABLE] // config.WRITEBACK_BYTES)
        _sync_in_steps(table, max(config.WRITEBACK_BYTES, size // steps), rest)

    def close(self) -> None:
        """Call this after the worker has closed the table."""
        self._close_reader()
        while self._descriptors:
            os.close(self._descriptors.pop())
