"""The salvage: copies each cell of a damaged table that passes a checksum into a new table.

Promises: its memory is a hash tree, a key filter and the log's rows, however large the table is.
Never: decides whether a row is current, or missing: `accounts.py` does.

A cell does not say which table it belongs to. The types of its columns narrow that down, and the
checksum decides, because each kind of row computes it over another name.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from zlib import crc32

from kvnode import config
from kvnode.core.values.due import record_due, register_due
from kvnode.core.values.hashtree import SLOT_LEAVES, leaf_hash, leaf_of
from kvnode.core.values.marks import weigh
from kvnode.core.values.store import GONE, Aside
from kvnode.protocol.types import NodeId
from kvnode.shell.disk import directory as files
from kvnode.shell.disk import format as rows
from kvnode.shell.disk.directory import FLUSH_MARKS
from kvnode.shell.disk.keyfilter import ANY_KEY, CHUNK_BYTES, CHUNKS, KeyFilter
from kvnode.shell.disk.log import LogReader
from kvnode.shell.disk.worker import FULL_FSYNC, NO_TEMP_FILES
from kvnode.shell.rebuild.pages import Cell
from kvnode.shell.sqlite.table import PIECES, whole_row

PLACE, RECORD, REGISTER, BAD_ROW = range(4)
"""What was found of a key. A bad row fails the checksums of both kinds."""
TABLE_OF = {RECORD: "kv", REGISTER: "registers"}
NO_BOOT, UNCOMPRESSED = 0, 1 << 62
SCRATCH = """
    CREATE TABLE scratch.found (leaf, key, kind, crc, entry, PRIMARY KEY (leaf, key, kind, crc))
        WITHOUT ROWID;
    CREATE TABLE scratch.large (key, first);
    CREATE TABLE scratch.used (first INTEGER PRIMARY KEY);
"""
FOUND = "INSERT OR IGNORE INTO found VALUES (?, ?, ?, ?, ?)"


def new_table(path: Path) -> sqlite3.Connection:
    """The new table, and beside it a scratch file without a name."""
    db = sqlite3.connect(path, isolation_level=None)
    scratch = path.with_name(f"{path.name}-scratch")
    db.execute(f"PRAGMA page_size={files.PAGE_BYTES[files.TABLE]}")
    db.execute("PRAGMA auto_vacuum=INCREMENTAL")
    db.execute("ATTACH ? AS scratch", (str(scratch),))
    for name in ("main", "scratch"):
        db.execute(f"PRAGMA {name}.journal_mode=OFF")
        db.execute(f"PRAGMA {name}.synchronous=OFF")
        db.execute(f"PRAGMA {name}.cache_size=-{config.REBUILD_CACHE_KB}")
    setup = NO_TEMP_FILES, FULL_FSYNC, "BEGIN", *files.SCHEMAS[files.TABLE], files.META, SCRATCH
    db.executescript(";".join(setup))
    scratch.unlink()
    return db


class Salvage:
    """What is left of one table."""

    def __init__(self, db: sqlite3.Connection) -> None:
        """`db` has the new table, and the tables of `SCRATCH`."""
        self.db = db
        self.meta: dict[str, int | None] = {}
        self.pages: dict[int, bytes | None] = {}
        """Slot -> its saved leaves. As in `meta`, None stands for two that differ."""
        self.key_filter = KeyFilter(bytearray([ANY_KEY]) * (CHUNKS * CHUNK_BYTES))
        """The saved one. A chunk that was not found lets every key through."""
        self.chunks: set[int] = set()
        self.from_log: set[tuple[int, bytes]] = set()
        """Kind and key of the rows that the log has written or dropped."""
        self.unsaved: set[int] = set()
        """Leaves whose saved hash may be of another time than their rows."""
        self.marks_lost = False
        self.outdated = False
        """Whether whole flushes may be missing, with their rows, places and leaves."""

    def take(self, cell: Cell) -> None:
        """Keep a cell if it is one of ours. The index of due rows is made anew from the rows."""
        with suppress(ValueError):
            match cell:
                case None, [bytes(key), bytes(row)]:
                    self._take_row(key, row, row)
                case None, [int(leaf), bytes(key)] if leaf == leaf_of(key):
                    self._note(key, PLACE)
                case None, [bytes(key), int(first)]:
                    self.db.execute("INSERT INTO large VALUES (?, ?)", (key, first))
                case None, [str(owner), bytes(key), bytes(row)]:
                    rows.decode_hint((NodeId(owner), key), row)
                    self.db.execute("INSERT OR IGNORE INTO hints VALUES (?,?,?)", (owner, key, row))
                case int(number), [None, bytes(row)]:
                    self._take_numbered(number, row)
                case int(), [str(name), bytes(row)]:
                    value = int(rows.decode_meta(name, row))
                    self.meta[name] = value if self.meta.get(name, value) == value else None

    def _take_numbered(self, number: int, row: bytes) -> None:
        """Saved leaves, a chunk of the key filter, or else a piece of a large row."""
        try:
            if number < rows.FILTER_SLOT:
                page = rows.decode_page(number, row)
                self.pages[number] = page if self.pages.get(number, page) == page else None
            else:
                self._take_chunk(number - rows.FILTER_SLOT, row)
        except rows.Damaged:
            self.db.execute("INSERT OR IGNORE INTO pieces VALUES (?, ?)", (number, row))

    def _take_chunk(self, number: int, row: bytes) -> None:
        chunk = rows.decode_filter(number, row)
        if number in self.chunks:
            self.key_filter.merge({number: bytearray(chunk)})
        else:
            self.key_filter.put(number, chunk)
        self.chunks.add(number)

    def _take_row(self, key: bytes, row: bytes, stored: bytes | int) -> bool:
        """Keep a record or a register. False if the row is neither."""
        try:
            register = rows.decode_register_row(key, row)
            kind, digest, due = REGISTER, weigh(register).mark, register_due(register)
        except rows.Damaged:
            try:
                held = rows.decode_row(key, row, NO_BOOT)
            except rows.Damaged:
                self._note(key, BAD_ROW)
                return False
            kind, digest, due = RECORD, held.digest, record_due(held)
        self._note(key, kind, crc32(row), leaf_hash([(key, digest)]))
        self.put_row(kind, key, stored)
        if due is not None:
            entry = kind == REGISTER, key, *due
            self.db.execute("INSERT OR REPLACE INTO due VALUES (?, ?, ?, ?)", entry)
        return True

    def _note(self, key: bytes, kind: int, crc: int = 0, entry: bytes = b"") -> None:
        self.db.execute(FOUND, (leaf_of(key), key, kind, crc, entry))

    def put_row(self, kind: int, key: bytes, stored: bytes | int) -> None:
        """Write a row of the new table."""
        self.db.execute(f"INSERT OR REPLACE INTO {TABLE_OF[kind]} VALUES (?, ?)", (key, stored))  # noqa: S608 -- one of two names

    def delete_row(self, kind: int, key: bytes) -> None:
        """Delete a row of the new table."""
        self.db.execute(f"DELETE FROM {TABLE_OF[kind]} WHERE key=?", (key,))  # noqa: S608 -- one of two names

    def join_pieces(self, go_on: Callable[[], None]) -> None:
        """Check the large rows, now that all their pieces are here. Delete the other pieces."""
        for key, first in self.db.execute("SELECT key, first FROM large"):
            if self._take_row(key, whole_row(self.db, first), first):
                self.db.execute("INSERT OR IGNORE INTO used VALUES (?)", (first,))
            go_on()
        self.db.execute("DELETE FROM pieces WHERE id - id % ? NOT IN used", (PIECES,))

    def follow_log(self, log: Path) -> dict[str, int]:
        """Make the rows as new as the saved leaves, which an interrupted flush has written first.
        Returns the marks of the new table. Raises `StoreFailed`.

        Without its marks nobody knows how far the table is. Then it gets all rows of the log, and
        their leaves are computed.
        """
        marks = {name: found for name in FLUSH_MARKS if (found := self.meta.get(name)) is not None}
        newer = rows.LogRow({}, Aside({}, {}))
        with LogReader(log) as reader:
            saved = reader.saved_facts()
            assert saved is not None, "a rebuild would lose the facts in the table"
            self.outdated = marks.get("mark", saved.mark) < saved.mark
            self.marks_lost = self.outdated or len(marks) < len(FLUSH_MARKS)
            unknown = self.marks_lost or marks["flushing"]
            if unknown:
                marks = dict.fromkeys(FLUSH_MARKS, 0) | {"mark": saved.mark}
            for number, _, batch in reader.batches(marks["mark"]):
                if not unknown and number > marks["target"]:
                    break
                newer.add(batch)
        assert newer.aside is not None
        for kind, keys in ((RECORD, newer.writes), (REGISTER, newer.aside.registers)):
            for key in keys:
                if unknown:
                    self.unsaved.add(leaf_of(key))
                if unknown or leaf_of(key) // SLOT_LEAVES < marks["saved_slots"]:
                    self._overwrite(kind, key, _row_in(newer, kind, key))
        if not (marks["mark"] or self.chunks or self.pages):
            self.key_filter = KeyFilter()  # nothing was flushed yet
        return marks

    def apply(self, batch: rows.LogRow) -> None:
        """Make the writes and drops of one batch of the log."""
        for key in batch.writes:
            self._overwrite(RECORD, key, _row_in(batch, RECORD, key))
        if batch.aside is not None:
            for key in batch.aside.registers:
                self._overwrite(REGISTER, key, _row_in(batch, REGISTER, key))

    def _overwrite(self, kind: int, key: bytes, row: bytes) -> None:
        self.from_log.add((kind, key))
        self.db.execute(
            "DELETE FROM found WHERE leaf=? AND key=? AND kind=?", (leaf_of(key), key, kind)
        )
        self.db.execute(
            "DELETE FROM pieces WHERE id IN (SELECT id FROM"  # noqa: S608 -- one of two names
            f" {TABLE_OF[kind]} CROSS JOIN pieces ON id >= value AND id < value + ?"
            " WHERE key=? AND typeof(value) = 'integer')",
            (PIECES, key),
        )
        self.delete_row(kind, key)
        if row:
            self._take_row(key, row, row)
            self._note(key, PLACE)


def _row_in(batch: rows.LogRow, kind: int, key: bytes) -> bytes:
    """The table row for a key of a batch; empty if the batch drops it."""
    if kind == REGISTER:
        assert batch.aside is not None
        register = batch.aside.registers[key]
        return register and rows.encode_register_row(key, register)
    held = batch.writes[key]
    return b"" if held is GONE else rows.encode_row(key, held, NO_BOOT, UNCOMPRESSED)
