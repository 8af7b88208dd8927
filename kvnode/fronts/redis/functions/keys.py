"""Commands that treat a key alike whatever it holds: DEL, EXISTS, TYPE, OBJECT.

Promises: each answers as Redis 7.2 does. Never: tells how a node stores a value: OBJECT ENCODING
names what Redis would use, because tools expect one of its words.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode.core.functions.content import (
    HASH,
    Content,
    Outcome,
    Problem,
    Refused,
    Simple,
)
from kvnode.core.functions.integers import is_integer
from kvnode.core.functions.paged.entries import paged_in
from kvnode.fronts.redis.functions.collection import unpacked
from kvnode.protocol.redis.kinds import HEAD, LIST, SET, STREAM, ZSET, kind_name

EMBEDDED_BYTES = 44
"""Longest string that Redis calls `embstr`."""
LISTPACK_FIELDS, LISTPACK_BYTES = 512, 64
"""Most fields of a hash that Redis calls `listpack`, and their longest name or value."""
LISTPACK_MEMBERS, LISTPACK_LIST_BYTES = 128, 8_192
"""The same for the members of a set or sorted set, and for the bytes of a list."""

LARGE_ENCODINGS = {LIST: b"quicklist", ZSET: b"skiplist", STREAM: b"stream"}

NO_FREQUENCY = Problem(
    "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that "
    "when switching between policies at runtime LRU and LFU data will take some time to adjust."
)


def exists(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """EXISTS and TOUCH of one key."""
    return Outcome(int(content.value is not None))


def type_of(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """TYPE."""
    if content.value is None:
        return Outcome(Simple("none"))
    return Outcome(Simple(kind_name(content.kind)))


def size(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:size`: the bytes of a value, or of all entries of a large collection."""
    return Outcome(None if content.value is None else len(content.value))


def describe(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """OBJECT ENCODING, FREQ, IDLETIME and REFCOUNT: the subcommand is the argument."""
    if content.value is None:
        return Outcome(None)
    match args[0].upper():
        case b"ENCODING":
            return Outcome(_encoding(content, content.value))
        case b"REFCOUNT":
            return Outcome(1)
        case b"IDLETIME":
            return Outcome(0)
        case b"FREQ":
            raise Refused(NO_FREQUENCY)
        case other:
            word = other.decode("latin-1")
            raise Refused(Problem(f"ERR unknown subcommand '{word}'. Try OBJECT HELP."))


def _encoding(content: Content, value: bytes) -> bytes:
    if content.kind & HEAD or paged_in(content):
        return LARGE_ENCODINGS.get(content.kind & ~HEAD, b"hashtable")
    if content.kind == HASH:
        held = unpacked(content, HASH)
        small = all(len(text) <= LISTPACK_BYTES for pair in held.items() for text in pair)
        return b"listpack" if small and len(held) <= LISTPACK_FIELDS else b"hashtable"
    if content.kind == LIST:
        return b"listpack" if len(value) <= LISTPACK_LIST_BYTES else b"quicklist"
    if content.kind in (SET, ZSET):
        members = unpacked(content, content.kind)
        if (
            content.kind == SET
            and len(members) <= LISTPACK_FIELDS
            and all(map(is_integer, members))
        ):
            return b"intset"
        small = len(members) <= LISTPACK_MEMBERS and max(map(len, members)) <= LISTPACK_BYTES
        return b"listpack" if small else b"hashtable" if content.kind == SET else b"skiplist"
    if is_integer(value):
        return b"int"
    return b"embstr" if len(value) <= EMBEDDED_BYTES else b"raw"
