"""Indexing: builds places and saved leaves for a table that has none, or whose places are damaged.

Promises: it is done once, in one transaction and in bounded memory; after a crash it is done again.
Never: runs beside another connection, or changes a row.

    kv, in key order ─► hash tree, in memory ─► leaves
                     └► (leaf, key), sorted by SQLite outside memory ─► places
"""

from __future__ import annotations

import contextlib
import sqlite3
from pathlib import Path

from kvnode.core.values.hashtree import HashTree, leaf_of
from kvnode.core.values.marks import counted, weigh
from kvnode.core.values.versions import ABSENT
from kvnode.protocol.ring import SLOTS
from kvnode.shell.disk.directory import read_meta, refusing_damage
from kvnode.shell.disk.format import (
    Damaged,
    decode_register_row,
    decode_row,
    encode_meta,
    encode_page,
)
from kvnode.shell.disk.worker import FULL_FSYNC
from kvnode.shell.sqlite.table import whole_row

INDEXED = b"2"
"""Version of the index. Version 1 did not cover registers."""
DAMAGED = b"0"
"""Stands for the version where the index was found damaged."""
ANY_BOOT = 0
"""The actors in the rows do not matter here, so neither does the boot."""


def index_table(path: Path) -> int:
    """Index the table if it is not. Returns how many rows that took. Raises `StoreFailed`."""
    with (
        refusing_damage(path),
        contextlib.closing(sqlite3.connect(path, isolation_level=None)) as table,
    ):
        if read_meta(table, "indexed") == INDEXED:
            return 0
        table.execute("PRAGMA wal_autocheckpoint=0")
        table.execute("PRAGMA synchronous=FULL")
        table.execute(FULL_FSYNC)
        table.create_function("leaf_of", 1, leaf_of, deterministic=True)
        table.execute("BEGIN IMMEDIATE")
        table.execute("DELETE FROM places")
        table.execute("DELETE FROM leaves")
        table.execute(
            "INSERT INTO places SELECT leaf_of(key), key FROM kv"
            " UNION SELECT leaf_of(key), key FROM registers ORDER BY 1, 2"
        )
        rows = _save_leaves(table)
        table.execute(
            "INSERT OR REPLACE INTO meta VALUES ('indexed', ?)", (encode_meta("indexed", INDEXED),)
        )
        table.execute("COMMIT")
        table.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        return rows


def _save_leaves(table: sqlite3.Connection) -> int:
    """Compute every leaf from the rows that can be read. Add the registers to the counters, unless
    they are in there already.
    """
    tree = HashTree()
    rows = 0
    for key, row in table.execute("SELECT key, value FROM kv"):
        rows += 1
        # The index names it, so whoever reads the leaf is told of the damage.
        with contextlib.suppress(Damaged):
            tree.change(key, ABSENT, decode_row(key, whole_row(table, row), ANY_BOOT).digest)
    keys = value_bytes = 0
    for key, row in table.execute("SELECT key, value FROM registers"):
        rows += 1
        with contextlib.suppress(Damaged):
            weight = weigh(decode_register_row(key, whole_row(table, row)))
            tree.change(key, ABSENT, weight.mark)
            keys += bool(weight.live_bytes)
            value_bytes += counted(key, weight)
    if read_meta(table, "indexed") == DAMAGED:
        keys = value_bytes = 0
    for name, more in (("keys", keys), ("value_bytes", value_bytes)):
        known = int(read_meta(table, name) or b"0")
        row = encode_meta(name, str(known + more).encode())
        table.execute("INSERT OR REPLACE INTO meta VALUES (?, ?)", (name, row))
    pages = ((slot, tree.page(slot)) for slot in range(SLOTS))
    table.executemany(
        "INSERT INTO leaves VALUES (?, ?)",
        ((slot, encode_page(slot, page)) for slot, page in pages if page),
    )
    return rows
