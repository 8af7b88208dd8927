"""The migration of tables of formats 1 to 3: it builds the index of due rows.

Promises: it holds one page of rows at a time, logs its progress, and goes on after a kill where it was.
Never: changes a row, or runs beside the flusher's thread.
"""

from __future__ import annotations

import logging
import time
from contextlib import suppress

from kvnode import config
from kvnode.core.values.due import record_due, register_due
from kvnode.core.values.store import Unreadable
from kvnode.shell.sqlite.flushthread import FlushThread
from kvnode.shell.sqlite.steps import DueEntries
from kvnode.shell.sqlite.table import Table

STAGE, ROWS = "due_stage", "due_rows"
"""Meta of the table: which of the three stages is next, and how many rows were read."""
RECORDS, REGISTERS, DONE = range(3)
CURSOR = "due-cursor"
"""The fact with the last key that was read."""

log = logging.getLogger("kvnode")


def migrate(table: Table, flusher: FlushThread) -> None:
    """Do what is left of the migration. Raises `StoreFailed`, or one of `layers.UNUSABLE`."""
    stage, rows = table.meta(STAGE), table.meta(ROWS)
    if stage == DONE:
        return
    after = table.facts()[0].get(CURSOR, b"")
    keys, logged = table.meta("keys"), 0.0
    while stage != DONE:
        registers = stage == REGISTERS
        entries, read, after = _read(table, registers, after)
        rows, stage = rows + read, stage + (not after)
        if read or stage == DONE:
            marks = {STAGE: stage, ROWS: rows}
            flusher.index_due(registers, entries, (CURSOR, after), marks)
        if rows and (stage == DONE or time.monotonic() >= logged + config.MIGRATION_LOG_S):
            logged, total = time.monotonic(), rows if stage == DONE else max(rows, keys)
            log.info(f"migrating the table: {rows:,} of about {total:,} rows are indexed")


def _read(table: Table, registers: bool, after: bytes) -> tuple[DueEntries, int, bytes]:
    """The entries of the next rows, the number of those rows, and their last key; none at the end."""
    entries: DueEntries = {}
    read = size = 0
    while read < config.MIGRATION_ROWS and size < config.MIGRATION_BYTES:
        page, after = table.rows(after, b"", config.SCAN_PAGE_MAX, registers=registers)
        read, size = read + len(page), size + sum(map(len, page.values()))
        for key, row in page.items():
            with suppress(Unreadable):  # it gets its entry when it is mended
                if registers:
                    due = register_due(table.decode_register(key, row) or b"")
                else:
                    due = record_due(table.decode(key, row))
                if due:
                    entries[key] = due
        if not after:
            break
    return entries, read, after
