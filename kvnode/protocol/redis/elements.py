"""Single elements of collections: the arguments and replies of `kv:window` and `kv:change`.

Promises: all five types have one form. Never: is stored.

    type     name            value               order
    list     the element     None                by index
    set      the member      None                by a hash of the name
    hash     the field       its value           the same
    zset     the member      its score           by score
    stream   the id, packed  fields and values   by id
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Annotated, TypeAlias

from msgspec import Meta, Struct

from kvnode import config

WINDOW, CHANGE = b"kv:window", b"kv:change"

Rank: TypeAlias = Annotated[int, Meta(ge=0, lt=1 << 62)]
WindowCount: TypeAlias = Annotated[int, Meta(ge=0, le=config.WINDOW_ELEMENTS_MAX)]
Neighbours: TypeAlias = Annotated[tuple[bytes, ...], Meta(max_length=config.LIST_NEIGHBOURS)]


class Element(Struct, frozen=True, array_like=True, gc=False):
    """One element of any collection."""

    name: bytes
    value: bytes | float | tuple[bytes, ...] | None = None


class ListPlace(Struct, frozen=True, kw_only=True):
    """Where an element of a list was seen, or the gap that it has left."""

    index: Rank
    length: Rank
    before: Neighbours = ()
    after: Neighbours = ()
    """The digests of its neighbours, the nearest first."""
    fingerprint: bytes = b""
    """That of the list then. Without one, equal length and neighbours count as an unchanged list."""
    has_twin: bool = False
    """Whether an equal element was seen. It is then not looked for in a list that has changed."""


class WindowQuery(Struct, frozen=True, kw_only=True):
    """Asks for the elements around one position."""

    rank: int = 0
    """That position, if there is no anchor or a list has lost it. -1 is the last element."""
    anchor: Element | None = None
    """The element at that position. If it is gone, the next one stands for it."""
    place: ListPlace | None = None
    behind: bool = False
    """Whether the position is the one behind the anchor. Not for lists."""
    before: WindowCount = 0
    count: WindowCount = 0
    """The most elements before the position, and from it on. Large elements come in smaller numbers."""


class ElementWindow(Struct, frozen=True, kw_only=True):
    """Consecutive elements, and what their collection was at that moment."""

    kind: int
    length: int
    fingerprint: bytes
    """Differs whenever any element of the collection does."""
    expires_at: int
    last_id: bytes
    position: int
    start: int
    """The rank that was asked for, and that of the first element."""
    elements: list[Element]

    @property
    def stop(self) -> int:
        """The rank behind the last element."""
        return self.start + len(self.elements)


class ElementSwap(Struct, frozen=True, kw_only=True):
    """Replaces one element if it is still there. Without `old` it adds one, without `new` it deletes."""

    kind: int
    old: Element | None
    new: Element | None
    place: ListPlace | None = None
    """A new element of a list without a place is appended."""
    revives_until: Rank | None = None
    """The expiry of a key that has gone with its last element, and is to come back; 0 for none."""


class Swapped(Struct, frozen=True):
    """What a swap has left, as far as its undo needs that."""

    length: int
    expires_at: int
    place: ListPlace | None


def short_digest(data: bytes) -> bytes:
    """What stands for a neighbour, or for a whole collection."""
    return blake2b(data, digest_size=12).digest()


def neighbours(names: list[bytes], start: int, stop: int) -> tuple[Neighbours, Neighbours]:
    """The digests before and after `names[start:stop]`."""
    before = names[max(start - config.LIST_NEIGHBOURS, 0) : start]
    after = names[stop : stop + config.LIST_NEIGHBOURS]
    return tuple(map(short_digest, reversed(before))), tuple(map(short_digest, after))
