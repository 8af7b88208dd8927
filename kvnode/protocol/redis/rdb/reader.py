"""The lengths, numbers and strings of the RDB format.

Promises: any input gives values or `RdbError`. Never: allocates by a length that it has not checked.

    00xxxxxx        a length of 6 bits            C0, C1, C2   a string that is an integer of 1, 2, 4 bytes
    01xxxxxx        of 14 bits                    C3           two lengths, and a string in LZF
    80, 81          of 4 or 8 bytes, big-endian
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

import anycrc

from kvnode import config

VALKEY_VERSION = 80
"""From this RDB version on, the numbers of newer types are Valkey's and not Redis'."""
_INTEGER_BYTES = {0xC0: 1, 0xC1: 2, 0xC2: 4}
_LENGTH_BYTES = {0x80: 4, 0x81: 8}
_CRC = anycrc.Model("CRC64-REDIS")
_COMPRESSED = 0xC3
_SKIP_BYTES = 1 << 16


class RdbError(Exception):
    """The input cannot be read any further."""


class RdbRefusal(RdbError):
    """The input may be valid, but has an unknown type, or exceeds a limit."""


def require(condition: object, problem: str) -> None:
    """Raise `RdbError` unless the condition holds."""
    if not condition:
        raise RdbError(problem)


def crc64(data: bytes, earlier: int = 0) -> int:
    """Redis' checksum of these bytes, which follow bytes with the checksum `earlier`."""
    return int(_CRC.calc(data, earlier)) if data else earlier


def decompress(packed: bytes, size: int) -> bytes:
    """The bytes of an LZF block, which must be so many.

    The bindings of liblzf need a compiler on some Pythons, and would parse clients' input in C.
    """
    out = bytearray()
    at = 0
    try:
        while at < len(packed) and len(out) < size:
            control = packed[at]
            at += 1
            if control < 32:
                out += packed[at : at + control + 1]
                at += control + 1
                continue
            length = (control >> 5) + 2
            if length == 9:
                length += packed[at]
                at += 1
            distance = ((control & 31) << 8 | packed[at]) + 1
            at += 1
            start = len(out) - distance
            require(start >= 0, "a compressed string refers to bytes before its start")
            if distance >= length:
                out += out[start : start + length]
            else:
                out += (out[start:] * (length // distance + 1))[:length]
    except IndexError:
        raise RdbError("a compressed string is cut off") from None
    require((at, len(out)) == (len(packed), size), "a compressed string has a wrong length")
    return bytes(out)


class RdbReader:
    """Reads from a function that gives fewer bytes than asked only at the end."""

    def __init__(self, read: Callable[[int], bytes], bytes_max: float = inf) -> None:
        """`bytes_max` limits all strings together, after decompression."""
        self._read = read
        self._bytes_max = bytes_max
        self._string_bytes = 0
        self.version = 0
        self.oversized = 0
        """The size of a string that was too large, and was returned as empty. Its user resets this."""

    def take(self, count: int) -> bytes:
        """The next bytes."""
        data = self._read(count)
        if len(data) < count:
            raise RdbError("it is cut off")
        return data

    def byte(self) -> int:
        """The next byte."""
        return self.take(1)[0]

    def integer(self, size: int = 8) -> int:
        """A signed little-endian integer, such as a time."""
        return int.from_bytes(self.take(size), "little", signed=True)

    def length(self) -> int:
        """A length, or another unsigned number."""
        return self._length(self.byte())

    def skip_lengths(self, count: int) -> None:
        """Pass over so many numbers."""
        for _ in range(count):
            self.length()

    def _length(self, first: int) -> int:
        if first < 0x40:
            return first
        if first < 0x80:
            return (first & 0x3F) << 8 | self.byte()
        require(first in _LENGTH_BYTES, "a length has an unknown encoding")
        return int.from_bytes(self.take(_LENGTH_BYTES[first]))

    def string(self) -> bytes:
        """A string in any encoding. See `oversized`."""
        first = self.byte()
        if first in _INTEGER_BYTES:
            return b"%d" % self.integer(_INTEGER_BYTES[first])
        if first == _COMPRESSED:
            stored = self.length()
            size = self.length()
        else:
            stored = size = self._length(first)
        largest = max(stored, size)
        self._string_bytes += largest
        if self._string_bytes > self._bytes_max:
            raise RdbRefusal(f"it unpacks to more than {self._bytes_max} bytes")
        if largest > config.RDB_STRING_BYTES_MAX:
            for done in range(0, stored, _SKIP_BYTES):
                self.take(min(stored - done, _SKIP_BYTES))
            self.oversized = largest
            return b""
        data = self.take(stored)
        return decompress(data, size) if first == _COMPRESSED else data
