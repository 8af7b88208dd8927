"""The table, where records rest sorted by key, and the connection that reads it.

Promises: a row that fails its checksum is reported under its key; it is neither served nor skipped.
Any sign of a damaged B-tree is reported to `TableHealth`, so that the table is rebuilt.
Never: writes, or checkpoints: SQLite before 3.51.3 can corrupt a WAL that two connections reset.
"""

from __future__ import annotations

import contextlib
import sqlite3
from abc import ABC, abstractmethod
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, pairwise
from pathlib import Path
from types import NoneType
from typing import Any

from kvnode import config
from kvnode.core.values.damage import TableHealth
from kvnode.core.values.hashtree import leaf_of, leaves_of
from kvnode.core.values.order import KeySpan, span_after
from kvnode.core.values.rowpages import RowPage
from kvnode.core.values.store import HOLE, Hint, HintKey, Unreadable
from kvnode.core.values.versions import Held
from kvnode.protocol.types import NodeId, WallMillis
from kvnode.shell.disk.directory import open_to_read
from kvnode.shell.disk.format import (
    DAMAGED_ROW,
    FILTER_SLOT,
    Damaged,
    decode_fact,
    decode_filter,
    decode_hint,
    decode_meta,
    decode_page,
    decode_register_row,
    decode_row,
    records_in_rows,
    registers_in_rows,
)
from kvnode.shell.disk.keyfilter import ANY_KEY, CHUNK_BYTES, CHUNKS, RECORDS, REGISTERS, KeyFilter
from kvnode.shell.disk.worker import NO_TEMP_FILES, is_damage

ORPHAN = (
    "SELECT 1 FROM places WHERE leaf=? AND key=?"
    " AND NOT EXISTS (SELECT 1 FROM kv WHERE kv.key = places.key)"
    " AND NOT EXISTS (SELECT 1 FROM registers WHERE registers.key = places.key)"
)

SPAN = (
    "SELECT leaf, key,"
    " CASE WHEN may_have(?1, key, leaf) THEN (SELECT value FROM kv WHERE key = places.key) END,"
    " CASE WHEN may_have(?2, key, leaf) THEN (SELECT value FROM registers WHERE key = places.key) END"
    " FROM places WHERE (leaf, key) > (?3, ?4) AND leaf < ?5 ORDER BY leaf, key"
)
"""Most keys have one row, and to look for the other would read as many pages again."""
ONE_SMALL_ROW = frozenset({(bytes, NoneType), (NoneType, bytes)})
"""The types of record and register in a result of `SPAN` that is complete as it is."""
BOTH_ROWS = "SELECT (SELECT value FROM kv WHERE key=?1), (SELECT value FROM registers WHERE key=?1)"
DUE = "SELECT at, key FROM due WHERE register=? AND dead=? AND (at, key) > (?, ?) ORDER BY at, key LIMIT ?"
ANY_ROW = (
    "SELECT 1 FROM kv WHERE key BETWEEN ?1 AND ?2"
    " UNION ALL SELECT 1 FROM registers WHERE key BETWEEN ?1 AND ?2 LIMIT 1"
)
ROWS_FROM = (
    "SELECT key, CASE WHEN length(value) <= ? THEN value END FROM {} WHERE key {} ? ORDER BY key {}"
)
"""It has no second bound: a key that damage has moved beyond that must not end the range."""
PIECES = 16
"""In place of a large row stands a number. The row is in `pieces`, under up to so many ids from there on."""
StoredRow = tuple[int, bytes, bytes | None, bytes | None]
"""Leaf, key, and the rows of its record and its register, if any."""
ROWS_AT_ONCE = config.SQL_VARIABLES_MAX // 2
"""How many rows one statement looks up, where many are needed."""

READ_ERRORS = (sqlite3.Error, UnicodeError, MemoryError)
"""What a query raises on a damaged page."""


class Table(ABC):
    """What the layers ask of a table, in SQLite or in RocksDB."""

    checks_pages = True
    """Whether the library notices damage itself. If not, rows are compared with the hash tree."""

    def __init__(self, boot: int, health: TableHealth) -> None:
        self.health = health
        self._boot = boot
        self.unreadable = 0
        """Reads that met a damaged row or page."""
        self.unreadable_hints = 0
        self.placed_early: Container[bytes] = ()
        """Keys that an interrupted flush of format 4 or older may have indexed without a row."""
        self.hidden: Container[bytes] = ()
        """Keys that an intake is adding. They read as absent; ask after the row was read."""

    def decode(self, key: bytes, row: bytes) -> Held:
        """The record in a row. Raises `Unreadable`."""
        try:
            return decode_row(key, row, self._boot)
        except Damaged as error:
            self._examine("kv", key)
            raise self._unreadable(key) from error

    def decode_register(self, key: bytes, row: bytes) -> bytes | None:
        """The register in a row; None where it is damaged."""
        try:
            return decode_register_row(key, row)
        except Damaged:
            self._examine("registers", key)
            self.unreadable += 1
            return None

    def _examine(self, table: str, key: bytes) -> None:  # noqa: B027 -- RocksDB checks its keys
        """A row has failed its checksum: find out whether more than its value is damaged."""

    def drop_cache(self) -> None:  # noqa: B027 -- RocksDB has no call for it
        """Read pages from the file again."""

    def broken(self, error: Exception, *key: bytes) -> Unreadable:
        """A read has failed for more than a row. Returns the error to raise."""
        if not self.checks_pages and is_damage(error):
            self.health.report(str(error) or repr(error))
        return self._unreadable(*key)

    def _unreadable(self, *key: bytes) -> Unreadable:
        self.unreadable += 1
        return Unreadable(*key)

    @abstractmethod
    def get(self, key: bytes) -> Held | None:
        """The record in the table; None where there is none. Raises `Unreadable`."""

    def rows(
        self, after: bytes, prefix: bytes, limit: int, *, registers: bool = False
    ) -> tuple[dict[bytes, bytes], bytes]:
        """The next rows above `after` whose key starts with `prefix`, not decoded: up to `limit`, or to
        the bytes of a page. And the key after which more may come; empty at the end. Raises `Unreadable`.
        """
        return self._visible_rows(span_after(after, prefix), limit, registers)

    def checked_rows(
        self, span: KeySpan, limit: int, replaced: Sequence[Container[bytes]], *, registers: bool
    ) -> RowPage:
        """`Store.rows_between` for the table alone.

        replaced: the keys that were written since. Damage to their rows does not matter, and is not counted.
        """
        rows, end = self._visible_rows(span, limit, registers)
        try:
            opened = (registers_in_rows if registers else records_in_rows)(rows, rows.values())
        except Damaged:
            rows = {
                key: row for key, row in rows.items() if not any(key in keys for keys in replaced)
            }
            opened = [self._checked_row(key, row, registers) for key, row in rows.items()]
        return RowPage(dict(zip(rows, opened, strict=True)), end)

    def _checked_row(self, key: bytes, row: bytes, register: bool) -> bytes:
        if register:
            return self.decode_register(key, row) or HOLE
        try:
            return self.decode(key, row).blob
        except Unreadable:
            return HOLE

    def _visible_rows(self, span: KeySpan, limit: int, registers: bool) -> RowPage:
        try:
            rows, end = self._stored_rows(span, limit, registers)
        except (*READ_ERRORS, Damaged) as error:
            raise self.broken(error) from error
        if hidden := self.hidden:
            rows = {key: row for key, row in rows.items() if key not in hidden}
        return RowPage(rows, end)

    def sound_pages(self, slots: Sequence[int]) -> dict[int, bytes]:
        """The saved leaves of these slots: empty if there are none, left out if they are damaged."""
        pages = dict.fromkeys(slots, b"")
        for slot, row in self._saved(slots):
            try:
                pages[slot] = decode_page(slot, row)
            except Damaged:
                del pages[slot]
        return pages

    def key_filter(self, *, any_records: bool) -> KeyFilter:
        """The key filter as it was saved. Where a chunk is missing or damaged, any key may have a
        record if the table has one, and a register if its leaf has one.
        """
        keys, lost = KeyFilter(), set(range(CHUNKS))
        for slot, row in self._saved(range(FILTER_SLOT, FILTER_SLOT + CHUNKS)):
            with contextlib.suppress(Damaged):
                keys.put(number := slot - FILTER_SLOT, decode_filter(number, row))
                lost.remove(number)
        for number in lost:
            if number * CHUNK_BYTES < REGISTERS and any_records:
                keys.put(number, bytes([ANY_KEY]) * CHUNK_BYTES)
        if max(lost, default=0) * CHUNK_BYTES >= REGISTERS:
            for key in self.register_keys():
                if (place := REGISTERS + leaf_of(key)) // CHUNK_BYTES in lost:
                    keys.bits[place] = ANY_KEY
        return keys

    @abstractmethod
    def _stored_rows(self, span: KeySpan, limit: int, registers: bool) -> RowPage:
        """The first rows of a span, not decoded: up to `limit`, or to about the bytes of a page."""

    @abstractmethod
    def _saved(self, slots: Sequence[int]) -> Iterator[tuple[int, bytes]]:
        """Those of these slots that have a row of leaves, each with that."""

    @abstractmethod
    def span_rows(self, start: int, end: int, after: bytes, keys: KeyFilter) -> Iterator[StoredRow]:
        """What the index names from a key of leaf `start` to before leaf `end`, in order. Of a key
        with two rows, one that `keys` denies may be left out.
        """

    @abstractmethod
    def placed(self, leaves: Mapping[bytes, int]) -> list[bytes]:
        """Those of these keys, each given with its leaf, that the index names."""

    @abstractmethod
    def due(
        self, registers: bool, dead: bool, after: tuple[WallMillis, bytes]
    ) -> list[tuple[WallMillis, bytes]]:
        """The next times and keys in the index of due rows. Raises `Unreadable`."""

    @abstractmethod
    def register(self, key: bytes) -> bytes:
        """A key's register; empty where there is none. Raises `Unreadable`."""

    @abstractmethod
    def register_keys(self) -> Iterator[bytes]:
        """Every key with a register. Raises `Unreadable` or `sqlite3.Error`."""

    @abstractmethod
    def keys_in(self, leaf: int, limit: int | None = None) -> list[bytes]:
        """The keys of a leaf; it may stop after `limit`. Some of them may have no row any more.
        Raises `Unreadable`.
        """

    def is_indexed(self, key: bytes, leaf: int) -> bool:
        """Whether the index names a key. Raises `Unreadable`."""
        return key in self.keys_in(leaf)

    @abstractmethod
    def records(self, keys: Sequence[bytes]) -> dict[bytes, Held | None]:
        """What `get` returns for each of these keys. Those that cannot be read are left out."""

    @abstractmethod
    def registers(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """The same for `register`."""

    @abstractmethod
    def pages(self) -> Iterator[tuple[int, bytes]]:
        """The saved leaves, slot by slot; empty where all leaves of the slot are. Raises `Damaged`."""

    @abstractmethod
    def hints(self) -> dict[HintKey, Hint | None]:
        """Every hint; None where it is damaged."""

    @abstractmethod
    def facts(self) -> tuple[dict[str, bytes], set[str]]:
        """The facts of a migration, a rebuild or an older format, and the names of damaged ones."""

    @abstractmethod
    def meta(self, name: str) -> int:
        """A number from the table's meta; 0 where there is none."""

    @abstractmethod
    def close(self) -> None:
        """Stop reading."""


class TableReader(Table):
    """Reads single rows and ranges, beside the connection that writes."""

    checks_pages = False

    def __init__(self, path: Path, boot: int, health: TableHealth, cache_bytes: int = 0) -> None:
        super().__init__(boot, health)
        self._connection = open_to_read(path)
        self._lookup = self._connection.cursor().execute
        """For statements whose rows are all fetched at once. Keys are bound as `bytearray`, because
        for `bytes` the sqlite3 module first searches for an adapter."""
        self._whole = partial(whole_row, self._connection)
        self._key_filter: KeyFilter | None = None
        self._connection.execute("PRAGMA wal_autocheckpoint=0")
        cache_kb = min(max(cache_bytes // 1024, config.TABLE_CACHE_KB_MIN), config.TABLE_CACHE_KB)
        self._connection.execute(f"PRAGMA cache_size=-{cache_kb}")
        self._connection.execute(NO_TEMP_FILES)

    def drop_cache(self) -> None:
        self._connection.execute("PRAGMA shrink_memory")

    def _confirm_absent(self, key: bytes) -> None:
        """Raise `Unreadable` if the index names a key without any row: a flush never leaves that."""
        if key not in self.placed_early and self._select(ORPHAN, (leaf_of(key), key), key):
            raise self.broken(Damaged("the index names a key that has no row"), key)

    def _examine(self, table: str, key: bytes) -> None:
        """A damaged key puts the B-tree out of order. A write there could add a second row for a key."""
        nearest = f"SELECT key, value = ?2 FROM {table} WHERE key {{}} ?1 ORDER BY key {{}} LIMIT 3"  # noqa: S608 -- one of two names
        with contextlib.suppress(Unreadable):
            above = self._select(nearest.format(">=", "ASC"), (key, DAMAGED_ROW))
            if above[:1] == [(key, 1)]:
                return
            below = self._select(nearest.format("<=", "DESC"), (key, DAMAGED_ROW))
            keys = [row[0] for row in (*reversed(below), *above[1:])]
            found = below[:1] == above[:1] == [(key, 0)] and set(map(type, keys)) == {bytes}
            in_order = found and all(low < high for low, high in pairwise(keys))
            if not in_order or key not in self.keys_in(leaf_of(key)):
                self.health.report("the key of a row is damaged")

    def _select(self, sql: str, args: Sequence[object], *key: bytes) -> list[Any]:
        """All rows of a query. Raises `Unreadable`, with the key if one is given."""
        try:
            return self._lookup(sql, args).fetchall()
        except READ_ERRORS as error:
            raise self.broken(error, *key) from error

    def _refuse_ranges(self) -> None:
        if self.health.damage:  # it could silently skip rows
            raise self._unreadable()

    def get(self, key: bytes) -> Held | None:
        try:
            rows = self._lookup("SELECT value FROM kv WHERE key=?", (bytearray(key),)).fetchall()
        except READ_ERRORS as error:
            raise self.broken(error, key) from error
        if not rows:
            self._confirm_absent(key)
        if not rows or key in self.hidden:
            return None
        row = rows[0][0]
        try:
            return decode_row(key, row, self._boot)
        except Damaged:  # or it is the number of a large row
            return self.decode(key, self._whole(row))

    def _stored_rows(self, span: KeySpan, limit: int, registers: bool) -> RowPage:
        self._refuse_ranges()
        # One state of the table, so that a large row is still there when it is read.
        self._connection.execute("SAVEPOINT page")
        try:
            return self._whole_rows("registers" if registers else "kv", span, limit)
        finally:
            if self._connection.in_transaction:
                self._connection.execute("RELEASE page")

    def _whole_rows(self, table: str, span: KeySpan, limit: int) -> RowPage:
        rows, end = self._small_rows(table, span, limit)
        if set(map(type, rows.values())) <= {bytes}:
            return RowPage(rows, end)
        sql = f"SELECT value FROM {table} WHERE key=?"  # noqa: S608 -- one of two names
        whole, room = {}, config.SCAN_PAGE_BYTES_MAX
        for key, row in rows.items():
            stored = (row,) if row is not None else self._connection.execute(sql, (key,)).fetchone()
            whole[key] = self._whole(stored[0] if stored else None)
            room -= len(whole[key])
            if room < 0:
                return RowPage(whole, key)
        return RowPage(whole, end)

    def _small_rows(self, table: str, span: KeySpan, limit: int) -> tuple[dict[bytes, Any], bytes]:
        """A page in which a large row is a number or None. Raises `Damaged`."""
        if span.reverse:
            sql, start, within = ROWS_FROM.format(table, "<", "DESC"), span.high, span.low.__le__
        else:
            sql, start, within = ROWS_FROM.format(table, ">=", "ASC"), span.low, span.high.__gt__
        pairs: list[tuple[bytes, Any]] = []
        cursor = self._connection.execute(sql, (config.SCAN_ROW_BYTES, start))
        with contextlib.closing(cursor):
            # One row more than is used: only its successor shows that a key is too large.
            while len(pairs) <= limit and (len(pairs) < 2 or within(pairs[-2][0]) is True):
                more = cursor.fetchmany(min(len(pairs) + 4, limit + 1 - len(pairs)))
                if not more:
                    break
                pairs += more
        rows = dict(pairs)
        keys = list(rows)
        if len(keys) < len(pairs) or not _in_order(keys, span):
            raise Damaged("keys are out of order")
        while rows and (len(rows) > limit or not within(keys[len(rows) - 1])):
            rows.popitem()
        return rows, keys[limit - 1] if len(rows) == limit else b""

    def _saved(self, slots: Sequence[int]) -> Iterator[tuple[int, bytes]]:
        for some in in_chunks(slots):
            sql = f"SELECT slot, hashes FROM leaves WHERE slot IN ({','.join('?' * len(some))})"  # noqa: S608 -- only marks
            yield from self._connection.execute(sql, some).fetchall()

    def _begin(self) -> None:
        """See one state of the table from here on. Not for the reader of the loop."""
        if not self._connection.in_transaction:
            self._connection.execute(f"PRAGMA cache_size=-{config.BULK_CACHE_KB}")
            self._connection.execute("BEGIN")

    def span_rows(self, start: int, end: int, after: bytes, keys: KeyFilter) -> Iterator[StoredRow]:
        self._refuse_ranges()
        self._begin()  # so that pieces fit their keys
        if keys is not self._key_filter:  # a new function has each statement compiled again
            self._key_filter = keys
            self._connection.create_function("may_have", 3, keys.may_have)
        cursor = self._connection.execute(SPAN, (RECORDS, REGISTERS, start, after, end))
        while rows := cursor.fetchmany(config.BULK_ROWS):
            leaves, found, records, registers = zip(*rows, strict=True)
            if set(map(type, found)) != {bytes} or list(leaves) != leaves_of(found):
                raise Damaged("the index has a key under the wrong leaf")
            kinds = set(zip(map(type, records), map(type, registers), strict=True))
            yield from rows if kinds <= ONE_SMALL_ROW else map(self._completed, rows)

    def _completed(self, row: StoredRow) -> StoredRow:
        """A result of `SPAN` with the pieces of its large rows, and with rows that the filter has denied."""
        leaf, key, record, register = row
        # The filter learns of an intake after the table.
        if record is None and register is None:
            record, register = self._connection.execute(BOTH_ROWS, (key,)).fetchone()
        return (
            leaf,
            key,
            None if record is None else self._whole(record),
            None if register is None else self._whole(register),
        )

    def placed(self, leaves: Mapping[bytes, int]) -> list[bytes]:
        """A restore brings a range of keys without any row, which one look shows. Should the index
        name one of them all the same, the insert notices.
        """
        self._begin()
        found: list[bytes] = []
        if (
            not leaves
            or not self._connection.execute(ANY_ROW, (min(leaves), max(leaves))).fetchone()
        ):
            return found
        for keys in in_chunks(sorted(leaves, key=leaves.__getitem__)):
            found += [
                key for (key,) in self._select(*_indexed(keys, map(leaves.__getitem__, keys)))
            ]
        return found

    def due(
        self, registers: bool, dead: bool, after: tuple[WallMillis, bytes]
    ) -> list[tuple[WallMillis, bytes]]:
        try:
            page = self._connection.execute(
                DUE, (registers, dead, *after, config.SWEEP_PAGE)
            ).fetchall()
        except READ_ERRORS as error:
            raise self.broken(error) from error
        return [row for row in page if tuple(map(type, row)) == (int, bytes) and row > after]

    def register(self, key: bytes) -> bytes:
        rows = self._select("SELECT value FROM registers WHERE key=?", (bytearray(key),), key)
        if not rows:
            self._confirm_absent(key)
        if not rows or key in self.hidden:
            return b""
        row = rows[0][0]
        register = self.decode_register(key, row if type(row) is bytes else self._whole(row))
        if register is None:
            raise Unreadable(key)
        return register

    def register_keys(self) -> Iterator[bytes]:
        for (key,) in self._connection.execute("SELECT key FROM registers"):
            if type(key) is not bytes:
                raise Damaged("a key is not a byte string")
            yield key

    def is_indexed(self, key: bytes, leaf: int) -> bool:
        return bool(self._select("SELECT 1 FROM places WHERE leaf=? AND key=?", (leaf, key)))

    def keys_in(self, leaf: int, limit: int | None = None) -> list[bytes]:
        rows = self._select("SELECT key FROM places WHERE leaf=? LIMIT ?", (leaf, limit or -1))
        keys = [key for (key,) in rows]
        if set(map(type, keys)) - {bytes} or set(leaves_of(keys)) - {leaf}:
            raise self.broken(Damaged("the index has a key under the wrong leaf"))
        return keys

    def records(self, keys: Sequence[bytes]) -> dict[bytes, Held | None]:
        found: dict[bytes, Held | None] = {}
        rows, boot = self._rows_of("kv", keys), self._boot
        with contextlib.suppress(Damaged):
            return {key: None if row is None else decode_row(key, row, boot) for key, row in rows}
        for key, row in rows:
            try:
                found[key] = None if row is None else self.decode(key, row)
            except Unreadable:
                continue
        return found

    def registers(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        found: dict[bytes, bytes] = {}
        for key, row in self._rows_of("registers", keys):
            register = b"" if row is None else self.decode_register(key, row)
            if register is not None:
                found[key] = register
        return found

    def _rows_of(self, table: str, keys: Sequence[bytes]) -> Iterable[tuple[bytes, bytes | None]]:
        """Each key with its row, or None. Keys that are read together with damage are left out."""
        found: dict[bytes, bytes | None] = {}
        for some in in_chunks(keys):
            wanted = ",".join(["(?)"] * len(some))  # `IN` would first build an index of them
            sql = f"SELECT key, value FROM (VALUES {wanted}) CROSS JOIN {table} ON key=column1"  # noqa: S608 -- only marks
            with contextlib.suppress(Unreadable):
                rows = dict(self._select(sql, list(map(bytearray, some))))
                complete = rows.keys() == set(some) and set(map(type, rows.values())) == {bytes}
                if complete and not self.hidden:
                    found |= rows
                    continue
                self._confirm_all_absent([key for key in some if key not in rows])
                for key in some:
                    visible = key in rows and key not in self.hidden
                    found[key] = self._whole(rows[key]) if visible else None
        return found.items()

    def _confirm_all_absent(self, keys: list[bytes]) -> None:
        if keys:
            for (key,) in self._select(*_indexed(keys, leaves_of(keys))):
                self._confirm_absent(key)

    # ---- at boot ---------------------------------------------------------------------------

    def pages(self) -> Iterator[tuple[int, bytes]]:
        for slot, row in self._connection.execute("SELECT slot, hashes FROM leaves"):
            if slot < FILTER_SLOT:
                yield slot, decode_page(slot, row)
            else:
                decode_filter(slot - FILTER_SLOT, row)  # it may be leaves under a damaged number

    def hints(self) -> dict[HintKey, Hint | None]:
        found: dict[HintKey, Hint | None] = {}
        self.unreadable_hints = 0
        for owner, key, row in self._connection.execute("SELECT owner, key, value FROM hints"):
            if type(owner) is not str or type(key) is not bytes:
                raise Damaged("the name of a hint is damaged")
            of = NodeId(owner), key
            try:
                found[of] = decode_hint(of, row)
            except Damaged:
                self.health.report("a hint fails its checksum")  # it may be its key
                self.unreadable_hints += 1
                found[of] = None
        return found

    def facts(self) -> tuple[dict[str, bytes], set[str]]:
        found, damaged = {}, set()
        for name, row in self._connection.execute("SELECT name, value FROM facts"):
            try:
                found[str(name)] = decode_fact(str(name), row)
            except Damaged:
                damaged.add(str(name))
        return found, damaged

    def meta(self, name: str) -> int:
        row = self._connection.execute("SELECT value FROM meta WHERE key=?", (name,)).fetchone()
        return int(decode_meta(name, row[0])) if row is not None else 0

    def close(self) -> None:
        self._connection.close()


def _in_order(keys: list[bytes], span: KeySpan) -> bool:
    """Whether keys run in the direction of a span, from its start on."""
    if set(map(type, keys)) - {bytes} or keys != sorted(keys, reverse=span.reverse):
        return False
    return not keys or (keys[0] < span.high if span.reverse else keys[0] >= span.low)


def _indexed(keys: Sequence[bytes], leaves: Iterable[int]) -> tuple[str, list[object]]:
    """The query for those of these keys that the index names."""
    pairs = ",".join(["(?,?)"] * len(keys))
    sql = f"SELECT column2 FROM (VALUES {pairs}) CROSS JOIN places ON leaf=column1 AND key=column2"  # noqa: S608 -- only marks
    return sql, list(chain.from_iterable(zip(leaves, map(bytearray, keys), strict=True)))


def whole_row(connection: sqlite3.Connection, value: object) -> bytes:
    """The row that a value stands for. What is damaged becomes one that fails its checksum."""
    if type(value) is not int:
        return value if type(value) is bytes else b""
    sql = "SELECT piece FROM pieces WHERE id >= ?1 AND id < ?1 + ?2"
    try:
        return b"".join(chain.from_iterable(connection.execute(sql, (value, PIECES))))
    except (*READ_ERRORS, TypeError):
        return b""


def in_chunks[T](those: Sequence[T]) -> Iterator[Sequence[T]]:
    """All of these, in pieces that one statement can look up."""
    for at in range(0, len(those), ROWS_AT_ONCE):
        yield those[at : at + ROWS_AT_ONCE]
