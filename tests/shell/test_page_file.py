"""The page reader of a rebuild, compared with SQLite."""

from __future__ import annotations

import sqlite3
from contextlib import ExitStack, closing

from kvnode.shell.rebuild.pages import PageFile


def test_commits_that_are_only_in_the_wal_are_read(tmp_path):
    path = tmp_path / "table.db"
    with closing(sqlite3.connect(path, isolation_level=None)) as db, ExitStack() as files:
        db.execute("PRAGMA page_size = 4096")
        db.execute("PRAGMA synchronous = OFF")
        db.execute("CREATE TABLE pairs (key INTEGER, value BLOB)")
        db.executemany("INSERT INTO pairs VALUES (?, zeroblob(500))", zip(range(60)))
        db.execute("PRAGMA journal_mode = WAL")
        db.execute("UPDATE pairs SET value = zeroblob(9000) WHERE key % 7 = 0")
        db.execute("DELETE FROM pairs WHERE key BETWEEN 20 AND 40")

        file = PageFile(path, 4096, files)
        rows = [tuple(row) for page in range(2, file.count + 1) for _, row in file.cells(page)]

        assert sorted(rows) == db.execute("SELECT * FROM pairs ORDER BY key").fetchall()
