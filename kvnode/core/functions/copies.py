"""The steps of COPY and RENAME: read all that a key holds, write it elsewhere, delete the original.

Promises: time to live, client flags and kind travel with the value, and a value that has changed
since it was read is not deleted. Never: sees two keys: the front door takes the steps in turn.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode.core.functions.content import (
    GONE,
    HASH,
    NOT_AN_INTEGER,
    STRING,
    Content,
    Function,
    Outcome,
    table,
    version_of,
)
from kvnode.core.functions.numbers import integer


def read(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:read`: version, value, expiry, flags and kind; null without a value."""
    if content.value is None:
        return Outcome(None)
    numbers = (content.expires_at, content.flags, content.kind)
    return Outcome((version_of(content), content.value, *(b"%d" % number for number in numbers)))


def write(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:write`: what `kv:read` gave behind the version, and 1 if an old value may be replaced."""
    if content.value is not None and args[4] != b"1":
        return Outcome(0)
    expires_at, flags, kind = map(integer, args[1:4])
    if expires_at < 0 or flags >> 32 or kind not in (STRING, HASH):
        return Outcome(NOT_AN_INTEGER)
    return Outcome(1, Content(args[0], expires_at, flags, kind))


def delete_version(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """`kv:delete`: deletes the value if it still has the version that was read."""
    return Outcome(1, GONE) if args[0] == version_of(content) else Outcome(0)


FUNCTIONS: dict[bytes, Function] = table(
    (b"kv:read", read, 0, 0),
    (b"kv:write", write, 5, 5),
    (b"kv:delete", delete_version, 1, 1),
)
