"""The Lua libraries `cmsgpack` and `struct`, with which scripts keep several values in one string.

Promises: the same bytes as Redis on a little-endian machine of 64 bits; tables are read raw, and nesting
is bounded. Never: hands Lua an object of Python.

Each function raises `LuaMisuse`. Those named `unpack...` return a table of their `n` results, which the
sandbox spreads. msgspec cannot stand in: a string of Lua need not be UTF-8, and is still a `str` here.
"""

from __future__ import annotations

import math
import re
import struct
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Literal, NamedTuple

import msgspec
from lupa.lua51 import LuaRuntime, lua_type

from kvnode import config
from kvnode.core.functions.integers import INT_MAX, INT_MIN
from kvnode.shell.lua.values import LuaLimit, LuaMisuse, number_in, printed


def _results(lua: LuaRuntime, values: Sequence[Any]) -> Any:
    return lua.table_from({b"n": len(values)}, dict(enumerate(values, 1)))


def _string(value: Any) -> bytes:
    """An argument that is a string, or a number as Lua prints it."""
    if (text := printed(value)) is None:
        raise LuaMisuse("bad argument (string expected)")
    return text


def _number(value: Any) -> float:
    """An argument that is a number, or a string with one."""
    number = number_in(value) if type(value) is bytes else value
    if type(number) is not int and type(number) is not float:
        raise LuaMisuse("bad argument (number expected)")
    return float(number)


def _single(number: float) -> float:
    """The nearest float of 32 bits."""
    try:
        return float(struct.unpack("<f", struct.pack("<f", number))[0])
    except OverflowError:
        return math.copysign(math.inf, number)


class ByteReader:
    """A string and the position up to which it has been read."""

    def __init__(self, data: bytes, position: int, too_short: str) -> None:
        self.data, self.position, self._too_short = data, position, too_short

    def take(self, count: int) -> bytes:
        """The next bytes."""
        if not 0 <= count <= len(self.data) - self.position:
            raise LuaMisuse(self._too_short)
        self.position += count
        return self.data[self.position - count : self.position]


# ---- cmsgpack ----------------------------------------------------------------------------------

PACKED_DEPTH_MAX = 16
"""Deeper tables are packed as nil, as in Redis, which is what ends a cycle."""
_CONSTANTS = {0xC0: None, 0xC2: False, 0xC3: True}
_NUMBERS = {0xCA + n: struct.Struct(f">{code}") for n, code in enumerate("fdBHIQbhiq")}
_SIZED = {
    "string": (0xA0, 32, {0xD9: 1, 0xDA: 2, 0xDB: 4}),
    "array": (0x90, 16, {0xDC: 2, 0xDD: 4}),
    "map": (0x80, 16, {0xDE: 2, 0xDF: 4}),
}
"""Type -> its first tag that holds a length, how many do, and the tags that bytes of length follow."""


def _header(kind: str, length: int) -> bytes:
    first, count, longer = _SIZED[kind]
    if length < count:
        return bytes([first + length])
    tag = next(tag for tag, size in longer.items() if length < 256**size)
    return bytes([tag]) + length.to_bytes(longer[tag])


def _packed(value: Any, depth: int) -> bytes:
    match value:
        case bool():
            return msgspec.msgpack.encode(value)
        case bytes():
            return _header("string", len(value)) + value
        case int() | float() if INT_MIN <= value <= INT_MAX and value == int(value):
            return msgspec.msgpack.encode(int(value))
        case int() | float():
            tag = 0xCA if _single(value) == value else 0xCB
            return bytes([tag]) + _NUMBERS[tag].pack(value)
    if lua_type(value) != "table" or depth == PACKED_DEPTH_MAX:
        return b"\xc0"
    pairs = list(value.items())
    if all(type(key) is int and 1 <= key <= len(pairs) for key, _ in pairs):
        kind, items = "array", [item for _, item in sorted(pairs)]
    else:
        kind, items = "map", [item for pair in pairs for item in pair]
    return _header(kind, len(pairs)) + b"".join([_packed(item, depth + 1) for item in items])


class Cmsgpack:
    """The library `cmsgpack`."""

    def __init__(self, lua: LuaRuntime) -> None:
        self._lua = lua

    def functions(self) -> dict[str, Callable[..., Any]]:
        """Its functions by name."""
        return {
            "pack": self._pack,
            "unpack": lambda data, *_: self._unpack(data, 0, 0),
            "unpack_one": lambda data, offset=0, *_: self._unpack(data, 1, offset),
            "unpack_limit": lambda data, limit, offset=0, *_: self._unpack(data, limit, offset),
        }

    def _pack(self, *values: Any) -> bytes:
        if not values:
            raise LuaMisuse("MessagePack pack needs input.")
        return b"".join([_packed(value, 0) for value in values])

    def _unpack(self, text: Any, limit: Any, offset: Any) -> Any:
        """With a limit or an offset the first result is the next offset, or -1 at the end."""
        data, limit, offset = _string(text), int(_number(limit)), int(_number(offset or 0))
        if limit < 0 or not 0 <= offset <= len(data):
            raise LuaMisuse(f"Invalid request to unpack with offset {offset} and limit {limit}.")
        reader, values = ByteReader(data, offset, "Missing bytes in input."), list[Any]()
        while reader.position < len(data) and (len(values) < limit or not (limit or offset)):
            values.append(self._read(reader, 0))
        if limit or offset:
            values.insert(0, reader.position if reader.position < len(data) else -1)
        return _results(self._lua, values)

    def _read(self, reader: ByteReader, depth: int) -> Any:
        (tag,) = reader.take(1)
        if tag in _CONSTANTS:
            return _CONSTANTS[tag]
        if tag in _NUMBERS:
            return float(_NUMBERS[tag].unpack(reader.take(_NUMBERS[tag].size))[0])
        if not 0x80 <= tag < 0xE0:
            return tag if tag < 0x80 else tag - 0x100
        for kind, (first, count, longer) in _SIZED.items():
            if tag in longer or first <= tag < first + count:
                length = int.from_bytes(reader.take(longer[tag])) if tag in longer else tag - first
                if kind == "string":
                    return reader.take(length)
                return self._table(reader, length, depth + 1, keyed=kind == "map")
        raise LuaMisuse("Bad data format in input.")

    def _table(self, reader: ByteReader, length: int, depth: int, *, keyed: bool) -> Any:
        if depth > config.SCRIPT_DEPTH_MAX:
            raise LuaLimit(f"Found too many nested data structures ({depth})")
        table = self._lua.table()
        for index in range(1, length + 1):
            key = self._read(reader, depth) if keyed else index
            if key is None or (type(key) is float and math.isnan(key)):
                raise LuaMisuse("table index is nil or NaN")
            table[key] = self._read(reader, depth)
        return table


# ---- struct ------------------------------------------------------------------------------------

_OPTION = re.compile(rb"([!ciI])(\d{0,9})|.", re.DOTALL)
_SIZES = {"x": 1, "c": 1, "s": 0, "f": 4, "d": 8, "T": 8, "!": 8} | {
    letter: size for pair, size in (("bB", 1), ("hH", 2), ("iI", 4), ("lL", 8)) for letter in pair
}
INTEGER_BYTES_MAX = 32


class FormatOption(NamedTuple):
    """One field of a format of `struct`."""

    letter: str
    size: int
    """0 for a string whose length the data tell."""
    order: Literal["little", "big"]
    alignment: int

    def padding(self, position: int) -> int:
        """The bytes that are skipped before the field."""
        unit = 1 if self.letter in "cs" else min(self.size, self.alignment) or 1
        return (unit - (position & unit - 1)) & unit - 1

    @property
    def float_format(self) -> str:
        """The same field for Python, if it is `f` or `d`."""
        return ("<" if self.order == "little" else ">") + self.letter


def _options(text: Any) -> Iterator[FormatOption]:
    order: Literal["little", "big"] = "little"
    alignment = 1
    for found in _OPTION.finditer(_string(text)):
        letter = chr(found[0][0])
        if letter in "<> ":
            order = order if letter == " " else "little" if letter == "<" else "big"
            continue
        if letter not in _SIZES:
            raise LuaMisuse(f"invalid format option {letter!a}")
        size = int(found[2] or _SIZES[letter])
        if letter in "iI" and size > INTEGER_BYTES_MAX:
            raise LuaMisuse(f"integral size {size} is larger than limit of {INTEGER_BYTES_MAX}")
        if letter != "!":
            yield FormatOption(letter, size, order, alignment)
        elif (alignment := size).bit_count() != 1:
            raise LuaMisuse(f"alignment {size} is not a power of 2")


def _field(option: FormatOption, value: Any) -> bytes:
    if option.letter in "cs":
        if len(text := _string(value)) < option.size:
            raise LuaMisuse("string too short")
        return text + b"\0" if option.letter == "s" else text[: option.size or None]
    number = _number(value)
    if option.letter in "fd":
        return struct.pack(option.float_format, _single(number) if option.size == 4 else number)
    return (int(number) % (1 << 8 * min(option.size, 8))).to_bytes(option.size, option.order)


class LuaStruct:
    """The library `struct`."""

    def __init__(self, lua: LuaRuntime) -> None:
        self._lua = lua

    def functions(self) -> dict[str, Callable[..., Any]]:
        """Its functions by name."""
        return {"pack": self._pack, "unpack": self._unpack, "size": self._size}

    def _pack(self, text: Any, *values: Any) -> bytes:
        packed, rest = bytearray(), iter(values)
        for option in _options(text):
            packed += bytes(option.padding(len(packed)))
            packed += b"\0" if option.letter == "x" else _field(option, next(rest, None))
        return bytes(packed)

    def _size(self, text: Any, *_: Any) -> int:
        size = 0
        for option in _options(text):
            if not option.size and option.letter in "cs":
                raise LuaMisuse("options 's' and 'c0' have no fixed size")
            size += option.padding(size) + option.size
        return size

    def _unpack(self, text: Any, data: Any, start: Any = None, *_: Any) -> Any:
        """The last result is the position behind the fields."""
        if (position := 0 if start is None else int(_number(start)) - 1) < 0:
            raise LuaMisuse("offset must be 1 or greater")
        reader, values = ByteReader(_string(data), position, "data string too short"), list[Any]()
        for option in _options(text):
            reader.take(option.padding(reader.position))
            field = reader.take(option.size)
            if option.letter == "s":
                values.append(reader.take(reader.data.find(0, reader.position) - reader.position))
                reader.take(1)
            elif option.letter == "c":
                if not (field or values):
                    raise LuaMisuse("format 'c0' needs a previous size")
                values.append(field or reader.take(int(values.pop())))
            elif option.letter in "fd":
                values += struct.unpack(option.float_format, field)
            elif option.letter != "x":
                low = field[:8] if option.order == "little" else field[-8:]
                number = int.from_bytes(low, option.order, signed=option.letter.islower())
                values.append(float(number))
        return _results(self._lua, [*values, reader.position + 1])
