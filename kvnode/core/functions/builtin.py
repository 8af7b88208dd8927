"""The functions that the core itself needs, and that every protocol may use.

Promises: time to live, client flags and kind travel with a value. Never: locks anything: a transaction
reads all its keys by `kv:read`, runs its steps, and writes what has changed (`core/transactions`).
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode.core.functions.content import (
    GONE,
    NEEDS_PAGES,
    NOT_AN_INTEGER,
    OK,
    STRING,
    WRONG_TYPE,
    Content,
    Function,
    Outcome,
    Problem,
    Reply,
    table,
)
from kvnode.core.functions.integers import integer
from kvnode.core.functions.together import pack_step
from kvnode.protocol.limits import meta_problem
from kvnode.protocol.redis.kinds import HEAD_KINDS, PAGED_KINDS
from kvnode.protocol.types import FLAG_BITS, KIND_BITS, LEASE_BITS, pack_meta

READ_STEP = pack_step(b"kv:read", ())
READ_STORED = b"kv:head"


def get(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`GET`: the value, unless it is a collection."""
    return Outcome(content.value if content.kind == STRING else WRONG_TYPE)


def delete(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`DEL`: whether there was a value."""
    return Outcome(0) if content.value is None else Outcome(1, GONE)


def read(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:read`: value, expiry, flags and kind; null without a value."""
    return Outcome(NEEDS_PAGES) if content.kind in HEAD_KINDS else read_stored(content, args, now)


def read_stored(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:head`: the same for a coordinator, which is also given a head."""
    if content.value is None:
        return Outcome(None)
    return Outcome((content.value, content.expires_at, content.flags, content.kind))


def content_in(reply: Reply) -> Content:
    """What a reply of `kv:read` shows."""
    match reply:
        case (bytes(value), int(expires_at), int(flags), int(kind)):
            return Content(value, expires_at, flags, kind)
        case _:
            return GONE


def content_held(replies: Sequence[Reply], cas: int) -> Content:
    """What a hold with `kv:read` shows. It ends with the expiry and the lease of the version, which a
    tombstone has too.
    """
    match replies[1:]:
        case [*_, (int(expires_at), int(lease))]:
            return content_in(replies[0])._replace(expires_at=expires_at, lease=lease, cas=cas)
        case _:
            return content_in(replies[0])


def write(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:write`: takes what `kv:read` gives."""
    expires_at, flags, kind = map(integer, args[1:])
    if expires_at < 0 or flags >> FLAG_BITS or kind >> KIND_BITS:
        return Outcome(NOT_AN_INTEGER)
    if kind not in PAGED_KINDS and (problem := meta_problem(args[0], pack_meta(kind, flags, 0))):
        return Outcome(Problem.of(problem))
    return Outcome(OK, Content(args[0], expires_at, flags, kind))


def set_lease(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:lease`: gives a value the lease of a memcached client."""
    lease = integer(args[0])
    if content.value is None or lease >> LEASE_BITS:
        return Outcome(NOT_AN_INTEGER)
    return Outcome(OK, content._replace(lease=lease))


def writing(content: Content) -> list[bytes]:
    """The packed commands that give a key this content."""
    if content.value is None:
        # Also a key that was absent gets a new version: a WATCH must see that it was written.
        return [pack_step(b"kv:write", (b"", b"0", b"0", b"0")), pack_step(b"DEL", ())]
    numbers = (content.expires_at, content.flags, content.kind)
    commands = [pack_step(b"kv:write", (content.value, *(b"%d" % number for number in numbers)))]
    if content.lease:
        commands.append(pack_step(b"kv:lease", (b"%d" % content.lease,)))
    return commands


SINGLE: dict[bytes, Function] = table(
    (b"GET", get, 0, 0),
    (b"DEL", delete, 0, 0),
    (b"kv:read", read, 0, 0),
    (READ_STORED, read_stored, 0, 0),
    (b"kv:write", write, 4, 4),
    (b"kv:lease", set_lease, 1, 1),
)
