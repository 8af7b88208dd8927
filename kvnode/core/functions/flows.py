"""How many elements commands have put into a list or stream, and taken out of it.

Promises: added minus removed is the change of the length. Never: reads a page, or knows whether a
write is committed.

Lengths alone would miss a push and a pop that are written together. So pushes are counted, and what has
left in any way follows from them:

    length 2, RPUSH a b c, LTRIM 0 3, length 4        3 added, 1 removed
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from kvnode.core.functions.content import Content, Reply
from kvnode.core.functions.paged.entries import paged_in
from kvnode.core.functions.together import unpack_step
from kvnode.core.functions.unpacked import unpacked_in
from kvnode.protocol.redis.kinds import HEAD, LIST, STREAM
from kvnode.protocol.redis.pages import unpack_head

QUEUE_KINDS = frozenset((LIST, STREAM))
_PUSH_ARGUMENTS = frozenset((b"LPUSH", b"RPUSH", b"LPUSHX", b"RPUSHX"))
PUSHES = _PUSH_ARGUMENTS | {b"LINSERT", b"LMOVE", b"RPOPLPUSH"}
"""The functions that add to the list under their last key, if they change anything."""
_ARRAY_16, _ARRAY_32, _SHORT_ARRAY_MASK = 0xDC, 0xDD, 0x0F


class QueueFlow(Struct, frozen=True, array_like=True, gc=False):
    """What a write does to the list or stream under a stored key."""

    key: bytes
    kind: int
    length: int
    added: int
    removed: int


def length_of(content: Content) -> int:
    """The elements of a list or stream; 0 for any other value, and for a head that is not opened."""
    value = content.value
    if content.kind not in QUEUE_KINDS or not value:
        return 0
    if type(value) is bytes:
        if value[0] == _ARRAY_16:
            return int.from_bytes(value[1:3])
        return int.from_bytes(value[1:5]) if value[0] == _ARRAY_32 else value[0] & _SHORT_ARRAY_MASK
    if (paged := paged_in(content)) is not None:
        return len(paged.trees[0])
    unpacked = unpacked_in(content)
    assert unpacked is not None
    return len(unpacked.items)


def stored_length(content: Content) -> int:
    """The same, where heads are not opened."""
    if content.kind ^ HEAD not in QUEUE_KINDS:
        return length_of(content)
    head = unpack_head(content.kind, content.value)
    return 0 if head is None else head.count


def push_size(name: bytes, args: Sequence[bytes]) -> int:
    """How many elements one of `PUSHES` adds."""
    return len(args) if name in _PUSH_ARGUMENTS else 1


def pushed_by(name: bytes, args: Sequence[bytes], reply: Reply) -> int:
    """How many elements a function of one key has pushed, if this was its reply."""
    if name in PUSHES:
        return push_size(name, args) if type(reply) is int and reply > 0 else 0
    if name != b"kv:exec" or type(reply) is not tuple:
        return 0
    steps = zip(args[1:], reply, strict=True)
    return sum([pushed_by(*unpack_step(step), own) for step, own in steps if type(own) is int])


def flow_of(key: bytes, kind: int, before: int, after: int, pushed: int) -> QueueFlow:
    """The flow between two lengths. Elements may also come without a push, as by RENAME."""
    added = max(pushed, after - before)
    return QueueFlow(key, kind, after, added, before + added - after)


def flow_between(key: bytes, before: Content, after: Content, pushed: int) -> QueueFlow:
    """The flow between two contents. A stream counts its own entries."""
    kind = after.kind if after.kind in QUEUE_KINDS else before.kind
    if kind != STREAM:
        return flow_of(key, LIST, length_of(before), length_of(after), pushed)
    old, new = paged_in(before), paged_in(after)
    if old is not None and new is not None and old.head is new.head:
        pushed = max(0, new.entries_added - old.entries_added)
    return flow_of(key, STREAM, length_of(before), length_of(after), pushed)
