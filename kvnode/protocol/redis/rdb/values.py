"""A value of the RDB format, read in parts that are packed as small collections are.

Promises: whatever a value has and a node cannot hold is named in `loss` or `refusal`. Never: returns a
field of a hash that has expired.
"""

from __future__ import annotations

import math
import struct
from collections.abc import Callable, Iterator, Sequence
from typing import TypeAlias

from kvnode import config
from kvnode.protocol.redis.kinds import LIST, SET, STREAM, ZSET, by_score, pack_collection
from kvnode.protocol.redis.rdb.containers import following, intset, listpack, number_in, ziplist
from kvnode.protocol.redis.rdb.reader import (
    VALKEY_VERSION,
    RdbError,
    RdbReader,
    RdbRefusal,
    require,
)
from kvnode.protocol.redis.rdb.streamreader import PRODUCERS, STREAM_REVISIONS, RdbStream, in_chunks
from kvnode.protocol.types import HASH, STRING

Elements: TypeAlias = Iterator[Sequence[bytes]]
"""Each is a member; a member and its score; or a field, its value, and maybe its expiry time."""
Unpack: TypeAlias = Callable[[bytes], Iterator[bytes]]

FIELD_EXPIRY = "the expiry times of its fields"
SCORE = struct.Struct("<d")
_MODULE, _ARRAY, _LAST_SHARED_TYPE = 7, 28, 21
_PLAIN_NODE, _PACKED_NODE = 1, 2
_MODULE_LETTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_"


def _strings(reader: RdbReader, width: int = 1) -> Elements:
    for _ in range(reader.length()):
        yield [reader.string() for _ in range(width)]


def _container(reader: RdbReader, unpack: Unpack, width: int = 1) -> Elements:
    data = reader.string()
    if not reader.oversized:
        elements = unpack(data)
        for first in elements:
            yield [first, *following(elements, width - 1)]


def _scored(reader: RdbReader) -> Elements:
    for _ in range(reader.length()):
        yield reader.string(), b"%r" % SCORE.unpack(reader.take(SCORE.size))


def _ziplists(reader: RdbReader) -> Elements:
    for _ in range(reader.length()):
        yield from _container(reader, ziplist)


def _quicklist(reader: RdbReader) -> Elements:
    for _ in range(reader.length()):
        node = reader.length()
        require(node in (_PLAIN_NODE, _PACKED_NODE), "a list has an unknown kind of node")
        if node == _PLAIN_NODE:
            yield [reader.string()]
        else:
            yield from _container(reader, listpack)


def _expiring_table(reader: RdbReader) -> Elements:
    earliest = reader.integer()
    for _ in range(reader.length()):
        offset = reader.length()
        expires_at = earliest + offset - 1 if offset else 0
        yield reader.string(), reader.string(), b"%d" % expires_at


def _expiring_listpack(reader: RdbReader) -> Elements:
    reader.integer()  # the earliest expiry time
    return _container(reader, listpack, 3)


def _expiring_in_valkey(reader: RdbReader) -> Elements:
    for _ in range(reader.length()):
        yield reader.string(), reader.string(), b"%d" % reader.integer()


_COLLECTIONS: dict[int, tuple[int, Callable[[RdbReader], Elements]]] = {
    1: (LIST, _strings),
    2: (SET, _strings),
    4: (HASH, lambda reader: _strings(reader, 2)),
    5: (ZSET, _scored),
    10: (LIST, lambda reader: _container(reader, ziplist)),
    11: (SET, lambda reader: _container(reader, intset)),
    12: (ZSET, lambda reader: _container(reader, ziplist, 2)),
    13: (HASH, lambda reader: _container(reader, ziplist, 2)),
    14: (LIST, _ziplists),
    16: (HASH, lambda reader: _container(reader, listpack, 2)),
    17: (ZSET, lambda reader: _container(reader, listpack, 2)),
    18: (LIST, _quicklist),
    20: (SET, lambda reader: _container(reader, listpack)),
    22: (HASH, _expiring_in_valkey),
    24: (HASH, _expiring_table),
    25: (HASH, _expiring_listpack),
}
"""Type -> its kind, and its reader."""
_VALKEY_TYPES = {22}
_TYPES = {0, _MODULE, _ARRAY, *_COLLECTIONS, *STREAM_REVISIONS}


class RdbValue:
    """One value. `loss` and `refusal` are known once all its parts have been read."""

    def __init__(self, reader: RdbReader, value_type: int, now: int) -> None:
        """Raises `RdbRefusal` for a type whose end cannot be found."""
        of_this_server = (value_type in _VALKEY_TYPES) == (reader.version >= VALKEY_VERSION)
        if value_type not in _TYPES or (value_type > _LAST_SHARED_TYPE and not of_this_server):
            raise RdbRefusal(f"type {value_type} of RDB version {reader.version} is not supported")
        self._reader = reader
        self._type = value_type
        self._now = now
        self.kind = STREAM if value_type in STREAM_REVISIONS else STRING
        if value_type in _COLLECTIONS:
            self.kind = _COLLECTIONS[value_type][0]
        self.loss = ""
        """What it has beside its parts."""
        self.refusal = ""
        """Why its parts must not be used."""
        self.has_expired_fields = False

    def parts(self) -> Iterator[bytes]:
        """The string, or the parts of the collection; none if that is empty. Raises `RdbError`."""
        reader = self._reader
        if self._type == _MODULE:
            self.refusal = f"its type {module_name(reader.length())} is not supported"
            skip_module_data(reader)
        elif self._type == _ARRAY:
            self.refusal = "its type array is not supported"
            _skip_array(reader)
        elif self.kind == STRING:
            yield reader.string()
        elif self.kind == STREAM:
            stream = RdbStream(reader, STREAM_REVISIONS[self._type])
            yield from (part.packed() for part in stream.parts())
            self.loss = PRODUCERS if stream.has_producers else ""
        else:
            elements = filter(self._is_live, _COLLECTIONS[self._type][1](reader))
            for chunk in in_chunks(elements, lambda element: sum(map(len, element))):
                if not reader.oversized:
                    yield _packed(self.kind, chunk)
        if reader.oversized and not self.refusal:
            most = config.RDB_STRING_BYTES_MAX
            self.refusal = (
                f"it has a string of {reader.oversized:,} bytes; at most {most:,} are read"
            )

    def _is_live(self, element: Sequence[bytes]) -> bool:
        expires_at = number_in(element[2]) if len(element) > 2 else 0
        if expires_at > self._now:
            self.loss = FIELD_EXPIRY
        elif expires_at > 0:
            self.has_expired_fields = True
            return False
        return True


def _packed(kind: int, elements: list[Sequence[bytes]]) -> bytes:
    names = [element[0] for element in elements]
    require(kind == LIST or len(set(names)) == len(names), "a collection has a member twice")
    if kind == HASH:
        return pack_collection({element[0]: element[1] for element in elements})
    if kind == ZSET:
        return pack_collection(by_score({member: _score(text) for member, text in elements}))
    return pack_collection(names)


def _score(text: bytes) -> float:
    try:
        score = float(text)
    except ValueError:
        score = math.nan
    require(not math.isnan(score), "a score is not a number")
    return score


def module_name(module_id: int) -> str:
    """The nine letters in the id of a module's type."""
    return "".join(_MODULE_LETTERS[module_id >> shift & 63] for shift in range(58, 4, -6))


def skip_module_data(reader: RdbReader) -> None:
    """Pass over what a module has saved: integers, floats, doubles and strings, each with a tag."""
    while tag := reader.length():
        match tag:
            case 1 | 2:
                reader.length()
            case 3:
                reader.take(4)
            case 4:
                reader.take(8)
            case 5:
                reader.string()
            case _:
                raise RdbError("the data of a module has an unknown tag")


def _skip_array(reader: RdbReader) -> None:
    count = reader.length()
    if reader.length():
        reader.length()  # where the next insert goes
    for _ in range(count):
        reader.length()  # the index
        is_number = reader.length() in (1, 2)
        if is_number:
            reader.take(8)
        else:
            reader.string()
