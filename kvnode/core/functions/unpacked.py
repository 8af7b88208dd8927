"""Collections that stay unpacked between commands.

Promises: what is stored is the same as if each command had packed its result. Never: changes members.

A collection may stay unpacked through the commands of one round, transaction or script:

    for name, args in commands:
        content = ready_for(name, args, content, room)
        reply, after = function(content, args, now)
        ...
    as_stored(content)

Between the two, `Content.value` may be an `Unpacked`, which commands change in place. So it is given
only to a command whose result cannot be refused for its size. Whoever calls `ready_for` must call
`as_stored` on every content that it hands on.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, cast

from kvnode.core.functions.content import (
    Content,
)
from kvnode.protocol.redis.kinds import (
    SET,
    by_score,
    pack_collection,
    unpack_collection,
)

ARGUMENT_BYTES = 32
"""The most that an argument adds beside its own bytes: headers, and a score or a sum in its place."""


class Unpacked:
    """The members of a collection, in the place of its packed value."""

    __slots__ = ("_packed", "items", "kind", "ordered", "size")

    def __init__(self, kind: int, items: Any, value: bytes) -> None:
        self.kind = kind
        self.items: Any = dict.fromkeys(items) if kind == SET else items
        self.ordered = True
        """Whether the members of a sorted set stand in their order."""
        self.size = len(value)
        """Invariant: the packed value has at most so many bytes."""
        self._packed: bytes | None = value

    def __len__(self) -> int:
        return self.size

    def change(self, items: Any, *, ordered: bool) -> None:
        """A command has made these of the members."""
        self.items, self.ordered, self._packed = items, self.ordered and ordered, None

    def in_order(self) -> Any:
        """The members, those of a sorted set by their scores."""
        if not self.ordered:
            self.items, self.ordered = by_score(self.items), True
        return self.items

    def pack(self) -> bytes:
        """The value."""
        if self._packed is None:
            self._packed = pack_collection(
                list(self.items) if self.kind == SET else self.in_order()
            )
        self.size = len(self._packed)
        return self._packed


def unpacked_in(content: Content) -> Unpacked | None:
    """The unpacked value of a content; None if it is packed, or there is none."""
    value: object = content.value
    return value if type(value) is Unpacked else None


def as_stored(content: Content) -> Content:
    """The content as it is stored."""
    value = unpacked_in(content)
    return content if value is None else content._replace(value=value.pack())


def with_room(args: Sequence[bytes], content: Content, room: int) -> Content:
    """A collection unpacked, unless these arguments could make it larger than `room` bytes."""
    assert content.value is not None
    if type(content.value) is not bytes and unpacked_in(content) is None:
        return content  # it has pages
    growth = sum(map(len, args)) + ARGUMENT_BYTES * len(args)
    value = unpacked_in(content)
    if value is not None and value.size + growth > room:
        value.pack()  # which makes its size exact
    if len(content.value) + growth > room:
        return as_stored(content)
    if value is None:
        items = unpack_collection(content.kind, content.value)
        if not items:
            return content
        value = Unpacked(content.kind, items, content.value)
        content = content._replace(value=cast(bytes, value))
    value.size += growth
    return content
