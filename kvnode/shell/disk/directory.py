"""The data directory: it has one owner at a time, and its files are checked before they are
trusted.

Promises: it refuses, each with one clear sentence: a second process, the directory of another node
or engine, a newer format, a corrupt log, and files that do not belong together. The boot number is
durable, and outside any WAL, before anything else is written. Below durability `fsync` it is known
whether the last end may have lost acknowledged writes. If it may, a log whose tail is missing or torn
counts as whole.
Never: repairs anything: it tells the engine of a damaged table.
"""

from __future__ import annotations

import contextlib
import errno
import fcntl
import os
import secrets
import shutil
import sqlite3
from collections.abc import Iterator, Mapping
from pathlib import Path

import msgspec

from kvnode import config
from kvnode.core.values.store import CUT
from kvnode.protocol.ring import Ring
from kvnode.shell.disk.format import FORMAT, UNSEALED, Damaged, decode_meta, encode_meta
from kvnode.shell.disk.presence import WatchedFiles
from kvnode.shell.disk.space import RESERVE, DiskSpace
from kvnode.shell.disk.wal import real_file, wal_frames, wal_of
from kvnode.shell.disk.worker import (
    FULL_FSYNC,
    LOCKED,
    NO_TEMP_FILES,
    is_damage,
    is_full,
    is_locked,
)
from kvnode.shell.store import WAY_OUT, FileDamaged, Identity, StoreFailed, StoreLocked

LOG, TABLE = "log.db", "table.db"
TABLES = {"sqlite": TABLE, "rocksdb": "table.rocks"}
"""Engine -> the name of its table. By that name a directory tells which engine made it."""
NEW, REBUILT, OLD = ".new", ".rebuilt", ".old"
"""The endings of a rebuild's files, beside the real table. `OLD` has a number after it: a table that a
rebuild has replaced (`rebuild/oldtables.py`)."""
RESTORED_MARK = "restored"
"""The file that `kvnode mark-restored` leaves for the next start."""
FACTS = "facts"
"""Meta of the log: `SavedFacts`. Without it the facts are in the table, as up to format 4."""
FLUSH_MARKS = ("mark", "target", "saved_slots", "flushing")
"""Meta of the table: how far it holds the log (`sqlite/steps.py`). One that is missing is damage."""
COUNTERS = (
    "keys",
    "value_bytes",
    "registers",
    "tombstones",
    "tombstone_key_bytes",
    "collection_pages",
)
WITH_DUE_INDEX = 4
SCHEMAS = {
    LOG: ("CREATE TABLE IF NOT EXISTS log (n INTEGER PRIMARY KEY, batch BLOB NOT NULL)",),
    TABLE: (
        "CREATE TABLE IF NOT EXISTS kv (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID",
        "CREATE TABLE IF NOT EXISTS places (leaf INTEGER, key BLOB, PRIMARY KEY (leaf, key)) "
        "WITHOUT ROWID",
        "CREATE TABLE IF NOT EXISTS leaves (slot INTEGER PRIMARY KEY, hashes BLOB NOT NULL)",
        "CREATE TABLE IF NOT EXISTS hints"
        " (owner TEXT, key BLOB, value BLOB NOT NULL, PRIMARY KEY (owner, key)) WITHOUT ROWID",
        "CREATE TABLE IF NOT EXISTS facts (name TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT "
        "ROWID",
        "CREATE TABLE IF NOT EXISTS registers (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT "
        "ROWID",
        "CREATE TABLE IF NOT EXISTS pieces (id INTEGER PRIMARY KEY, piece BLOB NOT NULL)",
        "CREATE TABLE IF NOT EXISTS due (register INTEGER, key BLOB, dead INTEGER, at INTEGER,"
        " PRIMARY KEY (register, key)) WITHOUT ROWID",
        "CREATE INDEX IF NOT EXISTS due_times ON due (register, dead, at)",
    ),
}
READ_AT_START = ("meta", "facts", "hints", "leaves")
"""The parts of the table whose structure a start checks. The scrubber reads the others."""
META = "CREATE TABLE IF NOT EXISTS meta (key TEXT PRIMARY KEY, value BLOB)"
LOG_PAGE_BYTES = 4096
"""A commit writes whole pages, and mostly it has little to write: small pages cost the least."""
PAGE_BYTES = {LOG: LOG_PAGE_BYTES, TABLE: 8192}
DISK_ID_BITS = 63
BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
ENDS_WITH = "ends_with"
"""Meta of the log: whose end may lose acknowledged writes, the process's or the machine's. It is
empty at `fsync`, and after a clean end."""
PROCESS = b"process"
UNESCAPED, WITH_DATABASES = "unescaped", 3
"""The meta value that is 1 until `escaping.py` is done with a directory of a format below this one."""


class Directory:
    """An open, locked, checked data directory."""

    engine = "sqlite"

    def __init__(self, path: Path, node: str, durability: str, headroom_bytes: int) -> None:
        """Open and lock the directory, or create it. Raises `StoreFailed`."""
        refuse_old_sqlite()
        self.path = path
        self.damage = ""
        """Why the table cannot be opened before it is rebuilt; empty if it can."""
        self._migrated = False
        """Whether the facts are beside the log. Then the table has today's format, too."""
        self.table = path / TABLES[self.engine]
        self._real_table = real_file(self.table)
        self.new_table = Path(f"{self._real_table}{NEW}")
        self.rebuilt_table = Path(f"{self._real_table}{REBUILT}")
        self._log_wal, self._table_wal = str(wal_of(path / LOG)), str(wal_of(self.table))
        self._log_files = WatchedFiles()
        self._table_files = WatchedFiles()
        self._disk_bytes = 0
        self.node = node
        self.disk_id = 0
        self.boot = 0
        self.cut = 0
        """The last boot that began after an end which may have lost acknowledged writes; 0 for
        none."""
        self.unescaped = False
        """Whether it was made without databases, and its keys have not been looked at since."""
        self._outlives = {"fsync": b"", "os": life_of_machine(), "none": PROCESS}[durability]
        self.ring = b""
        """The ring last saved, encoded; empty in a new directory."""
        try:
            make_durably(path)
            self._lock = os.open(path / "lock", os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        except OSError as error:
            raise StoreFailed(f"cannot use data directory {path}: {error.strerror}") from error
        self._take_lock()
        with contextlib.ExitStack() as undo:
            undo.callback(self.release)
            self._refuse_other_engines()
            with refusing_damage(path):
                self.space = DiskSpace(path, headroom_bytes)
            self._open_files()
            undo.pop_all()

    def _take_lock(self) -> None:
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            holder = os.pread(self._lock, 32, 0).decode(errors="replace").strip()
            os.close(self._lock)
            raise StoreLocked(
                f"{self.path} is in use by another kvnode (pid {holder or 'unknown'})"
            ) from error
        with contextlib.suppress(OSError):  # on a full disk the message will lack the pid
            os.ftruncate(self._lock, 0)
            os.pwrite(self._lock, f"{os.getpid()}\n".encode(), 0)

    # ---- the files -------------------------------------------------------------------------

    def _refuse_other_engines(self) -> None:
        for engine, table in TABLES.items():
            if engine != self.engine and (self.path / table).exists():
                raise StoreFailed(
                    f"{self.path} was created with engine {engine}, not {self.engine}: "
                    f"start with --engine {engine}, or name another directory"
                )

    def _open_files(self) -> None:
        """Check both files, then find out whose they are."""
        with contextlib.closing(self._open(LOG)) as log, refusing_damage(self.path):
            self._migrated = read_meta(log, FACTS) is not None
            self._restart_rebuild_beside_link()
            self.install_rebuilt()
            try:
                with contextlib.closing(self._open(TABLE)) as table, refusing_damage(self.table):
                    self._join(log, table)
            except FileDamaged as error:
                if not self._migrated:
                    raise
                self.damage = str(error.__cause__)
                if not self.boot:
                    self._identify(log, None)

    def _join(self, log: sqlite3.Connection, table: sqlite3.Connection) -> None:
        missing = [name for name in FLUSH_MARKS if read_meta(table, name) is None]
        self._identify(log, read_meta(table, "disk_id"))
        write_meta(table, dict.fromkeys(missing, 0) | {"format": FORMAT, "disk_id": self.disk_id})
        checkpoint_if_room(table, "TRUNCATE")

    def _restart_rebuild_beside_link(self) -> None:
        """A rebuild that was left beside a link, and not beside its target, begins again there."""
        for ending in (NEW, REBUILT) if self._real_table != self.table else ():
            left = Path(f"{self.table}{ending}")
            if left.exists():
                self.new_table.touch()
                sync_path(self.new_table.parent)
                left.unlink()

    def install_rebuilt(self) -> None:
        """Change to a rebuilt table, if there is one, and keep the old one, which nobody has open.
        A link to the table stays as it is. Raises `OSError`.
        """
        if not self.rebuilt_table.exists():
            return None
        self._table_files = WatchedFiles()
        table = self._real_table
        if table.exists():
            number = max(map(_number_of, self.old_tables()), default=0) + 1
            old = Path(f"{table}{OLD}{number}")
            Path(f"{table}-shm").unlink(missing_ok=True)
            with contextlib.suppress(FileNotFoundError):
                Path(self._table_wal).replace(f"{old}-wal")
            sync_path(table.parent)  # the old WAL must never meet the new table
            try:
                table.replace(old)
            except OSError as error:
                if error.errno != errno.EBUSY:
                    raise
                return self._overwrite_mounted(old)
            sync_path(table.parent)
        return rename_durably(self.rebuilt_table, table)

    def _overwrite_mounted(self, old: Path) -> None:
        """A table that is a mount point cannot be renamed, so the contents move. The rebuilt file stays
        until the end, and a start after a crash copies it again.
        """
        table, copy = self._real_table, Path(f"{old}-copy")
        shutil.copyfile(table, copy)
        rename_durably(copy, old)
        shutil.copyfile(self.rebuilt_table, table)
        sync_path(table)
        self.rebuilt_table.unlink()
        sync_path(table.parent)

    def old_tables(self) -> list[Path]:
        """The tables that rebuilds have replaced, the newest first."""
        found = [
            file
            for table in {self.table, self._real_table}
            if table.parent.is_dir()
            for file in table.parent.iterdir()
            if _number_of(file) and file.stem == table.name
        ]
        return sorted(found, key=_number_of, reverse=True)

    def _open(self, name: str) -> sqlite3.Connection:
        """Create a file with its tables, or check the existing one."""
        file = self.path / name
        with refusing_damage(file), contextlib.ExitStack() as undo:
            frames = wal_frames(wal_of(file))
            in_use = name == TABLE and self._migrated and file.exists() and file.stat().st_size
            if in_use:
                check_header(file)
            connection = sqlite3.connect(file, isolation_level=None)
            undo.callback(connection.close)
            connection.execute("PRAGMA wal_autocheckpoint=0")
            connection.execute("PRAGMA synchronous=FULL")
            connection.execute(FULL_FSYNC)
            connection.execute(NO_TEMP_FILES)
            if in_use:
                check_table(connection)
            if connection.execute("SELECT count(*) FROM sqlite_master").fetchone()[0]:
                self._check(connection, file)
                # A table that has lost commits does not join on to the log, so its check can wait.
                read = checkpoint_if_room(connection, "PASSIVE", needed=name == LOG)
                rotten = read is not None and frames.rotten(read)
                if rotten and not (name == LOG and self._may_lack(connection)):
                    raise StoreFailed(
                        f"{wal_of(file)} is damaged before its end: some commits are lost. {WAY_OUT}"
                    )
            elif frames.commits or not frames.sound:
                raise StoreFailed(f"{file} is empty, but its WAL is not. {WAY_OUT}")
            connection.execute(f"PRAGMA page_size={PAGE_BYTES[name]}")
            if name == TABLE and not connection.execute("PRAGMA page_count").fetchone()[0]:
                connection.execute("PRAGMA auto_vacuum=INCREMENTAL")
            # It commits after its row: only reading to the end raises a failed commit.
            connection.execute("PRAGMA journal_mode=WAL").fetchall()
            for statement in (*SCHEMAS[name], META):
                connection.execute(statement)
            undo.pop_all()
        return connection

    def _may_lack(self, log: sqlite3.Connection) -> bool:
        """Whether the log may lack its end: it was written below `fsync`, and its process or
        machine did not end well.
        """
        outlived = read_meta(log, ENDS_WITH)
        if outlived is None:  # made by a kvnode that did not note it
            return bool(self._outlives)
        return bool(outlived) and (outlived == PROCESS or outlived != life_of_machine())

    def _check(self, connection: sqlite3.Connection, file: Path) -> None:
        """Refuse a format that is not ours, before anything else is tried. Then refuse a corrupt
        file.
        """
        known = connection.execute(
            "SELECT count(*) FROM sqlite_master WHERE name='meta'"
        ).fetchone()[0]
        found = int(read_meta(connection, "format") or FORMAT) if known else FORMAT
        if not 1 <= found <= FORMAT:
            raise StoreFailed(
                f"{file} has format {found}, this kvnode reads format {FORMAT}: use a newer one. "
                "Nothing was changed. To go back to this version, start it on an empty directory, "
                "one node at a time, if its peers hold the data. Otherwise restore a backup"
            )
        if found < FORMAT and file.name == LOG:
            self._need_room_to_migrate(found)
        if known:
            kept = connection.execute("SELECT key, value FROM meta").fetchall()
            if found == UNSEALED:
                connection.execute("BEGIN IMMEDIATE")
                kept = [(name, encode_meta(name, row)) for name, row in [*kept, (UNESCAPED, b"1")]]
                connection.executemany("INSERT OR REPLACE INTO meta VALUES (?, ?)", kept)
                connection.execute(
                    "INSERT OR REPLACE INTO meta VALUES ('format', ?)", (b"%d" % FORMAT,)
                )
                connection.execute("COMMIT")
            for name, row in kept:
                # A damaged name must be noticed here: in a new directory it would just be missing.
                decode_meta(str(name), row)
        names = {name for (name,) in connection.execute("SELECT name FROM sqlite_master")}
        for part in ["1"] if file.name == LOG else sorted(names.intersection(READ_AT_START)):
            verdict = connection.execute(f"PRAGMA quick_check({part})").fetchone()[0]
            if verdict != "ok":
                raise Damaged(" ".join(verdict.split())[:200])

    def _need_room_to_migrate(self, found: int) -> None:
        needed = config.MIGRATION_ROOM_BYTES
        if found < WITH_DUE_INDEX:
            needed += int(self.disk_bytes() * config.MIGRATION_ROOM_SHARE)
        if (free := self.space.free_bytes()) < needed:
            raise StoreFailed(
                f"{self.path} needs {needed:,} free bytes to migrate from format {found} to {FORMAT}, and "
                f"has {free:,}. Nothing was changed: free some disk space, or start the earlier version"
            )

    # ---- whose it is -----------------------------------------------------------------------

    def _identify(self, log: sqlite3.Connection, its_disk_id: bytes | None) -> None:
        """Find out whose directory this is, and count the boot. Both are durable when this returns."""
        owner = (read_meta(log, "node") or self.node.encode()).decode(errors="replace")
        if owner != self.node:
            raise StoreFailed(
                f"{self.path} belongs to node {owner}, not {self.node}: name another directory"
            )
        # The log is written first. So a table that names a disk_id has, or had, a log that names
        # the same.
        disk_id = read_meta(log, "disk_id")
        if its_disk_id is not None and disk_id != its_disk_id:
            raise StoreFailed(f"{self.path}: {LOG} does not belong to {self.table.name}. {WAY_OUT}")
        self.disk_id = secrets.randbits(DISK_ID_BITS) if disk_id is None else int(disk_id)
        self.boot = int(read_meta(log, "boot") or b"0") + 1
        self.ring = read_meta(log, "ring") or b""
        lacks = read_meta(log, ENDS_WITH) is not None and self._may_lack(log)
        self.cut = self.boot if lacks else int(read_meta(log, CUT) or b"0")
        older = int(read_meta(log, "format") or FORMAT) < WITH_DATABASES
        self.unescaped = older or read_meta(log, UNESCAPED) == b"1"
        ours = {
            UNESCAPED: int(self.unescaped),
            "format": FORMAT,
            "node": self.node,
            "disk_id": self.disk_id,
            "boot": self.boot,
            CUT: self.cut,
        }
        write_meta(log, {**ours, ENDS_WITH: self._outlives.decode()})
        # It is written into the file itself: damage to a WAL may cost commits, but must not repeat
        # a boot number.
        log.execute("PRAGMA wal_checkpoint(TRUNCATE)")

    def identity(self) -> Identity:
        """The node, disk and boot of this directory, and its ring. Raises `StoreFailed`."""
        try:
            ring = msgspec.msgpack.decode(self.ring, type=Ring) if self.ring else None
        except msgspec.MsgspecError as error:
            raise StoreFailed(f"{self.path}: the ring in it cannot be read. {WAY_OUT}") from error
        return Identity(self.node, self.disk_id, self.boot, ring)

    # ---- the rest --------------------------------------------------------------------------

    def loss(self, *, table_open: bool) -> str:
        """Which of its data files is gone or replaced; empty if none. The log must be open.

        table_open: whether the table has its writer. SQLite may remove the WAL of one that has not.
        """
        log = f"{self.path}/{LOG}"
        loss = self._log_files.loss([str(self.path), log, self._log_wal])
        return loss or self._table_loss(table_open=table_open)

    def _table_loss(self, *, table_open: bool) -> str:
        table = str(self.table)
        return self._table_files.loss([table, self._table_wal] if table_open else [table])

    def disk_bytes(self) -> int:
        """The size of all its files but the reserve; the last known one if they cannot be listed."""
        try:
            files = [str(file) for file in self.path.iterdir() if file.name != RESERVE]
            if self.table.is_dir():
                files += [file.path for file in os.scandir(self.table)]
        except OSError:  # `loss` tells whether that matters
            return self._disk_bytes
        total = 0
        for file in {*files, self._log_wal, self._table_wal}:
            with contextlib.suppress(OSError):
                total += os.stat(file).st_size
        self._disk_bytes = total
        return total

    def release(self) -> None:
        """Unlock the directory. Safe to call twice."""
        if self._lock >= 0:
            os.close(self._lock)
            self._lock = -1


def _number_of(old_table: Path) -> int:
    ending = old_table.suffix.removeprefix(OLD)
    return int(ending) if ending.isdecimal() else 0


def refuse_old_sqlite() -> None:
    """Raise `StoreFailed` if this Python's SQLite lacks a statement that we use."""
    if sqlite3.sqlite_version_info < config.SQLITE_VERSION_MIN:
        least = ".".join(map(str, config.SQLITE_VERSION_MIN))
        raise StoreFailed(
            f"this Python uses SQLite {sqlite3.sqlite_version}, and kvnode needs {least} or newer. "
            "Nothing was changed"
        )


def check_header(file: Path) -> None:
    """Raise `Damaged` if SQLite would take the table for read-only, or for one without a WAL."""
    with file.open("rb") as table:
        if table.read(20)[16:] != PAGE_BYTES[TABLE].to_bytes(2) + b"\2\2":
            raise Damaged("its header is invalid")


def check_table(table: sqlite3.Connection) -> None:
    """Raise `Damaged` if a table of today's format lacks a part, which would be made anew and empty."""
    found = {sql for (sql,) in table.execute("SELECT sql FROM sqlite_master")}
    if not found.issuperset(sql.replace("IF NOT EXISTS ", "") for sql in (*SCHEMAS[TABLE], META)):
        raise Damaged("its schema is invalid")
    if any(read_meta(table, name) is None for name in FLUSH_MARKS):
        raise Damaged("the record of its last flush is missing")
    if not WITH_DUE_INDEX < int(read_meta(table, "format") or 0) <= FORMAT:
        raise Damaged("its format differs from that of the commit log")


@contextlib.contextmanager
def while_stopped(path: Path) -> Iterator[None]:
    """Keep the node of a directory from starting. Raises `StoreLocked` if it runs, or `OSError`."""
    with contextlib.ExitStack() as stack:
        # It may run as another user than the node, which could not open a new lock file.
        if (path / "lock").exists():
            lock = stack.enter_context((path / "lock").open("rb"))
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError as error:
                raise StoreLocked(f"{path} is in use: stop its node first") from error
        yield


def mark_restored(path: Path) -> None:
    """Declare that a stopped directory was put back from a copy. Raises `StoreFailed`."""
    try:
        if not (path / LOG).is_file():
            raise StoreFailed(f"{path} is not a data directory: it has no {LOG}")
        with while_stopped(path):
            (path / RESTORED_MARK).touch()
            sync_path(path)
    except OSError as error:
        raise StoreFailed(f"cannot mark {path}: {error.strerror}") from error


def checkpoint_if_room(
    connection: sqlite3.Connection, mode: str, *, needed: bool = False
) -> int | None:
    """Copy a WAL into its file. How many frames SQLite reads in it; None if the disk is full."""
    try:
        frames: int = connection.execute(f"PRAGMA wal_checkpoint({mode})").fetchone()[1]
    except sqlite3.OperationalError as error:
        if needed or not is_full(error):
            raise
        return None
    return frames


def open_to_read(file: Path) -> sqlite3.Connection:
    """A connection that cannot write. Only an address such as `file:/a/b?mode=ro` can ask for that,
    and in an address `#`, `?` and `%` of the path have to be escaped.
    """
    return sqlite3.connect(f"{file.absolute().as_uri()}?mode=ro", uri=True, isolation_level=None)


@contextlib.contextmanager
def refusing_damage(file: Path) -> Iterator[None]:
    """Turn an error of SQLite or the system about a file into one clear sentence."""
    try:
        yield
    except (sqlite3.DatabaseError, ValueError, MemoryError) as error:
        if is_damage(error):
            raise FileDamaged(f"{file} is damaged ({error}). {WAY_OUT}") from error
        remedy = (
            LOCKED
            if is_locked(error)
            else "check the disk's free space, permissions and health, then start the node again"
        )
        raise StoreFailed(f"{file} cannot be opened ({error}): {remedy}") from error
    except OSError as error:
        raise StoreFailed(f"{file} cannot be read ({error.strerror}). {WAY_OUT}") from error


def life_of_machine() -> bytes:
    """An id that stays the same until the machine restarts. So long, data that the kernel was
    handed is safe.

    Where the system has no such id, each end of the process may have been one of the machine.
    """
    try:
        return BOOT_ID.read_bytes().strip()
    except OSError:
        return PROCESS


def read_meta(connection: sqlite3.Connection, name: str) -> bytes | None:
    """A meta value; None where there is none. Raises `Damaged`."""
    row = connection.execute("SELECT value FROM meta WHERE key=?", (name,)).fetchone()
    return None if row is None else decode_meta(name, row[0])


def write_meta(connection: sqlite3.Connection, values: Mapping[str, object]) -> None:
    """Keep meta values, in one transaction."""
    connection.execute("BEGIN IMMEDIATE")
    for name, value in values.items():
        row = encode_meta(name, str(value).encode())
        connection.execute("INSERT OR REPLACE INTO meta VALUES (?, ?)", (name, row))
    connection.execute("COMMIT")


def make_durably(path: Path) -> None:
    """Make a directory whose name survives a power cut."""
    path = path.absolute()
    missing = [p for p in (path, *path.parents) if not p.exists()]
    path.mkdir(parents=True, exist_ok=True)
    for parent in {p.parent for p in missing}:
        sync_path(parent)


def rename_durably(file: Path, to: Path) -> None:
    """Rename a file within its directory. A power cut leaves it whole, under one of the names."""
    sync_path(file)
    file.replace(to)
    sync_path(to.parent)


def sync_path(path: Path) -> None:
    """Sync a file or a directory."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
