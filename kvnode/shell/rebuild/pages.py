"""Reads the cells of a SQLite file page by page, without its schema and its B-trees.

Promises: any bytes may be in the file; a bad page or cell costs only itself. Never: follows a child
pointer, or vouches for a cell: the checksums of our rows do that.

SQLite gives up at the first malformed page on the way to a row, and Python has no binding of its recovery
API. The layout is that of https://www.sqlite.org/fileformat.html. A cell has at most `COLUMNS_MAX` columns
and `CELL_BYTES_MAX` bytes, and nothing nests.
"""

from __future__ import annotations

import errno
import os
import struct
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

from kvnode.shell.disk.wal import committed_pages, wal_of

MAGIC = b"SQLite format 3\0"
INDEX_INTERIOR, INDEX_LEAF, TABLE_LEAF = 2, 10, 13
"""The types of pages that hold rows. A table without rowids is stored as an index."""
WITH_ROWS = (INDEX_INTERIOR, INDEX_LEAF, TABLE_LEAF)
MAP_ROOT, MAP_FREE = b"\1\0\0\0\0", b"\2\0\0\0\0"
"""Entries of the pointer map, which a file with `auto_vacuum` has for each page."""
MAP_IN_USE = (1, 3, 4, 5)
LOCK_BYTE = 1 << 30
APPLE_RESERVED_BYTES = 12
INTEGER_BYTES = (0, 1, 2, 3, 4, 6, 8)
COLUMNS_MAX = 4
CELL_BYTES_MAX = 1_000_000_000
"""SQLite's own limit. A cell is also no larger than its file."""

Column = bytes | str | int | None
Cell = tuple[int | None, list[Column]]
"""The rowid, if the table has them, and the columns."""


class PageFile:
    """A database that nobody writes, with the commits in its WAL."""

    def __init__(self, path: Path, page_bytes: int, files: ExitStack) -> None:
        """`files` closes what this opens. Raises `OSError`."""
        self._page_bytes = page_bytes
        self.unreadable: set[int] = set()
        """The pages of which a read has failed."""
        self.blank_pages = 0
        """How many pages in use `cells` has found unreadable, zeroed or cut off."""
        self._file = files.enter_context(path.open("rb")).fileno()
        wal = wal_of(path)
        self._in_wal, pages = committed_pages(wal, page_bytes)
        self._wal = files.enter_context(wal.open("rb")).fileno() if self._in_wal else -1
        self.count = pages or -(-path.stat().st_size // page_bytes)
        header = self.page(1)
        self._usable = page_bytes
        if header[20] == APPLE_RESERVED_BYTES:
            self._usable -= APPLE_RESERVED_BYTES
        self._skipped = bytearray(self.count + 1)
        listed = self._skip_free_list(header)
        mapped = self._skip_by_pointer_map(header)
        self.free_pages_known = listed or mapped
        """False if old rows on free pages cannot be told from present ones."""

    @property
    def used_bytes(self) -> int:
        """The size without the free pages."""
        return self._skipped.count(0) * self._page_bytes

    def page(self, number: int) -> bytes:
        """A page; zeros where the disk cannot read it."""
        page = self._read(number)
        if page is None:
            self.unreadable.add(number)
        return (page or b"").ljust(self._page_bytes, b"\0")

    def has_recovered(self) -> bool:
        """Whether the disk now reads any of the `unreadable` pages."""
        return any(self._read(number) is not None for number in self.unreadable)

    def _read(self, number: int) -> bytes | None:
        try:
            if number in self._in_wal:
                page = os.pread(self._wal, self._page_bytes, self._in_wal[number])
            else:
                page = os.pread(self._file, self._page_bytes, (number - 1) * self._page_bytes)
        except OSError as error:
            if error.errno not in (errno.EIO, errno.EBADMSG):
                raise
            return None
        return page

    def _skip_free_list(self, header: bytes) -> bool:
        """Skip the pages of the free list. False if the list is damaged."""
        trunk, expected = struct.unpack_from(">II", header, 32)
        free = bytearray(self.count + 1)
        while trunk:
            if trunk > self.count or free[trunk]:
                return False
            page = self.page(trunk)
            following, count = struct.unpack_from(">II", page)
            if count > self._usable // 4 - 2:
                return False
            for number in (trunk, *struct.unpack_from(f">{count}I", page, 8)):
                if not 1 < number <= self.count:
                    return False
                free[number] = 1
            trunk = following
        if not header.startswith(MAGIC) or free.count(1) != expected:
            return False
        self._skipped = free
        return True

    def _skip_by_pointer_map(self, header: bytes) -> bool:
        """Skip the map and what it calls free. False if there is none, or it is damaged."""
        first = self.page(2)
        if not first.startswith(MAP_ROOT) and (first[0] in WITH_ROWS or not any(header[52:56])):
            return False
        step = self._usable // 5 + 1
        lock_page = LOCK_BYTE // self._page_bytes + 1
        whole = True
        for start in range(2, self.count, step):
            own = start + (start == lock_page)
            entries = self.page(own)
            self._skipped[own] = 1
            for place, number in enumerate(range(own + 1, min(start + step, self.count + 1))):
                entry = entries[5 * place : 5 * place + 5]
                if entry == MAP_FREE:
                    self._skipped[number] = 1
                elif entry[0] not in MAP_IN_USE and number != lock_page:
                    whole = False
        return whole

    def cells(self, number: int) -> Iterator[Cell]:
        """The well-formed cells of a page after the first, unless it is free."""
        if self._skipped[number]:
            return
        page = self.page(number)
        if page[0] not in WITH_ROWS:
            self.blank_pages += page.count(0) == len(page)
            return
        header_bytes = 12 if page[0] == INDEX_INTERIOR else 8
        count = min(int.from_bytes(page[3:5]), (self._usable - header_bytes) // 6)
        for at in dict.fromkeys(struct.unpack_from(f">{count}H", page, header_bytes)):
            try:
                yield self._cell(page, at)
            except IndexError, ValueError:
                continue

    def _cell(self, page: bytes, at: int) -> Cell:
        """Raises `IndexError` or `ValueError` for a malformed one."""
        if page[0] == INDEX_INTERIOR:
            at += 4
        size, at = _varint(page, at)
        rowid = None
        local_max = (self._usable - 12) * 64 // 255 - 23
        if page[0] == TABLE_LEAF:
            rowid, at = _varint(page, at)
            local_max = self._usable - 35
        if size <= local_max:
            return rowid, _columns(page[at : at + size])
        if size > min(CELL_BYTES_MAX, self.count * self._page_bytes):
            raise ValueError("a cell is larger than its file")
        local_min = (self._usable - 12) * 32 // 255 - 23
        local = local_min + (size - local_min) % (self._usable - 4)
        if local > local_max:
            local = local_min
        payload = bytearray(page[at : at + local])
        following = int.from_bytes(page[at + local : at + local + 4])
        while len(payload) < size:
            if not 1 < following <= self.count:
                raise ValueError("a chain of overflow pages ends early")
            page = self.page(following)
            payload += page[4 : self._usable]
            following = int.from_bytes(page[:4])
        return rowid, _columns(bytes(payload[:size]))


def _varint(data: bytes, at: int) -> tuple[int, int]:
    """A number of up to 56 bits, and where it ends. Our tables have no larger rowid or size."""
    if data[at] < 0x80:
        return data[at], at + 1
    number = 0
    for end in range(at, at + 8):
        number = number << 7 | data[end] & 0x7F
        if data[end] < 0x80:
            return number, end + 1
    raise ValueError("a number is too large")


def _columns(payload: bytes) -> list[Column]:
    header_end, at = _varint(payload, 0)
    start = header_end
    columns: list[Column] = []
    while at < header_end and len(columns) < COLUMNS_MAX:
        kind, at = _varint(payload, at)
        end = start
        if kind >= 12:
            end += (kind - 12) // 2
            columns.append(payload[start:end].decode() if kind % 2 else payload[start:end])
        elif kind in (8, 9):
            columns.append(kind - 8)
        elif kind:
            end += INTEGER_BYTES[kind]
            columns.append(int.from_bytes(payload[start:end], signed=True))
        else:
            columns.append(None)
        start = end
    if at != header_end or start != len(payload):
        raise ValueError("the columns do not fill their cell")
    return columns
