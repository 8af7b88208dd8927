"""The rocksdb engine: the sqlite engine with another table, for data beyond memory.

Promises: commits, durabilities, lock and identity are those of the sqlite engine, because the log is
the same. A start does not read the records. Never: takes a table that lacks a flush for whole: the
log does not join on to it.

    submit ─► log.db ─► durable
         └──► memtable ─► frozen ─► flusher ─► table.rocks/ ─► the log is trimmed
"""

from __future__ import annotations

import time
from contextlib import closing, suppress
from pathlib import Path

from kvnode import config
from kvnode.shell.descriptors import can_open_files
from kvnode.shell.disk.directory import LOG, Directory, refusing_damage
from kvnode.shell.disk.presence import describe_loss
from kvnode.shell.rocks.database import Database
from kvnode.shell.rocks.flusher import RocksFlusher
from kvnode.shell.rocks.table import RocksTable, meta_of, meta_rows
from kvnode.shell.sqlite.engine import SqliteEngine
from kvnode.shell.store import StoreFailed

TIMESTAMP_GRAIN_S = 2
"""Two changes of a folder within this time may leave the same timestamp."""


class RocksDirectory(Directory):
    """A data directory that keeps its RocksDB open for as long as it is locked."""

    engine = "rocksdb"
    database: Database
    _opened = False
    _checked: tuple[int, int] | None = None
    """Inode and change time of the table's folder, as of which all its files were there."""

    def _open_files(self) -> None:
        with closing(self._open(LOG)) as log, refusing_damage(self.path):
            self.database, self._opened = Database(self.table), True
            its_disk_id = meta_of(self.database, "disk_id")
            self._identify(log, b"%d" % its_disk_id if its_disk_id else None)
        if not its_disk_id:
            taken = self.database.write(meta_rows({"disk_id": self.disk_id}))
            assert taken, "an empty RocksDB does not stall"
            self.database.sync()

    def _table_loss(self, *, table_open: bool) -> str:
        """A large table has thousands of files, so they are checked only after its folder has changed."""
        try:
            stat = self.table.stat()
            version = stat.st_ino, stat.st_ctime_ns
            if version == self._checked:
                return ""
            settled = time.time() - stat.st_ctime > TIMESTAMP_GRAIN_S
            files = self.database.live_files()
            if loss := self._table_files.loss([str(self.table), *files]):
                # A compaction may have ended meanwhile, and deleted its inputs.
                return loss if set(files).issubset(self.database.live_files()) else ""
        except OSError as error:
            return describe_loss(error.filename or str(self.table), error)
        self._checked = version if settled and can_open_files() else None
        return ""

    def release(self) -> None:
        """Close the database and unlock the directory. Safe to call twice."""
        if self._opened:
            self._opened = False
            with suppress(StoreFailed):  # the log still has all that was not synced
                self.database.close()
        super().release()


class RocksEngine(SqliteEngine):
    """An open data directory whose table is in RocksDB. Only the loop's thread calls it."""

    name = "rocksdb"
    can_rebuild = False
    _directory: RocksDirectory

    def _open_directory(self, path: Path, node: str) -> RocksDirectory:
        return RocksDirectory(path, node, self.durability, self._settings.disk_headroom_bytes)

    def _open_flusher(self) -> RocksFlusher:
        return RocksFlusher(self._directory.database, self.identity.boot, self._wake, self._space)

    def _bytes_to_come(self) -> int:
        # A compaction deletes its inputs only when its outputs are written.
        compacted = min(self._directory.database.file_bytes(), config.ROCKS_COMPACTION_BYTES)
        return 2 * super()._bytes_to_come() + compacted

    def _open_table(self) -> RocksTable:
        return RocksTable(self._directory.database, self.identity.boot, self.health)
