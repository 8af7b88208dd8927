"""Functions that read a large collection whole or in parts, and that build one from parts.

Promises: a part is packed as a small collection of its kind. An element of a hash, set, sorted set or
stream that stays from the first read to the last is in exactly one part. Never: promises that of a
list that changes: its reader has to compare versions.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kvnode import config
from kvnode.core.functions import builtin
from kvnode.core.functions.content import (
    OK,
    SYNTAX,
    WRONG_TYPE,
    Content,
    Function,
    Outcome,
    Problem,
    Refused,
    table,
)
from kvnode.core.functions.integers import integer
from kvnode.core.functions.paged.bulkload import load_tree
from kvnode.core.functions.paged.entries import Paged, paged_in
from kvnode.core.functions.paged.reader import DAMAGED
from kvnode.core.functions.paged.streamparts import read_stream_part, with_part
from kvnode.core.functions.paged.views import PagedDict, empty, extended, plain_value
from kvnode.protocol import causes
from kvnode.protocol.redis.kinds import (
    COLLECTIONS,
    HEAD_KINDS,
    LIST,
    SET,
    STREAM,
    ZSET,
    by_score,
    kind_problem,
    pack_collection,
    unpack_collection,
)


def read(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:read`, with the plain value of a large collection."""
    if content.kind == STREAM:
        raise Refused(WRONG_TYPE)
    if paged := paged_in(content):
        content = content._replace(value=plain_value(paged))
    return builtin.read(content, args, now)


def usual_count(paged: Paged) -> int:
    """The most elements for one step through a collection, going by their mean size."""
    tree = paged.trees[0]
    room = config.LIST_STEP_BYTES if paged.kind == LIST else config.STEP_BYTES
    count = len(tree) * room // max(tree.size, 1)
    return min(max(count, 1), config.ELEMENTS_AT_ONCE_MAX)


def read_part(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:part`: takes a cursor, `FIRST_PART` at first, and a number of elements. Gives the id of the
    collection; the next cursor, empty at the end; and what `kv:read` would for that part. Null for a
    plain value.
    """
    if content.kind in HEAD_KINDS:
        raise Refused(DAMAGED)
    paged = paged_in(content)
    if paged is None or paged.head is None:
        return Outcome(None)
    tree, cursor = paged.trees[0], args[0]
    count = max(min(integer(args[1]), usual_count(paged)), 1)
    items: Any
    if paged.kind == STREAM:
        cursor, items = read_stream_part(paged, cursor, count)
    elif paged.kind == LIST:
        start = int.from_bytes(cursor)
        stop = min(start + count, len(tree))
        items = tree.slice(min(start, stop), stop)
        cursor = b"" if stop == len(tree) else stop.to_bytes(8)
    elif paged.least_plain_bytes <= config.PAIR_BYTES_CEILING and integer(args[1]) >= len(tree):
        cursor, items = b"", PagedDict(paged).whole()  # which keeps their order
    else:
        following, items = PagedDict(paged).scan(int.from_bytes(cursor), count)
        cursor = following.to_bytes(8) if following else b""
    value = items.packed() if paged.kind == STREAM else pack_collection(_plain(paged, items))
    return Outcome((paged.head.id, cursor, (value, content.expires_at, content.flags, paged.kind)))


def _plain(paged: Paged, items: Any) -> Any:
    if paged.kind == ZSET:
        return by_score(items)
    return list(items) if paged.kind == SET else items


def append_part(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:append`: takes a kind and a part, and adds its elements.

    A third argument names the only tree of a sorted set that gets them.
    """
    kind = integer(args[0])
    if kind not in COLLECTIONS:
        raise Refused(SYNTAX)
    if content.value is not None and content.kind != kind:
        raise Refused(WRONG_TYPE)
    if problem := kind_problem(kind, args[1]):
        raise Refused(Problem.of(causes.MALFORMED_COLLECTION(problem=problem)))
    items, paged = unpack_collection(kind, args[1]), paged_in(content)
    if len(args) > 2:
        if kind != ZSET or (paged is None and content.value is not None):
            raise Refused(SYNTAX)
        return Outcome(OK, load_tree(paged or empty(kind), args[2], items).within(content))
    if kind == STREAM:
        return Outcome(OK, with_part(paged or empty(kind), items).within(content))
    if paged is None:
        paged = extended(empty(kind), unpack_collection(kind, content.value or b"") or {})
    return Outcome(OK, extended(paged, items).within(content))


READ: dict[bytes, Function] = table((b"kv:read", read, 0, 0))
FUNCTIONS: dict[bytes, Function] = table(
    (b"kv:part", read_part, 2, 2), (b"kv:append", append_part, 2, 3)
)
