"""The bit commands of Redis: bit 0 is the highest one of the first byte.

Promises: each answers as Redis 7.2 does. Never: visits a value bit by bit: it is one large integer,
so a whole value is counted or searched in microseconds.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import NamedTuple

from kvnode import config
from kvnode.core.functions.content import SYNTAX, Content, Outcome, Problem, Refused
from kvnode.core.functions.integers import integer
from kvnode.fronts.redis.functions.strings import string

REDIS_BITS_MAX = 1 << 32
BAD_OFFSET = Problem("ERR bit offset is not an integer or out of range")
BAD_BIT = Problem("ERR bit is not an integer or out of range")
ONE_OR_ZERO = Problem("ERR The bit argument must be 1 or 0.")
BAD_TYPE = Problem(
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
)
BAD_OVERFLOW = Problem("ERR Invalid OVERFLOW type specified")
ONLY_GET = Problem("ERR BITFIELD_RO only supports the GET subcommand")


def _offset(text: bytes, unit: int = 1) -> int:
    offset = integer(text, BAD_OFFSET) * unit
    if not 0 <= offset < config.PAIR_BYTES_CEILING * 8:
        raise Refused(Problem(BAD_OFFSET.text, aborts=0 <= offset < REDIS_BITS_MAX))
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


class FieldOperation(NamedTuple):
    """One GET, SET or INCRBY of BITFIELD."""

    verb: bytes
    signed: bool
    width: int
    offset: int
    operand: int
    overflow: bytes

    def fitted(self, number: int, overflow: bytes) -> int | None:
        """The number within the range of the field; None if it is outside, and that is to fail."""
        least = -(1 << self.width - 1) if self.signed else 0
        wrapped = (number - least) % (1 << self.width) + least
        if wrapped == number or overflow == b"WRAP":
            return wrapped
        limit = least if number < least else least + (1 << self.width) - 1
        return limit if overflow == b"SAT" else None


def _field_operations(args: Sequence[bytes]) -> list[FieldOperation]:
    operations, overflow, place = [], b"WRAP", 0
    while place < len(args):
        verb = args[place].upper()
        count = {b"OVERFLOW": 1, b"GET": 2, b"SET": 3, b"INCRBY": 3}.get(verb, 0)
        words = args[place + 1 : place + 1 + count]
        if not count or len(words) < count:
            raise Refused(SYNTAX)
        place += 1 + count
        if verb == b"OVERFLOW":
            if (overflow := words[0].upper()) not in (b"WRAP", b"SAT", b"FAIL"):
                raise Refused(BAD_OVERFLOW)
            continue
        kind, at, *operand = words
        signed = kind.startswith(b"i")
        if not re.fullmatch(rb"[iu][1-9]\d?", kind) or (width := int(kind[1:])) > 63 + signed:
            raise Refused(BAD_TYPE)
        offset = _offset(at[1:], width) if at.startswith(b"#") else _offset(at)
        number = integer(operand[0]) if operand else 0
        if verb == b"SET" and not signed:
            number %= 1 << 64  # Redis takes a negative number for a very large one
        operations.append(FieldOperation(verb, signed, width, offset, number, overflow))
    return operations


def bitfield(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """BITFIELD: a reply for each operation. A write lets the value grow, also if it overflows."""
    operations = _field_operations(args)
    before = string(content) or b""
    value, replies = bytearray(before), list[int | None]()
    for operation in operations:
        first, end = operation.offset // 8, (operation.offset + operation.width + 7) // 8
        shift, mask = end * 8 - operation.offset - operation.width, (1 << operation.width) - 1
        window = int.from_bytes(value[first:end].ljust(end - first, b"\0"))
        old = operation.fitted(window >> shift & mask, b"WRAP") or 0
        if operation.verb == b"GET":
            replies.append(old)
            continue
        adds = operation.verb == b"INCRBY"
        new = operation.fitted(operation.operand + old * adds, operation.overflow)
        replies.append(new if adds or new is None else old)
        if new is not None:
            window ^= ((old ^ new) & mask) << shift
        value += bytes(max(0, end - len(value)))
        value[first:end] = window.to_bytes(end - first)
    changed = None if value == before else content._replace(value=bytes(value))
    return Outcome(tuple(replies), changed)


def bitfield_ro(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """BITFIELD_RO."""
    if any(operation.verb != b"GET" for operation in _field_operations(args)):
        raise Refused(ONLY_GET)
    return bitfield(content, args, now)
