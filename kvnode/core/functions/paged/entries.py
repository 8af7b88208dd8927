"""A large collection as trees, and its elements as their entries.

Promises: entries sort as their elements must. Never: changes a collection in place.

    list         the element
    hash, set    6 bytes of the name's hash, its length in 3 bytes, the name, a zero, a serial number, the value
    sorted set   the same with the score after the zero; in a second tree the score, then the member
    stream       the id in 16 bytes, then a msgpack array of fields and values; `groups.py` has more trees

Names are in the order of their hashes, so that a cursor is a number, and a parent needs only six bytes
of each child, however long and alike the names are. The serial numbers give whole reads the order of insertion.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Any, cast, final

from msgspec import Struct
from msgspec.structs import replace

from kvnode.core.functions.content import Content, Refused, refused_read
from kvnode.core.functions.integers import INT_MAX
from kvnode.core.functions.paged.reader import PageReader
from kvnode.core.functions.paged.tree import Tree
from kvnode.protocol import causes
from kvnode.protocol.redis.kinds import LIST, SET, STREAM, STREAM_ID_BYTES, ZSET
from kvnode.protocol.redis.pages import GROUPED_ROOTS, HASH_BYTES, Head, least_plain_bytes
from kvnode.protocol.redis.streams import NO_ID
from kvnode.protocol.types import HASH

NAME_AT, SCORE_BYTES, SERIAL_BYTES = 9, 8, 6
_SIGN, _ALL_BITS = 1 << 63, (1 << 64) - 1
_DOUBLE = struct.Struct(">d")
_BY_NAME = Tree(first_bytes=HASH_BYTES, has_ends=False)
EMPTY_TREES = {
    LIST: (Tree(first_bytes=0, has_ends=True),),
    HASH: (_BY_NAME,),
    SET: (_BY_NAME,),
    ZSET: (_BY_NAME, Tree(first_bytes=32, has_ends=False)),
    STREAM: (Tree(first_bytes=STREAM_ID_BYTES, has_ends=True),),
}
HANDLE_BYTES = 8
GROUP_TREES = (
    Tree(first_bytes=2 * HANDLE_BYTES, has_ends=False),
    Tree(first_bytes=HANDLE_BYTES + STREAM_ID_BYTES, has_ends=False),
    Tree(first_bytes=2 * HANDLE_BYTES + STREAM_ID_BYTES, has_ends=False),
)
"""Names, pending entries, and those by their consumers."""
STILL_LOADING = refused_read(causes.COPY_UNFINISHED())


def empty_trees(kind: int, count: int) -> tuple[Tree, ...]:
    """Those of a collection that has so many."""
    return EMPTY_TREES[kind] + GROUP_TREES if count == GROUPED_ROOTS else EMPTY_TREES[kind]


@final
class Paged(Struct, frozen=True, kw_only=True):
    """A large collection, in the place of its packed value. Its content has the kind without `HEAD`."""

    kind: int
    trees: tuple[Tree, ...]
    head: Head | None = None
    """What was stored before any change; None for a new collection."""
    last_id: bytes = b""
    serial: int = 0
    removed: int = 0
    max_deleted_id: bytes = NO_ID
    pair_bytes_max: int = 0
    """The limit of the node that has opened it."""
    largest: int = 0
    """The bytes of the largest element that was added, until that has been checked."""

    def __len__(self) -> int:
        return sum(tree.size for tree in self.trees)

    def __bool__(self) -> bool:
        return True

    @property
    def has_groups(self) -> bool:
        """Whether it is a stream with consumer groups."""
        return len(self.trees) == GROUPED_ROOTS

    @property
    def is_loading(self) -> bool:
        """Whether it is a sorted set whose second tree still lacks members (`bulkload.py`)."""
        return self.kind == ZSET and self.serial != 0

    @property
    def score_tree(self) -> Tree:
        """The members of a sorted set by their scores. Raises `Refused`."""
        if self.is_loading:
            raise Refused(STILL_LOADING)
        return self.trees[1]

    @property
    def entries_added(self) -> int:
        """How many entries a stream has ever had."""
        return min(len(self.trees[0]) + self.removed, INT_MAX)

    @property
    def least_plain_bytes(self) -> int:
        """No more than the bytes that it would have as one value, and nearly as many."""
        return least_plain_bytes(self.kind, len(self.trees[0]), len(self))

    def within(self, content: Content) -> Content:
        """A content with this collection, and the time to live and flags of another."""
        return Content(cast(bytes, self), content.expires_at, content.flags, self.kind)


def paged_in(content: Content) -> Paged | None:
    """The large collection in a content; None for any other value."""
    value: object = content.value
    return value if type(value) is Paged else None


def opened(kind: int, head: Head, reader: PageReader, pair_bytes_max: int = 0) -> Paged:
    """The collection of a head."""
    trees = [
        replace(
            empty,
            root=root.children if root.height else root.entries,
            height=root.height if root.children else 0,
            left=root.left,
            right=root.right,
            collection=head.id,
            reader=reader,
        )
        for empty, root in zip(empty_trees(kind, len(head.roots)), head.roots, strict=True)
    ]
    return Paged(
        kind=kind,
        trees=tuple(trees),
        head=head,
        last_id=head.last_id,
        serial=head.serial,
        removed=head.removed,
        max_deleted_id=head.max_deleted_id or NO_ID,
        pair_bytes_max=pair_bytes_max,
    )


def pack_score(score: float) -> bytes:
    """Eight bytes that sort as the score does."""
    bits = int.from_bytes(_DOUBLE.pack(score + 0.0))
    return (bits ^ (_ALL_BITS if bits & _SIGN else _SIGN)).to_bytes(SCORE_BYTES)


def unpack_score(packed: bytes) -> float:
    """The score with which these bytes begin."""
    bits = int.from_bytes(packed[:SCORE_BYTES])
    bits ^= _SIGN if bits & _SIGN else _ALL_BITS
    score: float = _DOUBLE.unpack(bits.to_bytes(SCORE_BYTES))[0]
    return score


def by_name(kind: int, entries: Iterable[bytes]) -> dict[bytes, Any]:
    """The fields or members in entries of the first tree, with their values or scores."""
    found: dict[bytes, Any] = {}
    for entry in entries:
        end = NAME_AT + int.from_bytes(entry[HASH_BYTES:NAME_AT])
        value = entry[end + 1 :]
        found[entry[NAME_AT:end]] = unpack_score(value) if kind == ZSET else value[SERIAL_BYTES:]
    return found


def serial_of(entry: bytes) -> bytes:
    """What sorts the entries of a hash or set in the order of their insertion."""
    start = NAME_AT + int.from_bytes(entry[HASH_BYTES:NAME_AT]) + 1
    return entry[start : start + SERIAL_BYTES]


def scored(entries: Iterable[bytes]) -> list[tuple[bytes, float]]:
    """The members and scores in entries of the second tree of a sorted set."""
    return [(entry[SCORE_BYTES:], unpack_score(entry)) for entry in entries]
