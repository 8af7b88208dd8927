"""The strings in which Redis keeps several small elements: listpacks, ziplists and intsets.

Promises: an integer is read as its decimal text. Raises `RdbError` for a malformed container.
Never: follows the lengths that serve for walking backwards.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from itertools import islice

from kvnode.protocol.redis.rdb.reader import RdbError, require

_END = 0xFF
_UNCOUNTED = 0xFFFF
_LISTPACK, _ZIPLIST, _INTSET = struct.Struct("<IH"), struct.Struct("<I4xH"), struct.Struct("<II")
_BACKLEN_BOUNDS = (16_383, 2_097_151, 268_435_455)
"""Redis 7 writes a leading zero for exactly these sizes. Later servers leave it out."""
_LISTPACK_INTEGERS = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}
_ZIPLIST_INTEGERS = {0xFE: 1, 0xC0: 2, 0xF0: 3, 0xD0: 4, 0xE0: 8}


def _decimal(raw: bytes) -> bytes:
    return b"%d" % int.from_bytes(raw, "little", signed=True)


def _declared_count(header: struct.Struct, data: bytes) -> int:
    require(len(data) > header.size and data[-1] == _END, "a container has no end")
    size, count = header.unpack_from(data)
    require(size == len(data), "a container has a wrong size")
    return int(count)


def _backlen_bytes(size: int) -> int:
    """How many bytes repeat the size behind an element of a listpack, in Redis 7.0."""
    if size < 128:
        return 1
    return 2 + sum(size >= bound for bound in _BACKLEN_BOUNDS)


def listpack(data: bytes) -> Iterator[bytes]:
    """The elements of a listpack."""
    declared = _declared_count(_LISTPACK, data)
    at = _LISTPACK.size
    count = 0
    while (first := data[at]) != _END:
        if first < 0x80:
            end = at + 1
            element = b"%d" % first
        elif first < 0xC0:
            end = at + 1 + (first & 0x3F)
            element = data[at + 1 : end]
        elif first < 0xE0:
            end = at + 2
            number = (first & 0x1F) << 8 | data[at + 1]
            element = b"%d" % (number if number < 4_096 else number - 8_192)
        elif first < 0xF0:
            end = at + 2 + ((first & 0x0F) << 8 | data[at + 1])
            element = data[at + 2 : end]
        elif first == 0xF0:
            end = at + 5 + int.from_bytes(data[at + 1 : at + 5], "little")
            element = data[at + 5 : end]
        else:
            require(first in _LISTPACK_INTEGERS, "a listpack has an unknown encoding")
            end = at + 1 + _LISTPACK_INTEGERS[first]
            element = _decimal(data[at + 1 : end])
        size = end - at
        at = end + _backlen_bytes(size)
        if size in _BACKLEN_BOUNDS and not data.startswith(b"\0", end):
            at -= 1
        require(at < len(data), "an element exceeds its listpack")
        count += 1
        yield element
    require(at + 1 == len(data) and declared in (count, _UNCOUNTED), "a listpack is miscounted")


def ziplist(data: bytes) -> Iterator[bytes]:
    """The elements of a ziplist, which Redis 6 has in place of a listpack."""
    declared = _declared_count(_ZIPLIST, data)
    at = _ZIPLIST.size
    count = 0
    while data[at] != _END:
        at += 5 if data[at] == 0xFE else 1
        require(at + 1 < len(data), "an element exceeds its ziplist")
        first = data[at]
        if first < 0x40:
            end = at + 1 + first
            element = data[at + 1 : end]
        elif first < 0x80:
            end = at + 2 + ((first & 0x3F) << 8 | data[at + 1])
            element = data[at + 2 : end]
        elif first < 0xC0:
            end = at + 5 + int.from_bytes(data[at + 1 : at + 5])
            element = data[at + 5 : end]
        elif 0xF1 <= first <= 0xFD:
            end = at + 1
            element = b"%d" % (first - 0xF1)
        else:
            require(first in _ZIPLIST_INTEGERS, "a ziplist has an unknown encoding")
            end = at + 1 + _ZIPLIST_INTEGERS[first]
            element = _decimal(data[at + 1 : end])
        at = end
        require(at < len(data), "an element exceeds its ziplist")
        count += 1
        yield element
    require(at + 1 == len(data) and declared in (count, _UNCOUNTED), "a ziplist is miscounted")


def intset(data: bytes) -> Iterator[bytes]:
    """The members of an intset."""
    require(len(data) >= _INTSET.size, "an intset has no header")
    width, count = _INTSET.unpack_from(data)
    require(
        width in (2, 4, 8) and len(data) == _INTSET.size + width * count, "an intset is miscounted"
    )
    for at in range(_INTSET.size, len(data), width):
        yield _decimal(data[at : at + width])


def following(elements: Iterator[bytes], count: int) -> list[bytes]:
    """Exactly so many more elements."""
    found = list(islice(elements, min(max(count, 0), 1 << 31)))
    require(len(found) == count, "a container lacks an element")
    return found


def number_in(element: bytes) -> int:
    """An element that must be an integer."""
    try:
        return int(element)
    except ValueError:
        raise RdbError("a container has text in place of a number") from None


def pack_listpack(elements: Sequence[bytes | int]) -> bytes:
    """A listpack. Integers are taken modulo 2**64."""
    body = bytearray()
    for element in elements:
        packed = _pack_integer(element) if isinstance(element, int) else _pack_string(element)
        body += packed
        highest, *lower = reversed(range(0, 7 * _backlen_bytes(len(packed)), 7))
        body.append(len(packed) >> highest)
        body.extend(len(packed) >> shift & 0x7F | 0x80 for shift in lower)
    body.append(_END)
    return _LISTPACK.pack(_LISTPACK.size + len(body), min(len(elements), _UNCOUNTED)) + body


def _pack_integer(number: int) -> bytes:
    if 0 <= number < 0x80:
        return bytes([number])
    return b"\xf4" + (number % (1 << 64)).to_bytes(8, "little")


def _pack_string(text: bytes) -> bytes:
    if len(text) < 0x40:
        return bytes([0x80 | len(text)]) + text
    return b"\xf0" + len(text).to_bytes(4, "little") + text
