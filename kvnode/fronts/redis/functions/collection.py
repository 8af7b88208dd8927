"""What hashes, lists, sets and sorted sets share: unpacking, ranges, scans and random picks.

Promises: a collection without members is no value, and one that changes keeps its time to live.
Never: draws a random number: a pick follows from the seed that the command brings, and the time.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from hashlib import shake_128
from typing import Any

from kvnode import config
from kvnode.core.functions.content import (
    GONE,
    SYNTAX,
    WRONG_TYPE,
    Content,
    Problem,
    Refused,
    Reply,
)
from kvnode.core.functions.integers import INT_MAX, integer
from kvnode.core.functions.unpacked import unpacked_in
from kvnode.fronts.redis.functions.numbers import cursor_in
from kvnode.protocol.redis.kinds import (
    KIND_NAMES,
    SET,
    by_score,
    pack_collection,
    unpack_collection,
)
from kvnode.protocol.redis.patterns import matches

NOT_POSITIVE = Problem("ERR value is out of range, must be positive")
OUT_OF_RANGE = Problem("ERR value is out of range")
NO_OPPOSITE = Problem(f"ERR value is out of range, value must between {-INT_MAX} and {INT_MAX}")
TOO_MANY = Problem(
    f"ERR value is out of range: the reply would have more than {config.PICKED_BYTES_MAX} bytes"
)


def unpacked(content: Content, kind: int, *, ordered: bool = True) -> Any:
    """The dict or list that a key of this kind holds, for a set a dict of its members; None without a
    value. Unless they are asked for `ordered`, the members of a sorted set may have any order.
    """
    if content.value is None:
        return None
    if content.kind != kind:
        raise Refused(WRONG_TYPE)
    if (value := unpacked_in(content)) is not None:
        return value.in_order() if ordered else value.items
    items = unpack_collection(kind, content.value)
    if items is None:
        raise Refused(Problem(f"ERR the {KIND_NAMES[kind]} in this key is damaged"))
    return dict.fromkeys(items) if kind == SET else items


def holding(content: Content, kind: int, items: Any, *, ordered: bool = True) -> Content:
    """The content with this dict or list. `ordered`: the members of a sorted set stand in their order."""
    if not items:
        return GONE
    if (value := unpacked_in(content)) is not None:
        value.change(items, ordered=ordered)
        return Content(content.value, content.expires_at, content.flags, kind)
    items = list(items) if kind == SET else items if ordered else by_score(items)
    return Content(pack_collection(items), content.expires_at, content.flags, kind)


def at_least(least: int, text: bytes, problem: Problem = NOT_POSITIVE) -> int:
    """The number in a text, if it is not below `least`."""
    number = integer(text, problem)
    if number < least:
        raise Refused(problem)
    return number


def signed(text: bytes) -> int:
    """The number in a text, if its opposite has 64 bits, too."""
    number = integer(text)
    if number < -INT_MAX:
        raise Refused(NO_OPPOSITE)
    return number


def span(first: int, last: int, length: int) -> slice:
    """From one index to another, both included. Negative ones count from the end."""
    start = max(first + length, 0) if first < 0 else first
    return slice(start, max(last + length + 1 if last < 0 else min(last + 1, length), start))


def scanned(
    args: Sequence[bytes],
    members: Callable[[], Collection[bytes]],
    shown: Callable[[bytes], Iterable[bytes]],
) -> Reply:
    """The reply to HSCAN, SSCAN and ZSCAN: all members that match, at once, and cursor 0."""
    cursor_in(args[0])
    held, pattern = members(), b"*"
    rest = iter(args[1:] if held else ())
    for word in rest:
        value = next(rest, None)
        if value is not None and word.upper() == b"MATCH":
            pattern = value
        elif value is None or word.upper() != b"COUNT" or integer(value) < 1:
            raise Refused(SYNTAX)
    return b"0", tuple(text for each in held if matches(pattern, each) for text in shown(each))


def picked(members: Collection[bytes], count: int, seed: bytes, now: int) -> list[bytes]:
    """So many distinct members at random, or for a negative count so many that may repeat."""
    pool = list(members)
    if count < 0 and pool and -count * (max(map(len, pool)) + 8) > config.PICKED_BYTES_MAX:
        raise Refused(TOO_MANY)
    number = min(count, len(pool)) if count >= 0 or not pool else -count
    number = max(number, 0)
    noise = memoryview(shake_128(b"%b %d" % (seed, now)).digest(8 * number)).cast("Q")
    if count < 0:
        return [pool[draw % len(pool)] for draw in noise]
    for place, draw in enumerate(noise):
        other = place + draw % (len(pool) - place)
        pool[place], pool[other] = pool[other], pool[place]
    return pool[:number]


def pick_options(args: Sequence[bytes], word: bytes) -> tuple[int, bool]:
    """The count of HRANDFIELD or ZRANDMEMBER, and whether this word stands behind it."""
    count = signed(args[0])
    if args[2:] or (args[1:] and args[1].upper() != word):
        raise Refused(SYNTAX)
    if args[1:] and abs(count) > INT_MAX // 2:
        raise Refused(OUT_OF_RANGE)
    return count, bool(args[1:])
