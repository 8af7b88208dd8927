"""The payload of DUMP and RESTORE: a type, a value, the RDB version, and a checksum.

Promises: by default it writes what Redis 7.0 accepts.
Never: compresses.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator
from io import BytesIO

from kvnode import config
from kvnode.protocol.redis.kinds import LIST, SET, ZSET, unpack_collection
from kvnode.protocol.redis.rdb.containers import pack_listpack
from kvnode.protocol.redis.rdb.reader import RdbReader, RdbRefusal, crc64, require
from kvnode.protocol.redis.rdb.streamreader import ID_HALVES, SAME_FIELDS
from kvnode.protocol.redis.rdb.values import SCORE, RdbValue
from kvnode.protocol.redis.streams import (
    NO_ID,
    STREAM_ID_BYTES,
    Consumer,
    ConsumerGroup,
    StreamPart,
)
from kvnode.protocol.types import HASH, STRING

REDIS_6, REDIS_7_0, REDIS_7_2 = 9, 10, 11
"""Their RDB versions."""
_TYPES = {STRING: 0, LIST: 1, SET: 2, HASH: 4, ZSET: 5}
_STREAM_TYPES = {REDIS_6: 15, REDIS_7_0: 19, REDIS_7_2: 21}
_FOOTER_BYTES = 10
_LISTPACK_ENTRIES = 100


def has_checksum(payload: bytes) -> bool:
    """Whether a payload ends with its checksum."""
    stated = int.from_bytes(payload[-8:], "little")
    return len(payload) > _FOOTER_BYTES and stated == crc64(payload[:-8])


def payload_parts(payload: bytes, now: int) -> Iterator[tuple[int, bytes]]:
    """The kind and each part of a payload's value; none if all its fields have expired.

    Raises `RdbError`, also after the last part, and also if something would be lost.
    """
    body = BytesIO(payload[:-_FOOTER_BYTES])
    reader = RdbReader(body.read, config.PAYLOAD_BYTES_MAX)
    reader.version = int.from_bytes(payload[-_FOOTER_BYTES:-8], "little")
    value = RdbValue(reader, reader.byte(), now)
    is_empty = True
    for part in value.parts():
        is_empty = False
        yield value.kind, part
    if value.refusal or value.loss:
        raise RdbRefusal(value.refusal or f"{value.loss} would be lost")
    require(value.has_expired_fields or not is_empty, "a collection is empty")
    require(not body.read(1), "more data follows the value")


def _sealed(value_type: int, pieces: Iterable[bytes], version: int) -> bytes:
    body = b"".join([bytes([value_type]), *pieces, version.to_bytes(2, "little")])
    return body + crc64(body).to_bytes(8, "little")


def _length(number: int) -> bytes:
    if number < 1 << 6:
        return bytes([number])
    if number < 1 << 14:
        return (0x4000 | number).to_bytes(2)
    return b"\x80" + number.to_bytes(4) if number < 1 << 32 else b"\x81" + number.to_bytes(8)


def _string(text: bytes) -> bytes:
    return _length(len(text)) + text


def _id(entry_id: bytes) -> bytes:
    return b"".join(map(_length, ID_HALVES.unpack(entry_id)))


def _time(ms: int) -> bytes:
    return ms.to_bytes(8, "little", signed=True)


def dump_value(kind: int, value: bytes) -> bytes:
    """The payload of a string, or of a packed collection that is no stream."""
    if kind == STRING:
        return _sealed(_TYPES[kind], [_string(value)], REDIS_7_0)
    items = unpack_collection(kind, value)
    if kind == HASH:
        pieces = [_string(field) + _string(text) for field, text in items.items()]
    elif kind == ZSET:
        pieces = [_string(member) + SCORE.pack(score) for member, score in items.items()]
    else:
        pieces = list(map(_string, items))
    return _sealed(_TYPES[kind], [_length(len(items)), *pieces], REDIS_7_0)


def dump_stream(parts: Iterable[StreamPart], version: int = REDIS_7_0) -> bytes:
    """The payload of a stream, whose pending entries come in the order of their ids."""
    entries: list[tuple[bytes, list[bytes]]] = []
    groups: dict[bytes, GroupDump] = {}
    for part in parts:
        entries += part.entries.items()
        for group in part.groups:
            groups.setdefault(group.name, GroupDump(group)).add(group)
    starts = range(0, len(entries), _LISTPACK_ENTRIES)
    pieces = [_length(len(starts))]
    pieces += [_stream_node(entries[at : at + _LISTPACK_ENTRIES]) for at in starts]
    pieces += _length(len(entries)), _id(part.last_id)
    if version >= REDIS_7_0:
        first_id = entries[0][0] if entries else NO_ID
        added = max(part.entries_added, len(entries))
        pieces += _id(first_id), _id(part.max_deleted_id), _length(added)
    pieces.append(_length(len(groups)))
    for dumped in groups.values():
        pieces += dumped.pieces(version)
    return _sealed(_STREAM_TYPES[version], pieces, version)


def _stream_node(entries: list[tuple[bytes, list[bytes]]]) -> bytes:
    base_id, first = entries[0]
    base_ms, base_sequence = ID_HALVES.unpack(base_id)
    base_fields = first[::2]
    elements: list[bytes | int] = [len(entries), 0, len(base_fields), *base_fields, 0]
    for entry_id, fields in entries:
        ms, sequence = ID_HALVES.unpack(entry_id)
        offset = ms - base_ms, sequence - base_sequence
        if fields[::2] == base_fields:
            entry = [SAME_FIELDS, *offset, *fields[1::2]]
        else:
            entry = [0, *offset, len(fields) // 2, *fields]
        elements += *entry, len(entry)
    return _string(base_id) + _string(pack_listpack(elements))


class GroupDump:
    """A consumer group, gathered from the parts of its stream."""

    def __init__(self, first: ConsumerGroup) -> None:
        self._state = first._replace(consumers=(), pending=())
        self._consumers: dict[bytes, Consumer] = {}
        self._pending = bytearray()
        self._owned: defaultdict[bytes, bytearray] = defaultdict(bytearray)

    def add(self, group: ConsumerGroup) -> None:
        """Take more consumers and pending entries."""
        self._consumers |= {consumer.name: consumer for consumer in group.consumers}
        for entry_id, name, delivered_at, deliveries in group.pending:
            self._pending += entry_id + _time(delivered_at) + _length(deliveries)
            self._owned[name] += entry_id
            self._consumers.setdefault(name, Consumer(name, delivered_at, delivered_at))

    def pieces(self, version: int) -> Iterator[bytes]:
        """The group in this RDB version."""
        yield _string(self._state.name) + _id(self._state.last_id)
        if version >= REDIS_7_0:
            yield _length(self._state.entries_read % 2**64)
        yield _length(sum(map(len, self._owned.values())) // STREAM_ID_BYTES) + self._pending
        yield _length(len(self._consumers))
        for name, seen_at, active_at in self._consumers.values():
            yield _string(name) + _time(seen_at)
            if version >= REDIS_7_2:
                yield _time(active_at)
            yield _length(len(self._owned[name]) // STREAM_ID_BYTES) + self._owned[name]
