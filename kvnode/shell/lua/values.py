"""Between the values of Lua and those of Python: replies as Redis converts them, and arguments.

Promises: tables are read raw, so no code of a script runs here; nesting and size are bounded.
Never: hands Lua an object of Python.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import count, takewhile
from typing import Any

from lupa.lua51 import LuaRuntime, lua_type

from kvnode import config
from kvnode.core.functions import Pairs, Problem, Reply, Simple
from kvnode.core.functions.content import NullArray, Refused, Rows, Unordered, refused_read
from kvnode.core.functions.integers import INT_MAX, INT_MIN
from kvnode.fronts.redis.functions.numbers import double_text

TOO_DEEP = refused_read("ERR reached lua stack limit")
TOO_LONG = refused_read(
    f"ERR the reply of a script has at most {config.SCRIPT_REPLY_ITEMS_MAX} elements and "
    f"{config.SCRIPT_REPLY_BYTES_MAX} bytes"
)
_NUMBER = re.compile(
    r"(?ai)[-+]?(?:inf(?:inity)?|nan|(?:\d++\.?\d*|\.\d+)(?:e[-+]?\d+)?"
    r"|0x(?:[\da-f]++\.?[\da-f]*|\.[\da-f]+)(?:p[-+]?\d+)?)"
)


class LuaMisuse(Exception):
    """A script has given a value that cannot be used. The text is the error that it gets."""


class LuaLimit(LuaMisuse):
    """The same for a value that Redis would take. Unless the script catches this, it writes nothing."""


def text_of(value: Any) -> bytes | None:
    """A string, or a number as Redis sends it to a command; None for other values."""
    kind = type(value)
    if kind is bytes:
        return value  # type: ignore[no-any-return]
    if kind is int and abs(value) <= 1 << 62:
        return b"%d" % value
    return double_text(float(value)) if kind is int or kind is float else None


def printed(value: Any) -> bytes | None:
    """A string, or a number as Lua prints it; None for other values."""
    kind = type(value)
    return value if kind is bytes else b"%.14g" % value if kind is int or kind is float else None


def number_in(text: bytes) -> float | None:
    """The number in a string, as Lua reads it; None if there is none."""
    word = text.decode("latin-1").strip(" \t\n\v\f\r")
    if not _NUMBER.fullmatch(word):
        return None
    try:
        return float.fromhex(word) if "x" in word.lower() else float(word)
    except OverflowError:
        return float("-inf" if word.startswith("-") else "inf")


def number_argument(args: Sequence[Any], place: int, function: str) -> float:
    """An argument that is a number, or a string with one. `place` counts from 1."""
    value = args[place - 1] if place <= len(args) else None
    number = number_in(value) if type(value) is bytes else value
    if type(number) is int or type(number) is float:
        return float(number)
    got = lua_type(value) or {bytes: "string", bool: "boolean"}.get(type(value), "nil")
    got = got if place <= len(args) else "no value"
    raise LuaMisuse(f"bad argument #{place} to '{function}' (number expected, got {got})")


def to_lua(lua: LuaRuntime, reply: Reply, version: int) -> Any:
    """The reply of a command as a script sees it, by the protocol that it has chosen."""
    if type(reply) is bytes:
        return reply
    if isinstance(reply, int):
        return float(reply)
    match reply:
        case None | NullArray():
            return False if version == 2 else None
        case float():
            return double_text(reply) if version == 2 else lua.table_from({b"double": reply})
        case Simple(text) | Problem(text):
            field = b"ok" if isinstance(reply, Simple) else b"err"
            return lua.table_from({field: text.encode("latin-1", "replace")})
        case Pairs(pairs) if version == 3:
            fields = {to_lua(lua, key, 3): to_lua(lua, value, 3) for key, value in pairs}
            return lua.table_from({b"map": lua.table_from(fields)})
        case Unordered(members) if version == 3:
            return lua.table_from({b"set": lua.table_from(dict.fromkeys(members, True))})
        case Pairs(pairs) | Rows(pairs) if version == 2:
            return to_lua(lua, tuple(part for pair in pairs for part in pair), 2)
        case _:
            items = reply if isinstance(reply, tuple) else reply.items  # type: ignore[union-attr]
            return lua.table_from([to_lua(lua, item, version) for item in items])


def reply_from(value: Any, version: int) -> Reply:
    """The reply of a script that has returned this value. Raises `Refused` if that is too large."""
    if type(value) is int and INT_MIN <= value <= INT_MAX:
        return value
    return ReplyReader(version).read(value)


class ReplyReader:
    """Makes the reply of what one script has returned. Raises `Refused` if that is too large."""

    def __init__(self, version: int) -> None:
        self._version = version
        self._items = self._bytes = self._copied = 0

    def read(self, value: Any, depth: int = 0) -> Reply:
        """The reply for one value."""
        kind = type(value)
        self._items += 1
        self._bytes += len(value) if kind is bytes else 0
        if (
            self._items > config.SCRIPT_REPLY_ITEMS_MAX
            or self._bytes > config.SCRIPT_REPLY_BYTES_MAX
        ):
            raise Refused(TOO_LONG)
        if kind is bytes:
            return bytes(value)
        if kind is int or kind is float:
            return int(value) if INT_MIN <= value <= INT_MAX else INT_MIN
        if kind is bool:
            return bool(value) if self._version == 3 else 1 if value else None
        if lua_type(value) != "table":
            return None
        if depth >= config.SCRIPT_DEPTH_MAX:
            raise Refused(TOO_DEEP)
        return self._table(self._fields(value), depth + 1)

    def _fields(self, table: Any) -> dict[Any, Any]:
        """A table as a dict. Each reference to a string becomes a copy, so they are counted as they come."""
        fields = {}
        for key, value in table.items():
            fields[key] = value
            self._copied += len(value) if type(value) is bytes else 0
            self._copied += len(key) if type(key) is bytes else 0
            if (
                self._copied > 2 * config.SCRIPT_REPLY_BYTES_MAX
                or len(fields) > config.SCRIPT_REPLY_ITEMS_MAX
            ):
                raise Refused(TOO_LONG)
        return fields

    def _table(self, fields: dict[Any, Any], depth: int) -> Reply:
        for name, made in ((b"err", Problem), (b"ok", Simple)):
            if type(text := fields.get(name)) is bytes:
                self.read(text)
                return made(line_of(text))
        if type(number := fields.get(b"double")) in (int, float):
            return float(number)  # type: ignore[arg-type]
        if type(digits := fields.get(b"big_number")) is bytes:
            return self.read(digits)
        if lua_type(inner := fields.get(b"verbatim_string")) == "table":
            return self.read(self._fields(inner).get(b"string"), depth)
        if lua_type(inner := fields.get(b"map")) == "table":
            pairs = inner.items()  # type: ignore[union-attr]
            return Pairs(tuple((self.read(k, depth), self.read(v, depth)) for k, v in pairs))
        if lua_type(inner := fields.get(b"set")) == "table":
            return Unordered(tuple(self.read(key, depth) for key in inner.keys()))  # type: ignore[union-attr]  # noqa: SIM118
        return tuple(
            [self.read(fields[n], depth) for n in takewhile(fields.__contains__, count(1))]
        )


def line_of(text: bytes) -> str:
    """A status or an error: one line."""
    return text.decode("latin-1").replace("\r", " ").replace("\n", " ")
