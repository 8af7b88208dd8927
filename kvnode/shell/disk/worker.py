"""One SQLite file, written through sqlitedict's worker thread, with a fence around its traps.

Promises: journal and sync level are what was asked for, read back and checked; a failed statement,
a failed commit and a dead worker are each noticed, and never forgotten; every wait has an end.
A statement that found no room is no such failure: its caller is told, and may send it again.
Never: pickles, retries anything that failed, or lets two threads of ours talk to one worker.

The traps (sqlitedict 2.1.0; each was seen by running it), and what is done about them:

- It sets `synchronous=OFF`. The level is set again and read back.
- A `commit()` that fails kills its thread, and the caller waits for ever. It is never called. In
  autocommit mode each statement commits by itself; otherwise `COMMIT` is sent as a statement. Both
  fail as a statement does, and the thread survives that.
- It reports a failed statement once, to the next caller, and then forgets it. So statements are put
  into its queue directly, and each one's error is taken on its own thread. `failure` keeps it.
- It keeps only a weak reference to the queue for an answer. It is given a strong one.
- Its queue has a lock that both threads want, so each statement wakes the thread twice. Another one
  takes its place.
- SQLite drops the error of an automatic checkpoint. These are off, and checkpoints are asked for by
  name.
"""

from __future__ import annotations

import errno
import logging
import sqlite3
from collections.abc import Callable
from functools import partial
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Any

from sqlitedict import SqliteDict

from kvnode import config
from kvnode.shell.store import WAY_OUT, DiskFull, FileDamaged, StoreFailed

REMEDY = "no more writes can be acknowledged; check the disk's free space and health, then restart the node"
DAMAGED = f"the file is damaged. {WAY_OUT}"
LOCKED = "another program has locked this database; close that program, then restart the node"
CHECKPOINT = "PRAGMA wal_checkpoint(PASSIVE)"
FULL_FSYNC = "PRAGMA fullfsync=ON"
"""On macOS a plain fsync leaves the data in the cache of the drive. Other systems ignore this."""
NO_TEMP_FILES = "PRAGMA temp_store=MEMORY"
"""Or SQLite would write pages of the table to the system's temporary folder, to undo a statement."""
BAD_CONTENT = (
    sqlite3.SQLITE_ERROR,
    sqlite3.SQLITE_CORRUPT,
    sqlite3.SQLITE_NOTADB,
    sqlite3.SQLITE_CONSTRAINT,
    sqlite3.SQLITE_MISMATCH,
    sqlite3.SQLITE_TOOBIG,
)
"""Errors that our statements get only from a damaged file: a bad schema makes "no such column"."""
BAD_SECTOR = ("SQLITE_IOERR_READ", "SQLITE_IOERR_CORRUPTFS")
LEVELS = {"FULL": 2, "NORMAL": 1, "OFF": 0}
"""Sync level -> what SQLite answers when it is asked for it."""
PendingAnswer = Callable[[], tuple[Any, ...] | None]
"""Waits for a statement, and returns or raises as `Worker.ask` does. Call it once."""

# Every failure is raised as `StoreFailed`. sqlitedict would print a stack trace of it, too.
logging.getLogger("sqlitedict").propagate = False
logging.getLogger("sqlitedict").addHandler(logging.NullHandler())


def is_full(error: BaseException) -> bool:
    """Whether SQLite found no room for a write. A failed sync is another error."""
    if isinstance(error, OSError):
        return error.errno == errno.ENOSPC
    return getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL


def is_locked(error: BaseException) -> bool:
    """Whether SQLite gave up waiting for another connection. A node has one writer for each file."""
    return getattr(error, "sqlite_errorcode", 0) & 0xFF == sqlite3.SQLITE_BUSY


def is_damage(error: BaseException) -> bool:
    """Whether an error comes from what is in a file, and not from the state of the machine."""
    code = getattr(error, "sqlite_errorcode", None)
    if code is None:  # text that is no UTF-8, or a size that no memory has
        return isinstance(error, sqlite3.OperationalError | ValueError | MemoryError)
    return code & 0xFF in BAD_CONTENT or getattr(error, "sqlite_errorname", "") in BAD_SECTOR


def _same(value: bytes) -> bytes:
    return value


class StatementResult:
    """Stands where sqlitedict expects a queue for the rows of one statement, on the worker's thread."""

    def __init__(self, ended: Callable[[], bool], tell: Callable[[], None]) -> None:
        self._ended = ended
        self._tell = tell
        self.rows: list[tuple[Any, ...]] = []
        self.ended = False
        self.full = False
        """Whether the statement found no room on the disk."""

    def put(self, row: object) -> None:
        """Take a row, or the mark of the end."""
        if isinstance(row, tuple):
            self.rows.append(row)
        else:
            self.full = self._ended()
            self.ended = True
            self._tell()


class Worker:
    """A file, and the thread that writes it. One thread of ours calls it."""

    def __init__(self, path: Path, synchronous: str, *, autocommit: bool) -> None:
        """Open a file that `Directory` has made. With `autocommit` each statement is a transaction.

        Raises `StoreFailed`.
        """
        self._path = path
        self.failure = ""
        """Why nothing more can be written; empty while all is well. It is never reset."""
        self.damage = ""
        """SQLite's message, if that is because the file is damaged."""
        try:
            self._dict: Any = SqliteDict(
                str(path),
                tablename="meta",
                journal_mode="WAL",
                autocommit=autocommit,
                outer_stack=False,
                encode=_same,
                decode=_same,
            )
        except (sqlite3.Error, OSError, RuntimeError) as error:
            cause = f": {LOCKED}" if is_locked(error) else ""
            raise StoreFailed(f"{path} cannot be opened ({error}){cause}") from error
        self._conn = self._dict.conn
        self._use_quick_queue()
        self._set_up(synchronous)

    def _use_quick_queue(self) -> None:
        """Have the thread take its statements from a queue that wakes it once for each."""
        slow, self._conn.reqs = self._conn.reqs, SimpleQueue()
        # The thread may wait at the old one, and turns to the new one after a statement from there. If
        # it is here already, nobody reads that statement: it must be one that does nothing.
        slow.put(("SELECT 1", (), None, None))

    def _set_up(self, synchronous: str) -> None:
        self.ask("PRAGMA wal_autocheckpoint=0")
        self.ask("PRAGMA secure_delete=OFF")
        self.ask(FULL_FSYNC)
        self.ask(NO_TEMP_FILES)
        self.ask(f"PRAGMA journal_size_limit={config.WAL_BYTES_KEPT}")
        self.ask(f"PRAGMA synchronous={synchronous}")
        found = self.ask("PRAGMA synchronous"), self.ask("PRAGMA journal_mode")
        if found != ((LEVELS[synchronous],), ("wal",)):
            self.close(config.STOP_S_MAX)
            raise StoreFailed(
                f"{self._path}: SQLite runs with {found}, not in WAL mode at {synchronous}"
            )

    # ---- statements ------------------------------------------------------------------------

    def run(self, sql: str, args: tuple[object, ...] = ()) -> None:
        """Queue a statement that may as well find no room. Raises `StoreFailed` when an earlier one
        is known to have failed.
        """
        self.begin(sql, args, _ignore)

    def begin(
        self, sql: str, args: tuple[object, ...], tell: Callable[[], None]
    ) -> StatementResult:
        """Queue a statement. `tell` is called on the worker's thread when it has returned.

        If it failed, `check` or its result's `full` says so before `tell` is called.
        """
        self.check()
        result = StatementResult(self._ended, tell)
        self._conn.reqs.put((sql, args, lambda: result, None))
        return result

    def ask(self, sql: str, args: tuple[object, ...] = ()) -> tuple[Any, ...] | None:
        """The first row of an answer; None where there is none. Raises `StoreFailed`, or `DiskFull`."""
        return self.submit(sql, args)()

    def submit(self, sql: str, args: tuple[object, ...] = ()) -> PendingAnswer:
        """`ask` without waiting. A statement that fails may end its transaction, so wait for its answer
        before the next one that writes.
        """
        ended: SimpleQueue[None] = SimpleQueue()
        return partial(self._answer, self.begin(sql, args, lambda: ended.put(None)), ended)

    def _answer(self, result: StatementResult, ended: SimpleQueue[None]) -> tuple[Any, ...] | None:
        waited = 0.0  # not by a clock, which goes on while this process is stopped (SIGSTOP)
        while True:
            try:
                ended.get(timeout=config.WORKER_LOOK_S)
            except Empty:
                self.check()
                waited += config.WORKER_LOOK_S
                if waited > config.COMMIT_S_MAX:
                    raise self.fail(f"it has not answered for {config.COMMIT_S_MAX} s") from None
                continue
            self.check()
            if result.full:
                raise self.no_room()
            return result.rows[0] if result.rows else None

    def _ended(self) -> bool:
        """Note how a statement has ended. True if it found no room. Runs on the worker's thread."""
        failed, self._conn.exception = self._conn.exception, None
        if failed and is_full(failed[1]):
            return True
        if failed:
            if is_damage(failed[1]) and not self.failure:
                self.damage = str(failed[1]) or repr(failed[1])
            self.fail(str(failed[1]), LOCKED if is_locked(failed[1]) else REMEDY)
        return False

    # ---- failure and the end ---------------------------------------------------------------

    def check(self) -> None:
        """Raise `StoreFailed` if a statement has ever failed, or the worker is gone."""
        if self.failure:
            raise (FileDamaged if self.damage else StoreFailed)(self.failure)
        if not self._conn.is_alive():
            raise self.fail("its writer thread has died")

    def no_room(self) -> DiskFull:
        """The error for a statement that found the disk full."""
        return DiskFull(self._say("database or disk is full"))

    def fail(self, why: str, remedy: str = REMEDY) -> StoreFailed:
        """Give up for good. Returns the error to raise."""
        if not self.failure:
            self.failure = self._say(why, remedy)
        return StoreFailed(self.failure)

    def _say(self, why: str, remedy: str = REMEDY) -> str:
        return (
            f"a write to {self._path} failed ({why}): {DAMAGED if 'malformed' in why else remedy}"
        )

    def close(self, seconds: float) -> bool:
        """Finish what was queued and close the file. False if it did not end in time.

        An open transaction is rolled back.
        """
        self._dict.close(force=True)  # without `force` it would wait for ever for a dead worker
        self._conn.join(seconds)
        return not self._conn.is_alive()


def _ignore() -> None:
    """Stands where nobody waits for the answer."""
