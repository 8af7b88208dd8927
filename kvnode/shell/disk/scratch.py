"""A scratch table in a SQLite file without a name.

Promises: it reaches the disk only when it outgrows its memory; a crash frees its space; a damaged row
is noticed. Never: waits for a sync.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from zlib import crc32

from kvnode.core.values.scratch import ScratchFailed

# The transaction is never committed, so SQLite writes only the pages that its cache has no room for.
SETUP = """
    PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF; PRAGMA cache_size=-{kilobytes};
    BEGIN; CREATE TABLE scratch (key BLOB PRIMARY KEY, crc INTEGER, value BLOB)
"""
PAGE = "SELECT key, crc, value FROM scratch WHERE key > ? ORDER BY key LIMIT ?"


@contextmanager
def _failures() -> Iterator[None]:
    try:
        yield
    except (sqlite3.Error, OSError) as error:
        raise ScratchFailed(str(error)) from error


class FileScratch:
    """The `Scratch` of a data directory."""

    def __init__(self, directory: Path, memory_bytes: int) -> None:
        path = directory / "scratch.db"
        with _failures():
            path.touch(0o600)
            self._db = sqlite3.connect(path, isolation_level=None)
            self._db.executescript(SETUP.format(kilobytes=max(64, memory_bytes // 1024)))
            path.unlink()

    def __contains__(self, key: bytes) -> bool:
        with _failures():
            return bool(self._db.execute("SELECT 1 FROM scratch WHERE key=?", (key,)).fetchall())

    def add(self, rows: Iterable[tuple[bytes, bytes]]) -> None:
        sealed = [(key, crc32(value, crc32(key)), value) for key, value in rows]
        with _failures():
            self._db.executemany("INSERT OR IGNORE INTO scratch VALUES (?, ?, ?)", sealed)

    def rows(self, after: bytes, limit: int) -> Iterator[tuple[bytes, bytes]]:
        with _failures():
            for key, crc, value in self._db.execute(PAGE, (after, limit)):
                if not type(key) is type(value) is bytes or crc != crc32(value, crc32(key)):
                    raise ScratchFailed("a row fails its checksum")
                yield key, value

    def close(self) -> None:
        self._db.close()
