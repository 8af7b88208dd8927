"""The keys of an RDB file.

Promises: the iteration ends without an error only if the checksum is right, or the file has none.
Never: reads a byte twice, so a pipe serves. Its user must act on no key before that end.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from enum import IntEnum
from typing import NamedTuple

from kvnode.protocol.redis.rdb.reader import (
    VALKEY_VERSION,
    RdbError,
    RdbReader,
    RdbRefusal,
    crc64,
    require,
)
from kvnode.protocol.redis.rdb.values import RdbValue, skip_module_data

HEADER = re.compile(rb"(?:REDIS0|VALKEY)(\d{3})")
HEADER_BYTES = 9
FUNCTIONS = "the libraries of FUNCTION LOAD"
_CHECKSUM_VERSION = 5
_ABOUT = {
    b"redis-ver": re.compile(rb"[\w.-]{1,32}"),
    b"valkey-ver": re.compile(rb"[\w.-]{1,32}"),
    b"ctime": re.compile(rb"\d{1,11}"),
    b"aof-base": re.compile(rb"[01]"),
}
_END_MARK = re.compile(rb"([0-9a-f]{40})?")
"""What `redis-cli --rdb -` leaves behind a snapshot."""


class RdbOpcode(IntEnum):
    """What may stand in the place of a value's type."""

    KEY_META = 243
    """In Valkey: a slot that is being imported."""
    SLOT_INFO = 244
    FUNCTION = 245
    MODULE_AUX = 247
    IDLE = 248
    FREQUENCY = 249
    AUX = 250
    RESIZE = 251
    EXPIRY_MS = 252
    EXPIRY_S = 253
    SELECT = 254
    END = 255


_OPCODES = frozenset(RdbOpcode)
_NUMBERS: dict[int, int] = {RdbOpcode.SLOT_INFO: 3, RdbOpcode.IDLE: 1, RdbOpcode.RESIZE: 2}


class RdbKey(NamedTuple):
    """A key. All parts of its value must be read before the next key."""

    db: int
    key: bytes
    expires_at: int
    value: RdbValue


class RdbSnapshot:
    """One pass over a file."""

    def __init__(self, read: Callable[[int], bytes], now: int) -> None:
        self._read = read
        self._now = now
        self._reader = RdbReader(self._summed)
        self._checksum = 0
        self.offset = 0
        self.has_checksum = False
        self.has_module_data = False
        """Whether a module has saved something apart from keys, such as the definition of an index."""
        self.left_out: set[str] = set()
        """What else it has beside keys."""
        self.about: dict[str, str] = {}
        """What it says of itself before its first key: the well-formed fields of `_ABOUT`."""

    def _summed(self, count: int) -> bytes:
        data = self._read(count)
        self._checksum = crc64(data, self._checksum)
        self.offset += len(data)
        return data

    def __iter__(self) -> Iterator[RdbKey]:
        """All keys, also expired ones. Raises `RdbError`."""
        reader = self._reader
        header = HEADER.match(reader.take(HEADER_BYTES))
        if header is None:
            raise RdbError("it has no RDB header")
        reader.version = int(header[1])
        db = expires_at = 0
        while (code := reader.byte()) != RdbOpcode.END:
            reader.oversized = 0
            if code not in _OPCODES:
                value = RdbValue(reader, code, self._now)
                yield RdbKey(db, reader.string(), expires_at, value)
                expires_at = 0
            elif code == RdbOpcode.EXPIRY_MS:
                expires_at = max(reader.integer(), 1)
            elif code == RdbOpcode.EXPIRY_S:
                expires_at = max(reader.integer(4) * 1000, 1)
            elif code == RdbOpcode.SELECT:
                db = reader.length()
                require(db < 2**31, "a database has an impossible number")
            else:
                self._skip(code)
        self._check_end()

    def _skip(self, code: int) -> None:
        reader = self._reader
        match code:
            case RdbOpcode.AUX:
                name, value = reader.string(), reader.string()
                if name in _ABOUT and _ABOUT[name].fullmatch(value):
                    self.about[name.decode()] = value.decode()
            case RdbOpcode.FREQUENCY:
                reader.byte()
            case RdbOpcode.FUNCTION:
                reader.string()
                self.left_out.add(FUNCTIONS)
            case RdbOpcode.MODULE_AUX:
                reader.length()
                skip_module_data(reader)
                self.has_module_data = True
            case RdbOpcode.KEY_META if reader.version >= VALKEY_VERSION:
                raise RdbRefusal("it was saved during the import of a slot")
            case RdbOpcode.KEY_META:
                for _ in range(reader.length()):
                    reader.take(4)
                    skip_module_data(reader)
                self.left_out.add("the metadata that modules have attached to keys")
            case _:
                reader.skip_lengths(_NUMBERS[code])

    def _check_end(self) -> None:
        if self._reader.version >= _CHECKSUM_VERSION:
            computed = self._checksum
            stated = int.from_bytes(self._reader.take(8), "little")
            self.has_checksum = stated != 0
            require(stated in (0, computed), "its checksum is wrong")
        if not _END_MARK.fullmatch(self._read(64)):
            raise RdbRefusal("more data follows the snapshot, as in an append-only file")
