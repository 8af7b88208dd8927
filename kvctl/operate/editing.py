"""Editing a whole value: the path of both `kvctl edit` and the console.

Promises: the type, the expiry, the flags and every byte that was not changed stay. A key that was
written since it was read is not overwritten. Never: writes a value that is unchanged.

    Item ─► ValueDraft.content ─► an editor ─► ValueDraft.save ─► a put with if_match

A collection is edited as JSON. A byte that is not UTF-8 appears there as `\\udcNN`.
"""

from __future__ import annotations

import json
import math
import re
from itertools import accumulate
from typing import TYPE_CHECKING, Any

import msgspec
from msgspec.structs import replace

from kvctl.client.errors import Conflict, Invalid
from kvctl.client.items import Item, Sibling
from kvctl.operate.changes import KeyChange, replace_value
from kvnode.protocol.redis.kinds import KIND_NAMES, by_score, pack_collection
from kvnode.protocol.types import pack_meta

if TYPE_CHECKING:
    from kvctl.client.blocking import Client

START, MIDDLE, END = b"<<<<<<< siblings", b"=======", b">>>>>>>"
"""The lines around and between siblings in an editor."""
COLLECTIONS: dict[str, tuple[Any, str, str]] = {
    "hash": ({b"field": b"value"}, "object whose values are text in quotes", "field"),
    "list": ([b"element"], "array of text in quotes", "element"),
    "set": ([b"member"], "array of text in quotes", "member"),
    "zset": ({b"member": 1.0}, "object whose values are numbers", "member"),
}
"""Type -> an example, its JSON in words, and what it consists of."""
KINDS = {name: number for number, name in KIND_NAMES.items()}
UNSAFE = re.compile(
    r"[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff\ufeff]"
)
"""Characters that a terminal would obey, or that a text widget would change."""
JSON_DEPTH_MAX = 32
_JSON_STRING = re.compile(rb'"(?:\\.|[^"\\])*+"?')
_ESCAPE = re.compile(rb"\\(x[0-9a-fA-F]{2}|.?)", re.DOTALL)
_SHORT = {b"\\": b"\\", b"r": b"\r", b"n": b"\n", b"t": b"\t"}


class ValueDraft:
    """A whole value as an editor gets it."""

    def __init__(self, item: Item, mode: str | None = None, new_kind: str = "string") -> None:
        """`new_kind` is the type of the value if the key has none yet."""
        assert not item.is_description, "a description would be saved as the value"
        self.item, self._mode = item, mode
        self.kind = "string"
        values = [sibling.value for sibling in item.siblings]
        self.content = b"".join(values)
        if len(values) > 1:
            self.content = b"\n".join([START, (b"\n" + MIDDLE + b"\n").join(values), END, b""])
        elif values and (members := item.siblings[0].members) is not None:
            self.kind, self.content = item.siblings[0].kind, _to_json(members)
        elif not values and new_kind in COLLECTIONS:
            self.kind, self.content = new_kind, _to_json(COLLECTIONS[new_kind][0])

    def packed(self, content: bytes) -> bytes:
        """The bytes to store for what the editor left. Raises `Invalid` or `Conflict`."""
        if len(self.item.siblings) > 1 and self._has_marks(content):
            raise Conflict("the text still has the marks between siblings: leave one value")
        return _from_json(content, self.kind) if self.kind in COLLECTIONS else content

    def _has_marks(self, content: bytes) -> bool:
        """Whether a merge has more lines like a mark than the siblings themselves have."""
        values = b"\n".join(sibling.value for sibling in self.item.siblings)
        return any(
            _count_lines(content, mark) > _count_lines(values, mark)
            for mark in (START, MIDDLE, END)
        )

    def value_of(self, content: bytes) -> Sibling:
        """Those bytes with the type, the flags and the expiry of the key."""
        value = self.item.changed_to(self.packed(content))
        return value if self.item.found else replace(value, meta=pack_meta(KINDS[self.kind], 0, 0))

    def save(self, client: Client, content: bytes) -> KeyChange | None:
        """Write the result; None if it is unchanged. Raises `Conflict` after a concurrent write."""
        item, value = self.item, self.value_of(content)
        if len(item.siblings) == 1 and (content == self.content or value.value == item.value):
            return None
        return replace_value(client, item, value, self._mode)


def _count_lines(text: bytes, start: bytes) -> int:
    return sum(line.lstrip().startswith(start) for line in text.splitlines())


def score_text(score: float) -> bytes:
    """A score as an editor gets it."""
    return str(_plain(score)).encode()


def entry_text(fields: tuple[bytes, ...]) -> bytes:
    """The entry of a stream as an editor gets it: a JSON object, or an array if a field repeats."""
    pairs = dict(zip(fields[::2], fields[1::2], strict=True))
    return _to_json(pairs if 2 * len(pairs) == len(fields) else fields)


def entry_fields(content: bytes) -> tuple[bytes, ...]:
    """The reverse of `entry_text`. Raises `Invalid`."""
    rule = "an entry is a JSON object of one field or more, whose values are text in quotes"
    try:
        found = json.loads(content.decode("utf-8-sig"), object_pairs_hook=_flattened)
        fields = tuple(map(_text, found)) if isinstance(found, list) else ()
    except (ValueError, TypeError, RecursionError) as error:
        raise Invalid(f"{rule}: {error}") from None
    if not fields or len(fields) % 2:
        raise Invalid(rule)
    return fields


def _flattened(pairs: list[tuple[str, Any]]) -> list[Any]:
    return [part for pair in pairs for part in pair]


def _plain(part: bytes | float) -> str | float:
    if isinstance(part, bytes):
        return part.decode("utf-8", "surrogateescape")
    if math.isinf(part):
        return str(part)
    whole = part.is_integer() and abs(part) < 1e15 and repr(part) != "-0.0"
    return int(part) if whole else part


def _to_json(members: Any) -> bytes:
    plain: object = [_plain(member) for member in members]
    if isinstance(members, dict):
        plain = {_plain(name): _plain(part) for name, part in members.items()}
    text = json.dumps(plain, ensure_ascii=False, indent=2)
    return UNSAFE.sub(lambda found: f"\\u{ord(found[0]):04x}", text).encode() + b"\n"


def _from_json(content: bytes, kind: str) -> bytes:
    example, rule, part = COLLECTIONS[kind]
    members: Any
    try:
        found = json.loads(content.decode("utf-8-sig"))
        if type(found) is not type(example):
            raise Invalid(f"a {kind} is a JSON {rule}")
        if isinstance(found, list):
            members = [_text(each) for each in found]
        else:
            read = parse_score if kind == "zset" else _text
            members = {_text(name): read(each) for name, each in found.items()}
    except (ValueError, TypeError, RecursionError) as error:
        raise Invalid(f"a {kind} is a JSON {rule}: {error}") from None
    if not members:
        raise Invalid(f"a {kind} has at least one {part}: delete the key instead")
    return pack_members(members, kind)


def _text(given: object) -> bytes:
    if not isinstance(given, str):
        raise TypeError(f"{json.dumps(given):.40} is not in quotes")
    return given.encode("utf-8", "surrogateescape")


def parse_score(given: Any) -> float:
    """The score that was typed. Raises `Invalid`."""
    try:
        score = float(given)
    except ValueError, TypeError, OverflowError:
        score = math.nan
    if math.isnan(score) or isinstance(given, bool):
        raise Invalid("a score is a number, inf or -inf")
    return score


def pack_members(members: Any, kind: str) -> bytes:
    """The stored form of a collection."""
    if kind == "zset":
        return pack_collection(by_score(members))
    return pack_collection(list(dict.fromkeys(members)) if kind == "set" else members)


# ---- for an editor that holds text, and not bytes ----------------------------------------------


def is_plain_text(content: bytes) -> bool:
    """Whether a text widget shows these bytes, and gives them back, as they are."""
    return not UNSAFE.search(content.decode("utf-8", "surrogateescape"))


def reformatted(content: bytes, original: bytes) -> bytes:
    """JSON of one line indented, or indented JSON on one line, spaced like `original`.

    Numbers, escapes and the order of fields stay. Raises `Invalid`.
    """
    if is_deeply_nested(content):
        raise Invalid(f"the text is nested deeper than {JSON_DEPTH_MAX} levels")
    text = content.rstrip()
    if b"\n" not in text:
        indent = 2
    elif b" " in _JSON_STRING.sub(b"", original):
        indent = 0
    else:
        indent = -1
    try:
        return msgspec.json.format(text, indent=indent) + content[len(text) :]
    except msgspec.MsgspecError as error:
        raise Invalid(str(error)) from None


def is_deeply_nested(content: bytes) -> bool:
    """Whether the indentation of this JSON would fill the screen."""
    brackets = re.findall(rb"[][{}]", _JSON_STRING.sub(b"", content))
    depths = accumulate(1 if bracket in b"[{" else -1 for bracket in brackets)
    return max(depths, default=0) > JSON_DEPTH_MAX


def with_escapes(content: bytes) -> str:
    r"""Any bytes as safe text: `\xNN` is a byte, `\r` a carriage return, and `\\` a backslash."""

    def spelled(found: re.Match[str]) -> str:
        return "".join(f"\\x{byte:02x}" for byte in _text(found[0]))

    text = content.decode("utf-8", "surrogateescape").replace("\\", "\\\\").replace("\r", "\\r")
    return UNSAFE.sub(spelled, text)


def without_escapes(text: str) -> bytes:
    """The reverse of `with_escapes`. Raises `Invalid`."""

    def meant(found: re.Match[bytes]) -> bytes:
        if len(found[1]) == len("xNN"):
            return bytes([int(found[1][1:], 16)])
        if found[1] not in _SHORT:
            line = found.string.count(b"\n", 0, found.start()) + 1
            raise Invalid(rf"line {line}: write \xNN for a byte, and \\ for a backslash")
        return _SHORT[found[1]]

    return _ESCAPE.sub(meant, text.encode())
