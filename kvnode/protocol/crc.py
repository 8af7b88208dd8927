"""The CRC-32 of zlib, for data that may be long.

Promises: zlib can check what this has computed. Never: keeps a state between calls.
"""

from __future__ import annotations

import zlib

import anycrc

_LONG_BYTES = 2_000
"""From here on the processor's carry-less multiplication pays, which the usual zlib does not use."""
_of_long = anycrc.Model("CRC32").calc


def crc32(data: bytes, start: int = 0) -> int:
    """The same as `zlib.crc32`."""
    return zlib.crc32(data, start) if len(data) < _LONG_BYTES else _of_long(data, start)
