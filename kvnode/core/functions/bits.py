"""The bit commands of Redis: bit 0 is the highest one of the first byte.

Promises: each answers as Redis 7.2 does. Never: visits a value bit by bit: it is one large integer,
so a whole value is counted or searched in microseconds.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode import config
from kvnode.core.functions.content import (
    SYNTAX,
    Content,
    Function,
    Outcome,
    Problem,
    Refused,
    commands,
)
from kvnode.core.functions.numbers import integer
from kvnode.core.functions.strings import string

BAD_OFFSET = Problem("ERR bit offset is not an integer or out of range")
BAD_BIT = Problem("ERR bit is not an integer or out of range")
ONE_OR_ZERO = Problem("ERR The bit argument must be 1 or 0.")


def _offset(text: bytes) -> int:
    offset = integer(text, BAD_OFFSET)
    if not 0 <= offset < config.PAIR_BYTES_CEILING * 8:
        raise Refused(BAD_OFFSET)
    return offset


def getbit(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """GETBIT: 0 behind the end."""
    byte, bit = divmod(_offset(args[0]), 8)
    value = string(content) or b""
    return Outcome(value[byte] >> (7 - bit) & 1 if byte < len(value) else 0)


def setbit(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SETBIT: the reply is the old bit. The value grows until it has this one."""
    byte, bit = divmod(_offset(args[0]), 8)
    wanted = integer(args[1], BAD_BIT)
    if wanted not in (0, 1):
        raise Refused(BAD_BIT)
    value = bytearray((string(content) or b"").ljust(byte + 1, b"\0"))
    mask = 0x80 >> bit
    old = int(value[byte] & mask != 0)
    value[byte] = value[byte] | mask if wanted else value[byte] & ~mask
    return Outcome(old, content._replace(value=bytes(value)))


def _unit(args: Sequence[bytes]) -> int:
    """How many bits the ends of a range count: 8 unless the word BIT stands behind them."""
    unit = args[0].upper() if args else b"BYTE"
    if unit not in {b"BIT", b"BYTE"} or args[1:]:
        raise Refused(SYNTAX)
    return 1 if unit == b"BIT" else 8


def _ends(first: int, last: int, length: int) -> tuple[int, int]:
    """Both ends from the beginning, and the last one inside the value."""
    first, last = (max(end + length, 0) if end < 0 else end for end in (first, last))
    return first, min(last, length - 1)


def _window(value: bytes, first: int, last: int) -> tuple[int, int]:
    """The bits from `first` to `last`, both included, as a number, and how many they are."""
    byte, end = first // 8, last // 8 + 1
    number = int.from_bytes(value[byte:end], "big") >> (end * 8 - last - 1)
    width = last - first + 1
    return number & ((1 << width) - 1), width


def bitcount(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """BITCOUNT, of all or of a range."""
    if len(args) == 1:
        raise Refused(SYNTAX)
    ends = (integer(args[0]), integer(args[1])) if args else (0, -1)
    unit = _unit(args[2:])
    value = string(content) or b""
    if ends[0] < 0 and ends[1] < 0 and ends[0] > ends[1]:
        return Outcome(0)
    first, last = _ends(*ends, len(value) * 8 // unit)
    if first > last:
        return Outcome(0)
    bits, _ = _window(value, first * unit, last * unit + unit - 1)
    return Outcome(bits.bit_count())


def bitpos(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """BITPOS: where the first such bit is; -1 if there is none.

    A search for a 0 that names no end goes on behind the value, where all bits are 0.
    """
    wanted = integer(args[0])
    if wanted not in (0, 1):
        raise Refused(ONE_OR_ZERO)
    start = integer(args[1]) if len(args) > 1 else 0
    unit = _unit(args[3:])
    end = integer(args[2]) if len(args) > 2 else -1
    value = string(content)
    if value is None:
        return Outcome(-1 if wanted else 0)
    first, last = _ends(start, end, len(value) * 8 // unit)
    if first > last:
        return Outcome(-1)
    bits, width = _window(value, first * unit, last * unit + unit - 1)
    if not wanted:
        bits ^= (1 << width) - 1
    if bits:
        return Outcome(first * unit + width - bits.bit_length())
    return Outcome(-1 if wanted or len(args) > 2 else len(value) * 8)


FUNCTIONS: dict[bytes, Function] = commands(
    {
        "getbit": getbit,
        "setbit": setbit,
        "bitcount": bitcount,
        "bitpos": bitpos,
    }
)
