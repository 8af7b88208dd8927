"""The floor of a transfer: SQLite copies a table to another by way of files, and checks and merges nothing.

Promises: the tables are those of format 3, and no bytecode runs for a row. Never: uses code of kvnode
in what it times.
"""

from __future__ import annotations

import hashlib
import sqlite3
import time
from contextlib import closing
from pathlib import Path

from kvnode.core.values.hashtree import LEAVES, leaf_of

TABLES = """
    CREATE TABLE {0}.kv (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
    CREATE TABLE {0}.places (leaf INTEGER, key BLOB, PRIMARY KEY (leaf, key)) WITHOUT ROWID;"""
FILES, HEAD_BYTES = 4, 60


def _open(path: Path) -> closing[sqlite3.Connection]:
    new, table = not path.exists(), sqlite3.connect(path, isolation_level=None)
    table.executescript("PRAGMA cache_size=-65536;" + TABLES.format("main") * new)
    return closing(table)


def fill(home: Path, keys: list[bytes], value_bytes: int) -> None:
    """Make the table that is to be copied."""
    (home / "floor.db").unlink(missing_ok=True)
    with _open(home / "floor.db") as table:
        table.execute("BEGIN")
        table.executemany(
            "INSERT INTO kv VALUES (?, randomblob(?))",
            ((k, value_bytes + HEAD_BYTES) for k in keys),
        )
        table.executemany("INSERT INTO places VALUES (?, ?)", sorted((leaf_of(k), k) for k in keys))
        table.commit()
        table.executescript("PRAGMA journal_mode=WAL")


def rows_per_s(home: Path) -> float:
    """Copy that table, a quarter of the ring at a time, and delete it."""
    sent, received = home / "floor-sent.db", home / "floor-received.db"
    for stale in home.glob("floor-*"):
        stale.unlink()
    with _open(home / "floor.db") as source, _open(home / "floor-copy.db") as target:
        target.executescript("PRAGMA journal_mode=WAL")
        began = time.monotonic()
        for first in range(0, LEAVES, LEAVES // FILES):
            source.execute("ATTACH ? AS f", (str(sent),))
            source.executescript(
                "PRAGMA f.journal_mode=OFF; PRAGMA f.synchronous=OFF;" + TABLES.format("f")
            )
            span = first, first + LEAVES // FILES - 1
            source.execute(
                "INSERT INTO f.places SELECT * FROM main.places WHERE leaf BETWEEN ? AND ?", span
            )
            source.executescript(
                "INSERT INTO f.kv SELECT * FROM main.kv WHERE key IN (SELECT key FROM f.places); DETACH f"
            )
            _send(sent, received)
            target.execute("ATTACH ? AS f", (str(received),))
            target.executescript(
                "BEGIN; INSERT OR IGNORE INTO main.kv SELECT * FROM f.kv;"
                "INSERT OR IGNORE INTO main.places SELECT * FROM f.places; COMMIT; DETACH f"
            )
            sent.unlink()
            received.unlink()
        took_s = time.monotonic() - began
        rows: int = target.execute("SELECT count(*) FROM places").fetchone()[0]
    for file in home.glob("floor*"):
        file.unlink()
    return rows / took_s


def _send(sent: Path, received: Path) -> None:
    """Copy a file, and hash it once for each side."""
    sides = hashlib.sha256(), hashlib.sha256()
    with sent.open("rb") as reader, received.open("wb") as writer:
        for chunk in iter(lambda: reader.read(1 << 20), b""):
            writer.write(chunk)
            for side in sides:
                side.update(chunk)
