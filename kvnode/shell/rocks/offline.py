"""The rows of a RocksDB table that no node has open, for `rebuild/offline.py`.

Promises: a damaged block costs only the later rows of its kind. Never: writes a row.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, suppress
from pathlib import Path

from kvnode.shell.disk.format import Damaged
from kvnode.shell.rebuild.pages import Cell
from kvnode.shell.rocks.database import Database
from kvnode.shell.rocks.table import META, RECORD, REGISTER


def rocks_cells(path: Path) -> Iterator[Cell]:
    """Meta, records and registers, as the cells that a SQLite table has. Raises `StoreFailed`."""
    with closing(Database(path, read_only=True)) as database:
        for kind in (META, RECORD, REGISTER):
            with suppress(Damaged):
                for name, row in database.under(kind):
                    if kind == META:
                        yield 0, [name[1:].decode(), row]
                    else:
                        yield None, [name[1:], row]
