"""memcached's binary protocol as bytes: a header of 24 bytes, then extras, key and value.

Promises: the same bytes give the same packets, however they are split. At most one value of
`PAIR_BYTES_CEILING` is kept; a longer one is skipped. Never: carries anything out.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import NamedTuple

from kvnode import config
from kvnode.fronts.memcached.text import OVERSIZED

REQUEST, RESPONSE = 0x80, 0x81
"""The first byte of a packet."""
HEADER = struct.Struct("!BBHBBHIIQ")
"""That byte, opcode, the lengths of key and extras, data type, status, the length of all that follows,
opaque, cas."""


class ResponseStatus(IntEnum):
    """How a command went."""

    OK = 0x00
    NOT_FOUND = 0x01
    EXISTS = 0x02
    TOO_LARGE = 0x03
    INVALID = 0x04
    NOT_STORED = 0x05
    NO_NUMBER = 0x06
    DENIED = 0x20
    UNKNOWN_COMMAND = 0x81
    INTERNAL_ERROR = 0x84
    TEMPORARY_FAILURE = 0x86


TEXTS = {
    ResponseStatus.NOT_FOUND: b"Not found",
    ResponseStatus.EXISTS: b"Data exists for key.",
    ResponseStatus.INVALID: b"Invalid arguments",
    ResponseStatus.NOT_STORED: b"Not stored.",
    ResponseStatus.NO_NUMBER: b"Non-numeric server-side value for incr or decr",
    ResponseStatus.UNKNOWN_COMMAND: b"Unknown command",
}
"""What memcached sends with a status."""


class Packet(NamedTuple):
    """One request."""

    opcode: int
    opaque: int
    """The client's own number, which its response has, too."""
    cas: int = 0
    extras: bytes = b""
    key: bytes = b""
    value: bytes = b""
    problem: ResponseStatus = ResponseStatus.OK
    """What was wrong with its header. Nothing is read after such a packet."""

    def response(
        self,
        value: bytes = b"",
        *,
        status: ResponseStatus = ResponseStatus.OK,
        cas: int = 0,
        extras: bytes = b"",
        key: bytes = b"",
    ) -> bytes:
        """A response to this request."""
        body = extras + key + value
        lengths = len(key), len(extras), 0, status, len(body)
        return HEADER.pack(RESPONSE, self.opcode, *lengths, self.opaque, cas) + body

    def error(self, status: ResponseStatus, text: bytes = b"") -> bytes:
        """A response that says why it was not carried out."""
        return self.response(text or TEXTS[status], status=status)


class Packets:
    """The requests of one connection."""

    def __init__(self) -> None:
        self.broken = False
        """Whether the client sent what cannot be a packet. Nothing is read after it."""
        self._buffer = bytearray()
        self._skipped = 0
        """Bytes that are still to be dropped, of a value that is too large."""

    @property
    def unfinished_bytes(self) -> int:
        """The size of the command that is half received."""
        return len(self._buffer)

    def feed(self, data: bytes) -> list[Packet]:
        """The requests that are complete with these bytes."""
        self._buffer += data
        found = []
        while not self.broken and (packet := self._next()) is not None:
            found.append(packet)
        return found

    def _next(self) -> Packet | None:
        buffer = self._buffer
        if self._skipped:
            dropped = min(self._skipped, len(buffer))
            del buffer[:dropped]
            self._skipped -= dropped
        if len(buffer) < HEADER.size:
            return None
        magic, opcode, keyed, extra, _, _, length, opaque, cas = HEADER.unpack_from(buffer)
        if magic != REQUEST:
            self.broken = True
            return None
        if keyed + extra > length or keyed > config.MEMCACHED_KEY_MAX:
            self.broken = True
            status = (
                ResponseStatus.UNKNOWN_COMMAND if keyed + extra > length else ResponseStatus.INVALID
            )
            return Packet(opcode, opaque, problem=status)
        key_at, value_at = HEADER.size + extra, HEADER.size + extra + keyed
        size = length - extra - keyed
        fits = size <= config.PAIR_BYTES_CEILING
        end = value_at + size * fits
        if len(buffer) < end:
            return None
        whole = bytes(buffer[:end])
        del buffer[:end]
        self._skipped = 0 if fits else size
        extras, key = whole[HEADER.size : key_at], whole[key_at:value_at]
        return Packet(opcode, opaque, cas, extras, key, whole[value_at:] if fits else OVERSIZED)
