"""Row files: the form in which records and registers travel in bulk, the same for all engines.

Promises: a flipped bit is noticed; a file that passes `check_file` has only rows that a store can keep.
Never: carries an actor, a boot, or the hash of a leaf.

    crc32 | msgpack [{key: record}, {key: register}]

Its size is bounded by `FRAME_BYTES_MAX`, and it has no nesting. See docs/internals/transfer.md.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator
from itertools import compress, islice
from zlib import crc32

import msgspec
from msgspec import Struct

from kvnode import config
from kvnode.core.values.bulk import CheckedRows, FileRequest, IncomingFile, MadeFile
from kvnode.core.values.consensus import (
    ACCEPTED,
    HEAD_BYTES,
    NO_REGISTER,
    NOT_ACCEPTED,
    PROMISED,
    pack_register,
    with_promise,
)
from kvnode.core.values.hashtree import entry_of
from kvnode.core.values.marks import mark_of
from kvnode.core.values.store import HOLE
from kvnode.core.values.versions import NO_ACTOR, held_of
from kvnode.protocol.ring import hash_slots
from kvnode.protocol.types import WireKey, decode_record

CRC_BYTES = 4
SpanRow = tuple[int, bytes, bytes | None, bytes | None]
"""Leaf, key, record and register. The last two are empty if absent, and None if damaged."""


class FileRows(Struct, frozen=True, array_like=True, forbid_unknown_fields=True, gc=False):
    """Encoded records and registers by key."""

    records: dict[WireKey, bytes]
    registers: dict[WireKey, bytes]


class BadFile(ValueError):
    """The bytes are no row file."""


_decoder = msgspec.msgpack.Decoder(FileRows)


def encode_rows(rows: FileRows) -> bytes:
    """The row file of these rows."""
    body = msgspec.msgpack.encode(rows)
    return crc32(body).to_bytes(CRC_BYTES) + body


NO_ROWS = encode_rows(FileRows({}, {}))


def decode_rows(data: bytes) -> FileRows:
    """The rows of a file, not yet checked one by one. Raises `BadFile`."""
    body = memoryview(data)[CRC_BYTES:]
    if crc32(body).to_bytes(CRC_BYTES) != data[:CRC_BYTES]:
        raise BadFile("the row file fails its checksum")
    try:
        return _decoder.decode(body)
    except msgspec.MsgspecError as error:
        raise BadFile(f"the row file is malformed: {error}") from error


def build_file(
    request: FileRequest, span: Iterable[SpanRow], go_on: Callable[[], bool]
) -> MadeFile:
    """A file of the first rows of a span. `go_on` is asked every few rows, and may end it early."""
    records: dict[bytes, bytes] = {}
    registers: dict[bytes, bytes] = {}
    damaged: list[bytes] = []
    room, promises, promised = request.bytes_max, request.promises, request.promised
    cursor, lacks = (request.end, b""), False
    for count, (leaf, key, record, register) in enumerate(span, 1):
        room -= len(key) + config.FILE_ROW_BYTES
        if record is None or register is None or register >= HOLE:
            damaged.append(key)
            lacks = lacks or (record is None and request.records)
        if record:
            records[key] = record
            room -= len(record)
        if register and register < HOLE:
            registers[key] = with_promise(register, max(promised, promises.get(key, b"")))
            room -= len(register)
        if room <= 0 or not (count % config.BULK_ROWS or go_on()):
            cursor = leaf, key
            break
    data, rows = encode_rows(FileRows(records, registers)), len(records) + len(registers)
    return MadeFile(
        data=data, rows=rows, leaf=cursor[0], after=cursor[1], damaged=damaged, lacks_records=lacks
    )


def check_file(file: IncomingFile, rest: Callable[[], object]) -> CheckedRows | None:
    """The rows of a file that lie in its slots; None if the file or any of them is malformed.
    `rest` is called every few rows.
    """
    checked, slots = CheckedRows({}, {}), file.slots
    latest = (file.latest + 1).to_bytes(8)
    try:
        rows = decode_rows(file.data)
        for some in _within(rows.records, slots, rest):
            checked.records.update(
                {key: held_of(decode_record(blob), NO_ACTOR, blob) for key, blob in some}
            )
        for some in _within(rows.registers, slots, rest):
            checked.registers.update({key: _with_own_head(key, kept, latest) for key, kept in some})
    except BadFile, msgspec.MsgspecError:
        return None
    return checked


def _within(
    rows: dict[bytes, bytes], slots: Container[int], rest: Callable[[], object]
) -> Iterator[Iterable[tuple[bytes, bytes]]]:
    """The rows of these slots, a few at a time."""
    inside = list(map(slots.__contains__, hash_slots(list(rows))))
    wanted = compress(rows.items(), inside)
    for _ in range(0, inside.count(True), config.BULK_ROWS):
        yield islice(wanted, config.BULK_ROWS)
        rest()


def _with_own_head(key: bytes, register: bytes, latest: bytes) -> bytes:
    """A register whose kind, size and entry in the hash tree are computed here. Raises `BadFile`."""
    accepted, promised, value = register[ACCEPTED], register[PROMISED], register[HEAD_BYTES:]
    if len(register) < HEAD_BYTES or register >= HOLE or not accepted <= promised < latest:
        raise BadFile("a register has a wrong head")
    if accepted == NOT_ACCEPTED and not value:
        return with_promise(NO_REGISTER, promised)
    record = decode_record(value)
    if (
        len(record) != 1
        or accepted == NOT_ACCEPTED
        or record[0].time > int.from_bytes(accepted[:8])
    ):
        raise BadFile("a register's value does not fit its ballot")
    return pack_register(accepted, promised, record[0], value, entry_of(key, mark_of(accepted)))
