"""What can still be read of a data directory that does not open, for `kvctl salvage`.

Promises: each row has passed its checksum. Never: changes the directory, or says that the rows are
complete or current. They lack the node's promises and facts, so no node may start from them.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from tempfile import TemporaryDirectory

from kvnode.shell.disk import directory as files
from kvnode.shell.disk import format as rows
from kvnode.shell.rebuild.pages import Cell, PageFile
from kvnode.shell.rebuild.salvage import Salvage, new_table
from kvnode.shell.sqlite.table import whole_row
from kvnode.shell.store import StoreFailed

ALL_ROWS = "SELECT key, 0, value FROM kv UNION ALL SELECT key, 1, value FROM registers ORDER BY key"
"""SQLite merges the two tables, and sorts nothing."""
KeyRows = tuple[bytes, bytes, bytes]
"""A key, its record and its register. Either of the two may be empty."""


@contextmanager
def readable_rows(source: Path, workspace: Path) -> Iterator[Iterator[KeyRows]]:
    """The rows of a data directory or of one SQLite table, in key order. Raises `StoreFailed`.

    workspace: a folder with room for a copy of them.
    """
    try:
        with ExitStack() as stack:
            folder = stack.enter_context(TemporaryDirectory(prefix=".salvage", dir=workspace))
            db = stack.enter_context(closing(new_table(Path(folder, files.TABLE))))
            salvage = Salvage(db)
            if source.is_dir():
                stack.enter_context(files.while_stopped(source))
            for cell in _table_cells(source):
                salvage.take(cell)
            salvage.join_pieces(lambda: None)
            if source.is_dir():
                _apply_log(salvage, source / files.LOG)
            yield _in_key_order(db)
    except OSError as error:
        raise StoreFailed(f"{error.filename or source}: {error.strerror}") from error
    except sqlite3.Error as error:
        raise StoreFailed(f"the rows cannot be sorted in {workspace}: {error}") from error


def _table_cells(source: Path) -> Iterator[Cell]:
    if not source.is_dir():
        return _cells(source, files.PAGE_BYTES[files.TABLE])
    if (rocks := source / files.TABLES["rocksdb"]).is_dir():
        try:
            from kvnode.shell.rocks.offline import rocks_cells
        except ImportError as error:
            raise StoreFailed(f"{rocks} needs the package rocksdict") from error
        return rocks_cells(rocks)
    return _cells(source / files.TABLE, files.PAGE_BYTES[files.TABLE])


def _cells(path: Path, page_bytes: int) -> Iterator[Cell]:
    """The cells of a SQLite file; none if it is missing."""
    if not path.is_file():
        return
    with ExitStack() as stack:
        file = PageFile(path, page_bytes, stack)
        for number in range(2, file.count + 1):
            yield from file.cells(number)


def _apply_log(salvage: Salvage, log: Path) -> None:
    """Apply the readable batches that the table lacks, unless the log is of another disk."""
    batches: dict[int, rows.LogRow] = {}
    mark = salvage.meta.get("mark") or 0
    for cell in _cells(log, files.PAGE_BYTES[files.LOG]):
        with suppress(ValueError):
            match cell:
                case int(number), [None, bytes(row)] if number > mark:
                    batches[number] = rows.decode_batch(number, row)
                case _, ["disk_id", bytes(row)]:
                    disk_id = int(rows.decode_meta("disk_id", row))
                    if salvage.meta.get("disk_id") not in (None, disk_id):
                        return
    for number in sorted(batches):
        salvage.apply(batches[number])


def _in_key_order(db: sqlite3.Connection) -> Iterator[KeyRows]:
    for key, group in groupby(db.execute(ALL_ROWS), itemgetter(0)):
        record = register = b""
        for _, is_register, stored in group:
            if is_register:
                register = rows.decode_register_row(key, whole_row(db, stored))
            else:
                record = rows.record_in(key, whole_row(db, stored))
        yield key, record, register
