"""The SQLite file of a history: one table for each series, ordered by time.

Promises: it keeps within its size, and no series loses a record while it is within its share.
Never: decodes a record, or syncs outside a checkpoint.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from kvnode import config

SAMPLE_SERIES = ("samples", "short_summaries", "long_summaries")
"""One for each of `config.HISTORY_STEPS_S`."""
SHARES = dict(zip(SAMPLE_SERIES, (60, 15, 5), strict=True)) | {
    "starts": 2,
    "audit": 3,
    "events": 8,
    "slow": 7,
}
"""Series -> its percentage of a full file."""
IDS_PER_MS = 1 << 12
PAGE_BYTES, ROW_BYTES = 4_096, 24
TRIMMED_ROWS = 32
SIZE = f"total(length(public) + length(private) + {ROW_BYTES})"


class StoredRecord(NamedTuple):
    """One row."""

    series: str
    id: int
    """When it began, times `IDS_PER_MS`, plus a number."""
    until_ms: int
    public: bytes
    private: bytes = b""

    @property
    def size(self) -> int:
        """About how many bytes it takes."""
        return len(self.public) + len(self.private) + ROW_BYTES


class HistoryDatabase:
    """One connection, for one thread. All of it raises `sqlite3.Error`."""

    def __init__(self, path: Path | None, limit_bytes: int) -> None:
        """Without a path it is in memory."""
        self._limit_bytes = limit_bytes
        self._connection = sqlite3.connect(path or ":memory:", timeout=0, isolation_level=None)
        try:
            self._set_up()
            self._sizes = {name: self._number(name, SIZE) for name in SHARES}
        except BaseException:
            self.close()
            raise

    def _set_up(self) -> None:
        # An exclusive WAL needs no mapped file, which could end the process on a full disk.
        self._connection.executescript(f"""
            PRAGMA locking_mode=EXCLUSIVE;
            PRAGMA synchronous=OFF;
            PRAGMA page_size={PAGE_BYTES};
            PRAGMA journal_mode=WAL;
            PRAGMA cache_size=64;
            PRAGMA temp_store=MEMORY;
            PRAGMA wal_autocheckpoint={config.HISTORY_WAL_PAGES};
            PRAGMA journal_size_limit={config.HISTORY_WAL_PAGES * PAGE_BYTES};
            PRAGMA secure_delete=OFF;
            BEGIN;
        """)
        for series in SHARES:
            self._execute(
                "CREATE TABLE IF NOT EXISTS {0} (id INTEGER PRIMARY KEY, until_ms, public, private)",
                series,
            )
        self._connection.execute("COMMIT")
        self._connection.execute("PRAGMA synchronous=NORMAL")

    def close(self) -> None:
        """Close the file. An open transaction is rolled back."""
        self._connection.close()

    def _execute(self, sql: str, series: str, *arguments: object) -> sqlite3.Cursor:
        assert series in SHARES
        return self._connection.execute(sql.format(series), arguments)

    def _number(self, series: str, aggregate: str, where: str = "1", *arguments: object) -> int:
        sql = f"SELECT CAST({aggregate} AS INTEGER) FROM {{0}} WHERE {where}"  # noqa: S608 -- constants
        return self._execute(sql, series, *arguments).fetchone()[0] or 0

    def save(self, records: Iterable[StoredRecord], wall_ms: int) -> None:
        """Add or replace records, and delete what is too old or too much. Close it after a failure."""
        self._connection.execute("BEGIN")
        for record in records:
            series = record.series
            self._sizes[series] += record.size - self._number(series, SIZE, "id = ?", record.id)
            self._execute("REPLACE INTO {0} VALUES (?, ?, ?, ?)", *record)
        for series in SHARES:
            self._delete(series, "id < ?", (wall_ms - config.HISTORY_KEPT_S * 1000) * IDS_PER_MS)
        while self._used_bytes() > self._limit_bytes:
            fullest = max(SHARES, key=lambda name: self._sizes[name] / SHARES[name])
            oldest = "id IN (SELECT id FROM {0} ORDER BY id LIMIT ?)"
            if not self._delete(fullest, oldest, TRIMMED_ROWS):
                break
        self._connection.execute("COMMIT")

    def _delete(self, series: str, where: str, argument: int) -> bool:
        size = self._number(series, SIZE, where, argument)
        if not size:
            return False
        self._sizes[series] -= size
        sql = f"DELETE FROM {{0}} WHERE {where}"  # noqa: S608 -- constants
        return self._execute(sql, series, argument).rowcount > 0

    def _used_bytes(self) -> int:
        (pages,) = self._connection.execute("PRAGMA page_count").fetchone()
        (free,) = self._connection.execute("PRAGMA freelist_count").fetchone()
        return int(pages - free) * PAGE_BYTES

    def first_ms(self, series: str) -> int:
        """When its oldest record began; 0 if it has none."""
        return self._number(series, "min(id)") // IDS_PER_MS

    def last_ms(self, series: str) -> int:
        """When its newest record ended; 0 if it has none."""
        return self._number(series, "max(until_ms)", "id = (SELECT max(id) FROM {0})")

    def read(self, series: str, since_ms: int, until_ms: int, limit: int) -> list[StoredRecord]:
        """The newest records that touch this time, in any order."""
        first = self._number(series, "max(id)", "id < ?", since_ms * IDS_PER_MS)
        # As one text: for each row of a result this thread would wait for a busy loop to release the GIL.
        sql = """
            SELECT group_concat(printf('%d:%d:%s:%s', id, until_ms, hex(public), hex(private)), ' ')
            FROM (SELECT * FROM {0} WHERE id >= ? AND id < ? AND until_ms >= ? ORDER BY id DESC LIMIT ?)
        """
        end = (until_ms + 1) * IDS_PER_MS
        (text,) = self._execute(sql, series, first, end, since_ms, limit).fetchone()
        records = []
        for row in (text or "").split():
            number, ended, *parts = row.split(":")
            records.append(
                StoredRecord(series, int(number), int(ended), *map(bytes.fromhex, parts))
            )
        return records
