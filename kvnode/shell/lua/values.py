"""Between the values of Lua and those of Python: replies as Redis converts them, `cjson` and `bit`.

Promises: tables are read raw, so no code of a script runs here; nesting and size are bounded.
Never: hands Lua an object of Python.
"""

from __future__ import annotations

import json
import math
import operator
import re
from collections.abc import Callable
from functools import reduce
from itertools import count, takewhile
from typing import Any

from lupa.lua51 import LuaRuntime, lua_type

from kvnode import config
from kvnode.core.functions import Pairs, Problem, Reply, Simple
from kvnode.core.functions.content import NullArray, Rows, Unordered
from kvnode.core.functions.numbers import INT_MAX, INT_MIN, double_text

TOO_DEEP = Problem("ERR reached lua stack limit")
TOO_LONG = (
    f"ERR the reply of a script has at most {config.SCRIPT_REPLY_ITEMS_MAX} elements and "
    f"{config.SCRIPT_REPLY_BYTES_MAX} bytes"
)


class LuaMisuse(Exception):
    """A script has given a value that cannot be used. The text is the error that it gets."""


def text_of(value: Any) -> bytes | None:
    """A string, or a number as Redis sends it to a command; None for other values."""
    kind = type(value)
    if kind is bytes:
        return value  # type: ignore[no-any-return]
    return b"%d" % value if kind is int else double_text(value) if kind is float else None


def to_lua(lua: LuaRuntime, reply: Reply, version: int) -> Any:
    """The reply of a command as a script sees it, by the protocol that it has chosen."""
    if type(reply) is bytes:
        return reply
    match reply:
        case int():
            return float(reply)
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


class ReplyReader:
    """Makes the reply of what one script has returned. Raises `LuaMisuse` if that is too large."""

    def __init__(self, version: int) -> None:
        self._version = version
        self._items = self._bytes = 0

    def read(self, value: Any, depth: int = 0) -> Reply:
        """The reply for one value."""
        kind = type(value)
        self._items += 1
        self._bytes += len(value) if kind is bytes else 0
        if (
            self._items > config.SCRIPT_REPLY_ITEMS_MAX
            or self._bytes > config.SCRIPT_REPLY_BYTES_MAX
        ):
            raise LuaMisuse(TOO_LONG)
        if kind is bytes:
            return bytes(value)
        if kind is int or kind is float:
            return int(value) if INT_MIN <= value <= INT_MAX else INT_MIN
        if kind is bool:
            return bool(value) if self._version == 3 else 1 if value else None
        if lua_type(value) != "table":
            return None
        return (
            self._table(dict(value.items()), depth + 1)
            if depth < config.SCRIPT_DEPTH_MAX
            else TOO_DEEP
        )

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
            return self.read(dict(inner.items()).get(b"string"), depth)  # type: ignore[union-attr]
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


# ---- cjson -------------------------------------------------------------------------------------

_SPECIAL = re.compile(rb'[\x00-\x1f"\\/\x7f]')
_ESCAPES = {
    bytes([char]): b"\\%c" % letter
    for char, letter in zip(b'"\\/\b\f\n\r\t', b'"\\/bfnrt', strict=True)
}
JSON_SETTINGS = {
    "encode_max_depth": config.SCRIPT_DEPTH_MAX,
    "decode_max_depth": config.SCRIPT_DEPTH_MAX,
    "encode_number_precision": 14,
    "encode_invalid_numbers": False,
    "encode_keep_buffer": True,
}
"""What a script may change, until it ends."""


class Cjson:
    """The library `cjson`. Its functions raise `LuaMisuse`."""

    def __init__(self, lua: LuaRuntime) -> None:
        self._lua = lua
        self.null: Any = None
        """`cjson.null`, once the sandbox has made it."""
        self.changed: dict[str, Any] = {}

    def functions(self) -> dict[str, Callable[..., Any]]:
        """Its functions by name."""

        def setter(name: str) -> Callable[..., Any]:
            def change(value: Any = None) -> Any:
                if value is not None:
                    self.changed[name] = type(JSON_SETTINGS[name])(value)
                return self._setting(name)

            return change

        settings = {name: setter(name) for name in JSON_SETTINGS}
        return {"encode": lambda value: self._encode(value, 1), "decode": self._decode, **settings}

    def _setting(self, name: str) -> int:
        return min(int(self.changed.get(name, JSON_SETTINGS[name])), config.SCRIPT_DEPTH_MAX)

    def _encode(self, value: Any, depth: int) -> bytes:
        match value:
            case bool():
                return b"true" if value else b"false"
            case bytes():
                return b'"%b"' % _SPECIAL.sub(
                    lambda found: _ESCAPES.get(found[0]) or b"\\u%04x" % ord(found[0]), value
                )
            case int() | float():
                if not (math.isfinite(value) or self._setting("encode_invalid_numbers")):
                    raise LuaMisuse("Cannot serialise number: must not be NaN or Inf")
                return b"%.*g" % (self._setting("encode_number_precision"), value)
        if value is None or lua_type(value) == "userdata":
            return b"null"
        if lua_type(value) != "table":
            raise LuaMisuse(f"Cannot serialise {lua_type(value)}: type not supported")
        if depth > self._setting("encode_max_depth"):
            raise LuaMisuse(f"Cannot serialise, excessive nesting ({depth})")
        fields = dict(value.items())
        if fields and all(type(key) is int and key >= 1 for key in fields):
            if max(fields) > max(2 * len(fields), 10):
                raise LuaMisuse("Cannot serialise table: excessively sparse array")
            items = [self._encode(fields.get(n + 1), depth + 1) for n in range(max(fields))]
            return b"[%b]" % b",".join(items)
        pairs = [
            b"%b:%b" % (self._name(key), self._encode(fields[key], depth + 1)) for key in fields
        ]
        return b"{%b}" % b",".join(pairs)

    def _name(self, key: Any) -> bytes:
        if type(key) not in (bytes, int, float):
            kind = lua_type(key) or "boolean"
            raise LuaMisuse(f"Cannot serialise {kind}: table key must be a number or string")
        return self._encode(key, 0) if type(key) is bytes else b'"%b"' % self._encode(key, 0)

    def _decode(self, value: Any) -> Any:
        text = text_of(value)
        if text is None:
            raise LuaMisuse("bad argument #1 to 'decode' (string expected)")
        try:
            found = json.loads(
                text.decode("utf-8", "surrogateescape"), parse_int=float, strict=False
            )
            return self._as_lua(found, 1)
        except json.JSONDecodeError as error:
            raise LuaMisuse(f"{error.msg} at character {error.pos + 1}") from None
        except UnicodeEncodeError:
            raise LuaMisuse("Expected value but found invalid unicode escape code") from None
        except RecursionError:
            raise LuaMisuse("Found too many nested data structures") from None

    def _as_lua(self, found: Any, depth: int) -> Any:
        if isinstance(found, str):
            return found.encode("utf-8", "surrogateescape")
        if not isinstance(found, list | dict):
            return self.null if found is None else found
        if depth > self._setting("decode_max_depth"):
            raise LuaMisuse(f"Found too many nested data structures ({depth})")
        pairs = found.items() if isinstance(found, dict) else enumerate(found, 1)
        return self._lua.table_from(
            {self._as_lua(k, 0): self._as_lua(v, depth + 1) for k, v in pairs}
        )


# ---- bit ---------------------------------------------------------------------------------------

WORD = 1 << 32


def _bits(operation: Callable[..., int]) -> Callable[..., int]:
    """An operation on words of 32 bits without a sign, as one on numbers with a sign."""
    return lambda *args: (
        (operation(*[round(float(arg)) % WORD for arg in args]) + WORD // 2) % WORD - WORD // 2
    )


def _tohex(number: Any, digits: Any = 8) -> bytes:
    width = min(abs(int(digits)), 8)
    return ((b"%08X" if int(digits) < 0 else b"%08x") % (round(float(number)) % WORD))[8 - width :]


BIT: dict[str, Callable[..., Any]] = {
    "tobit": _bits(lambda word: word),
    "bnot": _bits(operator.invert),
    "band": _bits(lambda *words: reduce(operator.and_, words)),
    "bor": _bits(lambda *words: reduce(operator.or_, words)),
    "bxor": _bits(lambda *words: reduce(operator.xor, words)),
    "lshift": _bits(lambda word, by: word << by % 32),
    "rshift": _bits(lambda word, by: word >> by % 32),
    "arshift": _bits(lambda word, by: (word - WORD * (word >> 31)) >> by % 32),
    "rol": _bits(lambda word, by: (word * WORD + word) << by % 32 >> 32),
    "ror": _bits(lambda word, by: (word * WORD + word) >> by % 32),
    "bswap": _bits(lambda word: int.from_bytes(word.to_bytes(4), "little")),
    "tohex": _tohex,
}
