"""One rebuild of a table: its room on the disk, its progress, and its thread.

Promises: the damaged file is replaced only by a complete and synced one, and a kill at any moment costs
only the work. Never: writes to the damaged file, or takes the room that the log needs.

    table.db.new       exists from when damage is known. A start that finds it begins again
    table.db.rebuilt   is complete. `Directory.install_rebuilt` renames it, also at a start
    table.db.oldN      is the damaged file after that (`oldtables.py`)

If `table.db` is a symbolic link, these files are beside its target, and begin with that one's name.
"""

from __future__ import annotations

import logging
import secrets
import sqlite3
import time
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from threading import Event, Thread

from kvnode import config
from kvnode.core.values.damage import (
    DAMAGED_LEAVES,
    LOST_LEAVES,
    REBUILD_ID,
    TableHealth,
    encode_leaves,
)
from kvnode.shell.descriptors import wait_for_files
from kvnode.shell.disk import directory as files
from kvnode.shell.disk.format import FORMAT, encode_fact
from kvnode.shell.disk.worker import is_full
from kvnode.shell.rebuild.accounts import LeafAccounts
from kvnode.shell.rebuild.pages import PageFile
from kvnode.shell.rebuild.salvage import Salvage, new_table
from kvnode.shell.sqlite import migration
from kvnode.shell.store import WAY_OUT, DiskFull, StoreFailed

SALVAGE_SHARE = 0.7
"""About this share of the time goes into reading the pages."""

log = logging.getLogger("kvnode")


class RebuildStopped(Exception):
    """The node stops."""


class PagesRecovered(Exception):
    """The disk reads pages again that this attempt has gone without."""


class Rebuild(Thread):
    """Makes `table.db.rebuilt`: by `build` before a node serves, or as a thread beside it."""

    def __init__(
        self, directory: files.Directory, health: TableHealth, stop_writer: Callable[[], bool]
    ) -> None:
        """`stop_writer` returns True once nothing writes to the table any more."""
        super().__init__(name="rebuild", daemon=True)
        self._directory = directory
        self._new = directory.new_table
        self._health = health
        self._stop_writer = stop_writer
        self._stopping = Event()
        self._next_look = self._next_log = 0.0
        self._patience_s = config.REBUILD_READ_PATIENCE_S
        self.failure = "the rebuild of the table has stopped because of a bug in kvnode"
        """Why the thread has ended without a new table; empty once it has one."""

    def run(self) -> None:
        """Build the table, as soon as there is room."""
        while not self._stopping.is_set():
            try:
                if self._stop_writer() and wait_for_files(self._stopping):
                    self.build()
                    self.failure = ""
                    return
            except DiskFull as error:
                self._health.waits = str(error)
                self._stopping.wait(config.REBUILD_RETRY_S)
            except (StoreFailed, RebuildStopped) as error:
                self.failure = str(error)
                return

    def stop(self, seconds: float) -> bool:
        """End the thread. False if that did not happen in time."""
        self._stopping.set()
        self.join(seconds)
        return not self.is_alive()

    def build(self) -> None:
        """Raises `DiskFull`, or another `StoreFailed`."""
        while True:
            with suppress(PagesRecovered):
                return self._attempt()

    def _wait_for_pages(self, source: PageFile) -> None:
        """Give read errors some time to pass. Raises `PagesRecovered` or `RebuildStopped`."""
        while source.unreadable and self._patience_s > 0:
            self._patience_s -= config.REBUILD_RETRY_S
            if self._stopping.wait(config.REBUILD_RETRY_S):
                raise RebuildStopped("the node stops")
            if source.has_recovered():
                raise PagesRecovered

    def _attempt(self) -> None:
        table = self._directory.table
        try:
            with ExitStack() as stack:
                self._discard()
                source = PageFile(table, files.PAGE_BYTES[files.TABLE], stack)
                self._need(int(source.used_bytes * config.REBUILD_ROOM_FACTOR))
                self._health.waits = ""
                self._fill(stack.enter_context(closing(new_table(self._new))), source)
            files.rename_durably(self._new, self._directory.rebuilt_table)
        except (sqlite3.Error, OSError) as error:
            if is_full(error):
                raise DiskFull(f"the disk is too full to rebuild {table.name}") from error
            raise StoreFailed(f"{table} cannot be rebuilt ({error}). {WAY_OUT}") from error
        finally:
            with suppress(OSError):
                if self._new.exists():
                    self._discard()

    def _discard(self) -> None:
        """Leave an empty file, which tells the next start of the damage."""
        self._new.write_bytes(b"")
        for ending in ("-wal", "-shm", "-journal", "-scratch"):
            self._new.with_name(self._new.name + ending).unlink(missing_ok=True)

    def _need(self, size: int) -> None:
        space = self._directory.space
        needed = size + space.headroom // 2
        if space.free_bytes(self._new.parent) < needed:
            raise DiskFull(
                f"the rebuild of the damaged {files.TABLE} needs {needed / 1e6:,.0f} MB of free disk "
                "space: free some, or replace the disk"
            )

    def _fill(self, db: sqlite3.Connection, source: PageFile) -> None:
        directory = self._directory
        salvage = Salvage(db)
        cells = 0
        for number in range(2, source.count + 1):
            for cell in source.cells(number):
                salvage.take(cell)
                cells += 1
            self._progress(SALVAGE_SHARE * number / source.count)
        if not cells or salvage.meta.get("disk_id") not in (None, directory.disk_id):
            self._wait_for_pages(source)
            raise StoreFailed(
                f"{directory.table} is damaged (it has no row of this node). {WAY_OUT}"
            )
        salvage.join_pieces(lambda: self._progress(SALVAGE_SHARE))
        marks = salvage.follow_log(directory.path / files.LOG)
        accounts = LeafAccounts(salvage, source)
        accounts.run(lambda done: self._progress(SALVAGE_SHARE + (1 - SALVAGE_SHARE) * done))
        if accounts.lost or accounts.hashes_lost:
            self._wait_for_pages(source)
        for name, fact in (
            (DAMAGED_LEAVES, encode_leaves(accounts.damaged)),
            (LOST_LEAVES, encode_leaves(accounts.lost)),
            (REBUILD_ID, secrets.token_bytes(8)),
        ):
            db.execute("INSERT INTO facts VALUES (?, ?)", (name, encode_fact(name, fact)))
        db.execute("COMMIT")
        db.execute("DETACH scratch")
        db.execute("PRAGMA synchronous=FULL")
        estimates = {name: salvage.meta.get(name) or 0 for name in files.COUNTERS}
        own = {"format": FORMAT, "disk_id": directory.disk_id, migration.STAGE: migration.DONE}
        files.write_meta(db, {**marks, **estimates, **own})
        db.execute("PRAGMA journal_mode=WAL").fetchall()
        lost = sum(map(int.bit_count, accounts.lost.values()))
        self._health.outcome = (
            f"restored {accounts.good_rows - accounts.logged_rows:,} rows from intact pages and "
            f"{accounts.logged_rows:,} from the commit log; {accounts.damaged_rows:,} must come from replicas"
            + (f"; {lost:,} key ranges may lack further rows" if lost else "")
        )

    def _progress(self, done: float) -> None:
        """Raises `RebuildStopped` or `DiskFull`."""
        now = time.monotonic()
        if now < self._next_look:
            return
        self._next_look = now + config.DISK_LOOK_S
        self._health.percent = int(100 * done)
        if self._stopping.is_set():
            raise RebuildStopped("the node stops")
        self._need(0)
        if now >= self._next_log:
            self._next_log = now + config.MIGRATION_LOG_S
            log.info(f"rebuilding the table: {done:.0%} done ({self._health.damage})")
