"""How a hash, a list, a set and a sorted set of a Redis client are packed into one value.

Promises: `kind_problem` accepts every value that a command writes. Never: packs an empty collection:
that is no value.

    hash   a msgpack map of fields and values, in the order in which they came
    list   a msgpack array of elements
    set    a msgpack array of distinct members, in the order in which they came
    zset   a msgpack map of members and 64-bit floats, by score and then by member

A stream is never stored as one value. `streams.py` has the form of its parts, and `pages.py` the stored
form of streams and large collections.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import Any

import msgspec

from kvnode.protocol.redis.streams import STREAM_ID_BYTES as STREAM_ID_BYTES
from kvnode.protocol.redis.streams import StreamPart
from kvnode.protocol.types import HASH, STRING

LIST, SET, ZSET, STREAM = 2, 3, 4, 5
KIND_NAMES = {STRING: "string", HASH: "hash", LIST: "list", SET: "set", ZSET: "zset"}
"""The kind in a version's `meta` -> what TYPE and an export call it."""
COLLECTIONS = {HASH: "hash", LIST: "list", SET: "set", ZSET: "zset", STREAM: "stream"}
HEAD, DESCRIBED = 0x10, 0x20
"""Flags of such a kind: the value is the head of a large collection; or it is a text that describes
one, in a reply."""
HEAD_KINDS = frozenset(HEAD | kind for kind in COLLECTIONS)
PAGE = 0x40
"""The kind of a page."""
PAGED_KINDS = HEAD_KINDS | {PAGE}

_FORMS: dict[int, tuple[Any, str]] = {
    HASH: (dict[bytes, bytes], "map of one field or more"),
    LIST: (list[bytes], "array of one element or more"),
    SET: (list[bytes], "array of one member or more, each once"),
    ZSET: (dict[bytes, float], "map of one member or more with their scores, the lowest first"),
    STREAM: (
        StreamPart,
        "array of its highest id, and a map of rising ids with their fields and values; "
        "its counters and groups may follow",
    ),
}
_DECODERS = {kind: msgspec.msgpack.Decoder(form) for kind, (form, _) in _FORMS.items()}

pack_collection = msgspec.msgpack.Encoder().encode


def unpack_collection(kind: int, value: bytes) -> Any:
    """The dict or list in a value of this kind; None if it is no such value."""
    try:
        return _DECODERS[kind].decode(value)
    except msgspec.MsgspecError, KeyError:
        return None


def by_score(scores: dict[bytes, float]) -> dict[bytes, float]:
    """The members of a sorted set in their order."""
    return {member: score for score, member in sorted(zip(scores.values(), scores, strict=True))}


def joined(kind: int, parts: Iterable[Any]) -> Any:
    """The members of a hash, list, set or sorted set, from those of its parts."""
    if kind in (LIST, SET):
        members = [member for part in parts for member in part]
        return members if kind == LIST else list(dict.fromkeys(members))
    items = {name: value for part in parts for name, value in part.items()}
    return by_score(items) if kind == ZSET else items


def kind_problem(kind: int, value: bytes) -> str:
    """Why these bytes are no collection of this kind; empty if they are one."""
    items = unpack_collection(kind, value)
    valid = bool(items)
    if valid and kind == SET:
        valid = len(set(items)) == len(items)
    elif valid and kind == ZSET:
        valid = not any(map(math.isnan, items.values())) and list(items) == list(by_score(items))
    elif valid and kind == STREAM:
        valid = items.is_valid()
    name, form = COLLECTIONS[kind], _FORMS[kind][1]
    return "" if valid else f"the value is not a {name}: that is a msgpack {form}"


def kind_name(kind: int) -> str:
    """What TYPE calls a value of any kind."""
    return KIND_NAMES.get(kind) or COLLECTIONS.get(kind & ~(HEAD | DESCRIBED), "unknown")
