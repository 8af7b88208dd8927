"""Bit rot on demand: damages one row or page in the SQLite table of a local node.

Promises: it changes bytes of `table.db` behind SQLite's back, as a disk would. Never: touches the log.
"""

from __future__ import annotations

import mmap
import random
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import NamedTuple

from kvctl.client.errors import Refused

SECTOR_BYTES = 4096
ON_PAGE_BYTES = 900
"""So much of a row is on the page of its key, however long it is."""
ROWS = "SELECT key, value FROM kv UNION ALL SELECT key, value FROM registers"
SAMPLE = 10_000
ATTEMPTS = 20


class Rotted(NamedTuple):
    """The key of the row that was hit, and where in the file."""

    key: bytes
    offset: int


def rot(table: Path, part: str, rng: random.Random) -> Rotted:
    """Flip a bit in the value or the key of a random row, or zero the first sector of its page."""
    try:
        with closing(sqlite3.connect(f"{table.absolute().as_uri()}?mode=ro", uri=True)) as db:
            (page_bytes,) = db.execute("PRAGMA page_size").fetchone()
            rows = [row for row in db.execute(f"{ROWS} LIMIT {SAMPLE}") if row[1]]
            chosen = rng.sample(rows, min(len(rows), ATTEMPTS))
            targets = [(key, _bytes_of(db, key, value, part)) for key, value in chosen]
        with table.open("r+b") as file, mmap.mmap(file.fileno(), 0) as data:
            for key, needle in targets:
                # Free space may have old copies of the row. All are hit, so that the live one is.
                start = hit = -1
                while (start := data.find(needle, start + 1)) >= 0:
                    if part == "page":
                        hit = start - start % page_bytes
                        data[hit : hit + SECTOR_BYTES] = bytes(SECTOR_BYTES)
                    else:
                        hit = start if part == "key" else start + len(needle) - 1
                        data[hit] ^= 1 << rng.randrange(8)
                if hit >= 0:
                    return Rotted(key, hit)
    except (sqlite3.Error, OSError, TypeError) as error:
        raise Refused(f"{table} cannot be read ({error})", "kvctl repair scrub") from error
    raise Refused(f"{table} has no row to damage", "start the node, and write some keys")


def _bytes_of(db: sqlite3.Connection, key: bytes, value: bytes | int, part: str) -> bytes:
    """Bytes by which a row is found. In place of a large value stands the number of its first piece."""
    if isinstance(value, bytes):
        return (key + value)[:ON_PAGE_BYTES]
    if part == "key":
        return (key + value.to_bytes(value.bit_length() // 8 + 1))[:ON_PAGE_BYTES]
    (piece,) = db.execute("SELECT piece FROM pieces WHERE id=?", (value,)).fetchone()
    return bytes(piece[:ON_PAGE_BYTES])
