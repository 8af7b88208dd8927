"""The table in RocksDB: how its rows are named, and read.

Promises: every key of a damaged block is `Unreadable`, and so is a range that meets the block.
Never: writes, or takes damage for absence.

    f name             a fact              m name             a number of the table's own
    h owner 0 key      a hint              p leaf kind key    the place of a record or a register
    k key              a record            r key              a register
    l slot             saved leaves        d kind dead time key   an entry in the index of due rows
    e kind key         that entry's name

The rows are those of `kvnode/shell/disk/format.py`. RocksDB compresses them in blocks, and the
checksum of a block covers the names in it.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import groupby, islice

from kvnode import config
from kvnode.core.values.damage import TableHealth
from kvnode.core.values.order import KeySpan
from kvnode.core.values.rowpages import RowPage
from kvnode.core.values.store import Hint, HintKey, Unreadable
from kvnode.core.values.versions import Held
from kvnode.protocol.types import NodeId, WallMillis
from kvnode.shell.disk.directory import refusing_damage
from kvnode.shell.disk.format import (
    FILTER_SLOT,
    Damaged,
    decode_fact,
    decode_hint,
    decode_meta,
    decode_page,
    decode_register_row,
    encode_meta,
)
from kvnode.shell.disk.keyfilter import KeyFilter
from kvnode.shell.rocks.database import Change, Database
from kvnode.shell.sqlite.table import StoredRow, Table

FACT, HINT, RECORD, PAGE, META, PLACE, REGISTER = b"f", b"h", b"k", b"l", b"m", b"p", b"r"
DUE, DUE_OF = b"d", b"e"
NUMBER_BYTES = 3
"""The length of a leaf or a slot in a name."""


def numbered(kind: bytes, number: int) -> bytes:
    """The name of a slot's page, or how the names of a leaf's places begin."""
    return kind + number.to_bytes(NUMBER_BYTES)


def due_name(kind: bytes, dead: bool, at: WallMillis, key: bytes) -> bytes:
    """The name of an entry in the index of due rows."""
    return DUE + kind + bytes([dead]) + at.to_bytes(8) + key


def meta_rows(numbers: dict[str, int]) -> list[Change]:
    """The rows that keep these numbers."""
    return [(META + name.encode(), encode_meta(name, b"%d" % n)) for name, n in numbers.items()]


def meta_of(database: Database, name: str) -> int:
    """A number that was kept so; 0 where there is none. Raises `StoreFailed`."""
    with refusing_damage(database.path):
        row = database.get(META + name.encode())
        return 0 if row is None else int(decode_meta(name, row))


class RocksTable(Table):
    """Reads single rows and ranges, beside the thread that writes."""

    def __init__(self, database: Database, boot: int, health: TableHealth) -> None:
        super().__init__(boot, health)
        self._database = database

    def get(self, key: bytes) -> Held | None:
        try:
            row = self._database.get(RECORD + key)
        except Damaged as error:
            raise self._unreadable(key) from error
        return None if row is None or key in self.hidden else self.decode(key, row)

    def register(self, key: bytes) -> bytes:
        try:
            row = self._database.get(REGISTER + key)
            return b"" if row is None or key in self.hidden else decode_register_row(key, row)
        except Damaged as error:
            raise self._unreadable(key) from error

    def _stored_rows(self, span: KeySpan, limit: int, registers: bool) -> RowPage:
        return self._database.page(REGISTER if registers else RECORD, span, limit)

    def _saved(self, slots: Sequence[int]) -> Iterator[tuple[int, bytes]]:
        for slot in slots:
            if (row := self._database.get(numbered(PAGE, slot))) is not None:
                yield slot, row

    def span_rows(self, start: int, end: int, after: bytes, keys: KeyFilter) -> Iterator[StoredRow]:
        get, head = self._database.get, 1 + NUMBER_BYTES
        places = self._database.under(PLACE, numbered(PLACE, start), numbered(PLACE, end))
        for leaf, group in groupby(places, lambda place: int.from_bytes(place[0][1:head])):
            names = {name[head:] for name, _ in group}
            for key in sorted({name[1:] for name in names}):
                if (leaf, key) > (start, after):
                    record, register = (
                        get(kind + key) if kind + key in names else None
                        for kind in (RECORD, REGISTER)
                    )
                    if record is not None or register is not None:  # else it was dropped just now
                        yield leaf, key, record, register

    def placed(self, leaves: Mapping[bytes, int]) -> list[bytes]:
        get = self._database.get
        return [
            key
            for key in leaves
            if get(RECORD + key) is not None or get(REGISTER + key) is not None
        ]

    def due(
        self, registers: bool, dead: bool, after: tuple[WallMillis, bytes]
    ) -> list[tuple[WallMillis, bytes]]:
        last = due_name(REGISTER if registers else RECORD, dead, *after)
        page = self._range(last[:3], last + b"\0", config.SWEEP_PAGE)
        return [(int.from_bytes(name[2:10]), name[10:]) for name, _ in page]

    def keys_in(self, leaf: int, limit: int | None = None) -> list[bytes]:
        # A key has a place for each of its two rows.
        places = self._range(numbered(PLACE, leaf), limit=limit and 2 * limit)
        return list({name[NUMBER_BYTES + 1 :] for name, _ in places})

    def _range(
        self, prefix: bytes, first: bytes = b"", limit: int | None = None
    ) -> list[tuple[bytes, bytes]]:
        """Names without their first byte, and rows. Raises `Unreadable`."""
        found = islice(self._database.under(prefix, first), limit)
        try:
            return [(name[1:], row) for name, row in found]
        except Damaged as error:
            raise self._unreadable() from error

    def close(self) -> None:
        """The directory closes the database, once the flusher has ended."""

    # ---- at boot: damage to anything but records refuses the start -----------------------------

    def registers(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        found = {}
        for key in keys:
            with suppress(Unreadable):
                found[key] = self.register(key)
        return found

    def records(self, keys: Sequence[bytes]) -> dict[bytes, Held | None]:
        found = {}
        for key in keys:
            with suppress(Unreadable):
                found[key] = self.get(key)
        return found

    def register_keys(self) -> Iterator[bytes]:
        return (name[1:] for name, _ in self._database.under(REGISTER))

    def pages(self) -> Iterator[tuple[int, bytes]]:
        for name, row in self._database.under(PAGE):
            slot = int.from_bytes(name[1:])
            if slot < FILTER_SLOT:
                yield slot, decode_page(slot, row)

    def hints(self) -> dict[HintKey, Hint | None]:
        found: dict[HintKey, Hint | None] = {}
        for name, row in self._database.under(HINT):
            owner, _, key = name[1:].partition(b"\0")
            of = NodeId(owner.decode()), key
            found[of] = decode_hint(of, row)
        return found

    def facts(self) -> tuple[dict[str, bytes], set[str]]:
        rows = {name[1:].decode(): row for name, row in self._database.under(FACT)}
        return {name: decode_fact(name, row) for name, row in rows.items()}, set()

    def meta(self, name: str) -> int:
        return meta_of(self._database, name)
