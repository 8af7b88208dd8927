"""What each command of a Redis or memcached client makes of the value of one key.

Promises: the same content, arguments and time always give the same outcome, and every call gives
one. Never: reads a clock, or knows which key or which connection it works for.

The node that proposes a change calls `apply` with what the register holds, and has the content that
comes back decided by consensus. docs/redis.md and docs/memcached.md have the meaning of each command.

    content.py    `Content`, `Outcome` and `Reply`, and the frame around every function. Read this first
    strings.py    GET, SET, APPEND, INCR and their relatives
    bits.py       SETBIT, GETBIT, BITCOUNT, BITPOS, BITFIELD
    expiry.py     EXPIRE, TTL, PERSIST, and the options that set a time to live
    keys.py       DEL, EXISTS, TYPE, OBJECT
    hashes.py     HSET, HGET and their relatives: a hash is one value
    lists.py, sets.py, zsets.py   the same for lists, sets and sorted sets
    collection.py what those four share: unpacking, ranges, scans, random picks
    combining.py  LMOVE, SUNION, ZINTERSTORE and the like, on several collections
    evaluation.py scripts: jobs for the Lua process, and the write of what one has made
    memcached.py  the commands of memcached, with client flags and cas
    items/        DynamoDB: expressions, and what a write makes of an item
    several.py    RENAME, COPY and MSETNX, where one key depends on another
    together.py   several commands on one key as one: MULTI, EXEC and WATCH
    lcs.py        LCS, the one command that compares two values
    numbers.py    integers and floats as Redis reads and prints them
    patterns.py   glob patterns
    packing.py    replies on the wire between nodes
    stored.py     content as nodes keep it
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode.core.functions import (
    bits,
    evaluation,
    expiry,
    hashes,
    keys,
    lists,
    memcached,
    sets,
    several,
    strings,
    together,
    zsets,
)
from kvnode.core.functions.content import (
    GONE,
    HASH,
    STRING,
    TOO_LARGE,
    Content,
    Function,
    Outcome,
    Pairs,
    Problem,
    Reply,
    Simple,
    size_problem,
)
from kvnode.core.functions.items import change
from kvnode.core.functions.patterns import matches
from kvnode.core.functions.together import pack_step
from kvnode.protocol.redis.commands import SPECS

__all__ = [
    "FUNCTIONS",
    "GONE",
    "HASH",
    "READS",
    "STEPS",
    "STORED",
    "STRING",
    "TOO_LARGE",
    "Content",
    "Function",
    "Outcome",
    "Pairs",
    "Problem",
    "Reply",
    "Simple",
    "apply",
    "blind_outcome",
    "is_blind",
    "matches",
    "pack_step",
    "size_problem",
]

_SINGLE: dict[bytes, Function] = {
    **strings.FUNCTIONS,
    **bits.FUNCTIONS,
    **expiry.FUNCTIONS,
    **keys.FUNCTIONS,
    **hashes.FUNCTIONS,
    **lists.FUNCTIONS,
    **sets.FUNCTIONS,
    **zsets.FUNCTIONS,
    **several.SINGLE,
    **change.SINGLE,
    **evaluation.FUNCTIONS,
    **{name: memcached.FUNCTIONS[name] for name in memcached.VERSIONLESS},
}
FUNCTIONS: dict[bytes, Function] = {
    **_SINGLE,
    **memcached.FUNCTIONS,
    **together.functions(_SINGLE),
}
"""Every function of one key by its name."""

STEPS = frozenset(_SINGLE)
"""Functions that tell no version of their key, so that several can share one."""

STORED = b"kv:stored"
"""Carries out the function that its first argument names. The reply is that function's, and then what
`mc:get` shows of the value that it has left: with its cas, which no later read could tell for sure."""

READS = frozenset((b"OBJECT", b"kv:version", b"kv:read", b"mc:get")) | {
    name
    for name in _SINGLE
    if (spec := SPECS.get(name.decode().lower())) and "readonly" in spec.flags
}
"""Functions that never change anything."""

UNKNOWN = Outcome(Problem("ERR this node does not know that function"))
"""Another node may be newer, and ask for a function that came later."""


def is_blind(name: bytes, args: Sequence[bytes]) -> bool:
    """Whether a function changes a key whatever it holds. Only these can do without consensus."""
    if name == b"SET":
        return {b"NX", b"XX", b"GET", b"KEEPTTL"}.isdisjoint([word.upper() for word in args[1:]])
    if name in (b"mc:set", b"mc:delete"):
        return not any(args[3:] if name == b"mc:set" else args)  # without a cas
    return name in (b"SETEX", b"PSETEX", b"DEL", b"UNLINK")


def blind_outcome(name: bytes, args: Sequence[bytes], now: int) -> Outcome:
    """What a blind function answers and writes if the key has some value; nothing for the others."""
    return apply(name, args, Content(b""), now) if is_blind(name, args) else Outcome(None)


def apply(name: bytes, args: Sequence[bytes], content: Content, now: int, cas: int = 0) -> Outcome:
    """What a function makes of a register's content at a wall time in milliseconds.

    cas: the version that a value gets if it is written.
    """
    function = FUNCTIONS.get(name)
    if function is not None:
        return function(content, args, now)
    if name != STORED or not args or args[0] not in memcached.FUNCTIONS:
        return UNKNOWN
    reply, after = FUNCTIONS[args[0]](content, args[1:], now)
    left = content if after is None else after._replace(cas=cas)
    return Outcome((reply, FUNCTIONS[b"mc:get"](left, (), now).reply), after)
