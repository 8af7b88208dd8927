"""RocksDB as a sorted map of bytes. All calls of rocksdict are here.

Promises: a crash leaves the batches up to some point, each one whole, and at least those before the
last `sync`. Damage raises `Damaged`, also in the middle of a range.
Never: uses the WAL of RocksDB, or pickle; waits for a write to the disk while it holds the
interpreter, except to open and to close.

rocksdict holds the interpreter in every call but a flush. So `write` goes to memory alone and
declines when RocksDB would stall, and `sync` does all the waiting. Its errors are plain `Exception`.
"""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

import rocksdict

from kvnode import config
from kvnode.core.values.order import KeySpan, upper_bound
from kvnode.core.values.rowpages import RowPage
from kvnode.shell.descriptors import is_shortage
from kvnode.shell.disk.directory import make_durably
from kvnode.shell.disk.format import Damaged
from kvnode.shell.store import WAY_OUT, StoreFailed

Change = tuple[bytes, bytes | None]
"""The name of a row, and the row; None deletes it."""

BLOOM_BITS = 10
"""Bits of filter for each row: one in a hundred absent keys costs the read of a block."""


class Database:
    """One open RocksDB. One thread reads it and one writes it."""

    def __init__(self, path: Path, *, read_only: bool = False) -> None:
        """Open or create it. Raises `StoreFailed`."""
        self.path = path
        self._writing = rocksdict.WriteOptions()
        self._writing.disable_wal = True  # type: ignore[assignment, method-assign]  # a wrong stub
        self._writing.no_slowdown = True
        options = _options()
        access = (
            rocksdict.AccessType.read_only() if read_only else rocksdict.AccessType.read_write()
        )
        try:
            make_durably(path)
            # Without its file CURRENT, RocksDB would begin anew and delete all rows.
            options.create_if_missing(not any(path.glob("*.sst")))
            # A family that is not named gets the options of the last start.
            self._db = rocksdict.Rdict(str(path), options, {"default": options}, access)
        except Exception as error:
            raise StoreFailed(
                f"{path} cannot be opened ({error}). If the disk works, the database is damaged. {WAY_OUT}"
            ) from error

    def get(self, name: bytes) -> bytes | None:
        """The row of this name; None where there is none. Raises `Damaged`."""
        try:
            return self._db.get(name)
        except Exception as error:
            raise Damaged(str(error)) from error

    def under(
        self, prefix: bytes, first: bytes = b"", end: bytes | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        """The names that start with `prefix`, from `first` to before `end`, with their rows. Raises
        `Damaged`.
        """
        reading, end = rocksdict.ReadOptions(), end or upper_bound(prefix)
        assert end is not None
        reading.set_iterate_upper_bound(end)
        cursor = self._db.iter(reading)
        try:
            cursor.seek(max(prefix, first))
            while cursor.valid():
                yield cursor.key(), cursor.value()
                cursor.next()
            cursor.status()  # a damaged block looks like the end
        except Exception as error:
            raise Damaged(str(error)) from error
        finally:
            del cursor  # in a traceback it would keep the files open and locked

    def page(self, prefix: bytes, span: KeySpan, limit: int) -> RowPage:
        """The first rows whose names are `prefix` and a key of the span, by those keys: up to `limit`,
        or to the bytes of a page. Raises `Damaged`.
        """
        rows: dict[bytes, bytes] = {}
        if span.low >= span.high:
            return RowPage(rows)
        reading = rocksdict.ReadOptions()  # without bounds a step walks over all deleted neighbours
        reading.set_iterate_lower_bound(prefix + span.low)
        reading.set_iterate_upper_bound(prefix + span.high)
        cursor = self._db.iter(reading)
        low, high, reverse = prefix + span.low, prefix + span.high, span.reverse
        room, start = config.SCAN_PAGE_BYTES_MAX, len(prefix)
        try:
            if reverse:
                cursor.seek_for_prev(high)
            else:
                cursor.seek(low)
            # rocksdict does not stop at the lower bound.
            while cursor.valid() and (name := cursor.key()) >= low:
                key = name[start:]
                rows[key] = row = cursor.value()
                room -= len(row)
                if room < 0 or len(rows) == limit:
                    return RowPage(rows, key)
                cursor.prev() if reverse else cursor.next()
            cursor.status()
        except Exception as error:
            raise Damaged(str(error)) from error
        finally:
            del cursor  # as in `under`
        return RowPage(rows)

    def write(self, changes: Iterable[Change]) -> bool:
        """Apply a batch in memory. False if RocksDB takes none for now. Raises `StoreFailed`."""
        batch = rocksdict.WriteBatch(raw_mode=True)
        for name, row in changes:
            if row is None:
                batch.delete(name)
            else:
                batch.put(name, row)
        try:
            self._db.write(batch, self._writing)
        except Exception as error:
            if "Write stall" in str(error):
                return False
            raise self._failed(error) from error
        return True

    def sync(self) -> None:
        """Make all batches durable. Raises `StoreFailed`."""
        try:
            self._db.flush(wait=True)
        except Exception as error:
            raise self._failed(error) from error

    def file_bytes(self) -> int:
        """The size of the files that hold its rows."""
        return self._db.property_int_value("rocksdb.live-sst-files-size") or 0

    def live_files(self) -> list[str]:
        """The paths of its manifest and of the files that hold its rows. Raises `OSError`.

        The manifest is left out while no file can be opened.
        """
        try:
            manifest = (self.path / "CURRENT").read_text(errors="replace").strip()
        except OSError as error:
            if not is_shortage(error):
                raise
            manifest = ""
        names = [manifest] if re.fullmatch(r"MANIFEST-\d+", manifest) else []
        names += [file["name"].lstrip("/") for file in self._db.live_files()]
        return [f"{self.path}/{name}" for name in names]

    def compact_at(self, files: int) -> None:
        """Compact once so many syncs have each left a file; 0 for never, as after opening."""
        options = {"disable_auto_compactions": "false" if files else "true"}
        if files:
            options["level0_file_num_compaction_trigger"] = str(files)
        with suppress(Exception):  # no room for its file of options: they are in force all the same
            self._db.set_options(options)

    def close(self) -> None:
        """Close the files. Raises `StoreFailed` if a write has failed."""
        try:
            self._db.close()
        except Exception as error:
            raise self._failed(error) from error
        finally:
            del self._db

    def _failed(self, error: Exception) -> StoreFailed:
        if str(error).startswith("Corruption"):
            return StoreFailed(f"{self.path} is damaged ({error}). {WAY_OUT}")
        if os.strerror(errno.EMFILE) in str(error):
            return StoreFailed(
                f"{self.path} cannot be written ({error}): raise `ulimit -n`, then restart the node"
            )
        return StoreFailed(
            f"{self.path} cannot be written ({error}): check the disk's free space and health, "
            "then restart the node"
        )


def _options() -> rocksdict.Options:
    blocks = rocksdict.BlockBasedOptions()
    blocks.set_block_cache(rocksdict.Cache(config.TABLE_CACHE_KB * 1024))
    blocks.set_bloom_filter(BLOOM_BITS, False)
    # Index and filters are read in pieces through the cache, so memory does not grow with the keys.
    blocks.set_index_type(rocksdict.BlockBasedIndexType.two_level_index_search())
    blocks.set_partition_filters(True)
    blocks.set_cache_index_and_filter_blocks(True)
    options = rocksdict.Options(raw_mode=True)
    options.set_block_based_table_factory(blocks)
    options.set_compression_type(rocksdict.DBCompressionType.zstd())
    options.set_disable_auto_compactions(True)  # until the flusher has seen room for them
    options.set_write_buffer_size(config.ROCKS_BUFFER_BYTES)
    options.set_arena_block_size(config.ROCKS_ARENA_BYTES)
    options.set_avoid_unnecessary_blocking_io(True)  # or the end of a scan may delete files
    # The index of due rows is a queue: each pass would walk over all entries that were removed.
    options.add_compact_on_deletion_collector_factory(*config.ROCKS_DELETIONS)
    options.set_max_log_file_size(config.ROCKS_TEXT_LOG_BYTES)
    options.set_keep_log_file_num(config.ROCKS_TEXT_LOGS)
    return options
