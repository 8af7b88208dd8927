"""Effects: what a write makes of a register, by its value or by a function of what is there.

Promises: the same write, register and time give the same effect on every node. Never: decides
whether a write is made: see `choice.py`.

    put k v              the value itself
    put k, INCRBY 5      the function is given what the register holds, and says what it becomes
    INCR, INCR, APPEND   of several clients in one round: each is given what the one before has made
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from kvnode.core.functions import GONE, Content, apply, size_problem
from kvnode.core.functions.packing import pack_reply
from kvnode.core.functions.stored import content_of, meta_of
from kvnode.protocol.requests import Put
from kvnode.protocol.types import Ballot, Past, Record, Version, WallMillis, unpack_meta

Replies = tuple[bytes, ...]
"""What the functions of one round answered, packed: that of its write, then those of its riders."""


class Effect(Struct, frozen=True, gc=False):
    """What is to be written, and what the client is told."""

    content: Content | None
    """None if nothing changes."""
    replies: Replies = ()


def effect_of(
    asks: Sequence[Put], current: Record, ballot: Ballot, wall: WallMillis, limit: int
) -> Effect:
    """What the writes of one round make of a register: one value, or any number of functions.

    limit: the most bytes of a key and its value.
    """
    first = asks[0]
    if not first.function:
        kind, flags, lease = unpack_meta(first.meta)
        return Effect(Content(first.value, first.expiry(wall), flags, kind, lease=lease))
    content = content_of(current[0]) if current else GONE
    written, replies = None, []
    for ask in asks:
        if written is not None:
            # Whoever names a version that they have read must find that the key has changed.
            content = written._replace(cas=ballot.time)
        reply, after = apply(ask.function, ask.args, content, wall)
        problem = None if after is None else size_problem(ask.key, after, limit)
        if after is not None and problem is None:
            written = after
        replies.append(pack_reply(problem or reply))
    return Effect(written, tuple(replies))


def version_of(ask: Put, content: Content, ballot: Ballot, past: Past) -> Version:
    """The version that a write makes under a ballot."""
    return Version(
        actor=ballot.by,
        time=ballot.time,
        past=past,
        value=content.value,
        expires_at=content.expires_at,
        author=ask.author,
        number=ask.number,
        meta=meta_of(content),
    )
