"""The tables that rebuilds have replaced: a read error may pass, and they may hold the only copy of a row.

Promises: a row that it returns has passed its checksum. The loop never waits for these files.
Never: writes to them, or decides whether a row is current: `core/healing/oldrows.py` does.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from threading import Event, Thread

from kvnode import config
from kvnode.core.values.bulk import CheckedRows, EngineJob
from kvnode.core.values.damage import TableHealth
from kvnode.shell.rebuild.salvage import NO_BOOT
from kvnode.shell.sqlite.layers import UNUSABLE
from kvnode.shell.sqlite.table import TableReader

log = logging.getLogger("kvnode")


class OldTables:
    """Those of one data directory. Only the loop's thread calls it."""

    def __init__(self, files: list[Path]) -> None:
        self.files = files
        """The newest first."""
        self._threads: list[Thread] = []
        self._stopping = Event()

    def read(self, keys: Sequence[bytes]) -> EngineJob[CheckedRows]:
        """Look for the rows of these keys."""
        job: EngineJob[CheckedRows] = EngineJob()
        self._start(Thread(target=self._read, args=(self.files, keys, job), daemon=True))
        return job

    def delete(self) -> None:
        """Delete them all."""
        self._start(Thread(target=_delete, args=(self.files,), daemon=True))
        self.files = []

    def stop(self, seconds: float) -> None:
        """End the work under way."""
        self._stopping.set()
        for thread in self._threads:
            thread.join(seconds)

    def _start(self, thread: Thread) -> None:
        self._threads = [*filter(Thread.is_alive, self._threads), thread]
        thread.start()

    def _read(self, files: list[Path], keys: Sequence[bytes], job: EngineJob[CheckedRows]) -> None:
        found = CheckedRows({}, {})
        room = config.OLD_TABLE_BYTES
        with ExitStack() as stack:
            tables = []
            for file in files:
                with suppress(*UNUSABLE):
                    table = TableReader(file, NO_BOOT, TableHealth())
                    tables.append(stack.enter_context(closing(table)))
            for key in keys:
                if room < 0 or self._stopping.is_set():
                    break
                for table in tables:
                    room -= _add_rows(table, key, found)
        job.result = found


def _add_rows(table: TableReader, key: bytes, found: CheckedRows) -> int:
    """Add the readable rows of a key that no newer table had. Returns their size."""
    size = 0
    with suppress(*UNUSABLE):
        if key not in found.records and (held := table.get(key)):
            found.records[key] = held
            size += len(held.blob)
    with suppress(*UNUSABLE):
        if key not in found.registers and (register := table.register(key)):
            found.registers[key] = register
            size += len(register)
    return size


def _delete(files: list[Path]) -> None:
    for file in files:
        try:
            # The table goes last, so that no later one gets its name and meets its WAL.
            for ending in ("-wal", "-shm", ""):
                file.with_name(file.name + ending).unlink(missing_ok=True)
        except OSError as error:
            log.warning(f"{file} is no longer needed, but cannot be deleted: {error.strerror}")
