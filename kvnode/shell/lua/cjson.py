"""The Lua library `cjson`.

Promises: the same text and values as in Redis, also for the numbers that JSON forbids and cjson reads.
Tables are read raw, and nesting is bounded. Never: hands Lua an object of Python.
"""

from __future__ import annotations

import json
import math
import re
from collections.abc import Callable
from typing import Any, NoReturn

from lupa.lua51 import LuaRuntime, lua_type

from kvnode import config
from kvnode.shell.lua.values import LuaLimit, LuaMisuse, number_in, printed

_TOKEN = re.compile(
    r"""(?is)"(?:[^"\\]|\\.)*+"?|[-+]?(?:inf(?:inity)?|nan)|[-+\d][\w.]*(?:(?<=[ep])[-+][\w.]*)*"""
)
"""A string, or what may be a number."""
_JSON_NUMBER = re.compile(r"-?(?:(?:0|[1-9]\d*)(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d+)?")
"""The numbers that cjson reads also after `decode_invalid_numbers(false)`."""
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
    "decode_invalid_numbers": True,
    "encode_keep_buffer": True,
}
"""What a script may change, until it ends."""
SPARSE_ARRAYS = (False, 2, 10)
"""Whether an array with too many gaps becomes an object, and not an error. It has too many if its last
index is above both so many times its elements, and the third number."""


class Cjson:
    """The library `cjson`. Its functions raise `LuaMisuse`."""

    def __init__(self, lua: LuaRuntime, null: Any) -> None:
        self._lua = lua
        self.null = null
        """`cjson.null`, once the sandbox has made it."""
        self.changed: dict[str, Any] = {}

    def functions(self) -> dict[str, Callable[..., Any]]:
        """Its functions by name."""

        def setter(name: str) -> Callable[..., Any]:
            kind = type(JSON_SETTINGS[name])

            def change(value: Any = None) -> Any:
                if value is not None:
                    self.changed[name] = kind(
                        value not in (False, b"off") if kind is bool else value
                    )
                return kind(self._setting(name))

            return change

        settings = {name: setter(name) for name in JSON_SETTINGS}
        return settings | {
            "encode": lambda value: self._encode(value, 1),
            "decode": self._decode,
            "encode_sparse_array": self._set_sparse,
        }

    def _set_sparse(self, convert: Any = None, ratio: Any = None, safe: Any = None) -> Any:
        old = self.changed.get("sparse", SPARSE_ARRAYS)
        self.changed["sparse"] = new = (
            old[0] if convert is None else convert not in (False, b"off"),
            old[1] if ratio is None else int(ratio),
            old[2] if safe is None else int(safe),
        )
        return self._lua.table_from({b"n": len(new)}, dict(enumerate(new, 1)))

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
            raise _too_deep("Cannot serialise, excessive nesting", depth)
        fields = dict(value.items())
        if fields and all(type(key) is int and key >= 1 for key in fields):
            converts, ratio, safe = self.changed.get("sparse", SPARSE_ARRAYS)
            if not ratio or max(fields) <= max(ratio * len(fields), safe):
                items = [self._encode(fields.get(n + 1), depth + 1) for n in range(max(fields))]
                return b"[%b]" % b",".join(items)
            if not converts:
                raise LuaMisuse("Cannot serialise table: excessively sparse array")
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
        text = printed(value)
        if text is None:
            raise LuaMisuse("bad argument #1 to 'decode' (string expected)")
        try:
            return self._as_lua(self._parse(text.decode("utf-8", "surrogateescape")), 1)
        except json.JSONDecodeError as error:
            raise LuaMisuse(f"{error.msg} at character {error.pos + 1}") from None
        except UnicodeEncodeError:
            raise LuaMisuse("Expected value but found invalid unicode escape code") from None
        except RecursionError:
            raise LuaLimit("Found too many nested data structures") from None

    def _parse(self, text: str) -> Any:
        """JSON in which numbers may be spelt as C's `strtod` reads them: 007, +1, 0x10, inf."""
        lax = self._setting("decode_invalid_numbers")

        def invalid(_: str) -> NoReturn:
            raise LuaMisuse("Expected value but found invalid number")

        def respelt(token: re.Match[str]) -> str:
            number = None if token[0][0] == '"' else number_in(token[0].encode("ascii", "replace"))
            if number is None:
                return token[0]
            return json.dumps(number) if lax or _JSON_NUMBER.fullmatch(token[0]) else invalid("")

        constants = None if lax else invalid
        try:
            return json.loads(text, parse_int=float, parse_constant=constants, strict=False)
        except json.JSONDecodeError as error:
            try:
                return json.loads(_TOKEN.sub(respelt, text), parse_int=float, strict=False)
            except json.JSONDecodeError:
                raise error from None

    def _as_lua(self, found: Any, depth: int) -> Any:
        if isinstance(found, str):
            return found.encode("utf-8", "surrogateescape")
        if not isinstance(found, list | dict):
            return self.null if found is None else found
        if depth > self._setting("decode_max_depth"):
            raise _too_deep("Found too many nested data structures", depth)
        pairs = found.items() if isinstance(found, dict) else enumerate(found, 1)
        return self._lua.table_from(
            {self._as_lua(k, 0): self._as_lua(v, depth + 1) for k, v in pairs}
        )


def _too_deep(text: str, depth: int) -> LuaMisuse:
    """A lower limit than ours is one that the script has set, and that Redis would have too."""
    kind = LuaLimit if depth > config.SCRIPT_DEPTH_MAX else LuaMisuse
    return kind(f"{text} ({depth})")
