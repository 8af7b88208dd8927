"""What hashes, lists, sets and sorted sets share: unpacking, ranges, scans and random picks.

Promises: a collection without members is no value, and one that changes keeps its time to live.
Never: draws a random number: a pick follows from the seed that the command brings, and the time.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from hashlib import shake_128
from typing import Any, TypeAlias

from kvnode import config
from kvnode.core.functions.content import (
    GONE,
    NEEDS_PAGES,
    SYNTAX,
    WRONG_TYPE,
    Content,
    Outcome,
    Problem,
    Refused,
    Reply,
    refused_read,
)
from kvnode.core.functions.integers import INT_MAX, integer
from kvnode.core.functions.paged import tree
from kvnode.core.functions.paged.entries import paged_in
from kvnode.core.functions.paged.parts import usual_count
from kvnode.core.functions.paged.views import PagedDict, PagedList
from kvnode.core.functions.unpacked import unpacked_in
from kvnode.fronts.redis.functions.numbers import cursor_in
from kvnode.protocol.redis.kinds import (
    HEAD,
    KIND_NAMES,
    LIST,
    SET,
    by_score,
    pack_collection,
    unpack_collection,
)
from kvnode.protocol.redis.patterns import matches

Named: TypeAlias = dict[bytes, Any] | PagedDict
"""A hash, a set or a sorted set."""

NOT_POSITIVE = Problem("ERR value is out of range, must be positive")
OUT_OF_RANGE = Problem("ERR value is out of range")
NO_OPPOSITE = Problem(f"ERR value is out of range, value must between {-INT_MAX} and {INT_MAX}")
TOO_MANY = refused_read(
    f"ERR value is out of range: the reply would have more than {config.PICKED_BYTES_MAX} bytes"
)


def unpacked(
    content: Content, kind: int, names: Sequence[bytes] = (), *, ordered: bool = True
) -> Any:
    """The dict or list that a key of this kind holds, for a set a dict of its members; None without a
    value. Unless they are asked for `ordered`, the members of a sorted set may have any order.

    A large collection comes as a view. names: those that the command will use, to be read at once.
    """
    if content.value is None:
        return None
    if content.kind != kind:
        raise Refused(NEEDS_PAGES if content.kind == HEAD | kind else WRONG_TYPE)
    if (value := unpacked_in(content)) is not None:
        return value.in_order() if ordered else value.items
    if paged := paged_in(content):
        if kind == LIST:
            return PagedList(paged)
        view = PagedDict(paged)
        if names:
            view.look_up(names)
        return view
    items = unpack_collection(kind, content.value)
    if items is None:
        raise Refused(refused_read(f"ERR the {KIND_NAMES[kind]} in this key is damaged"))
    return dict.fromkeys(items) if kind == SET else items


def holding(content: Content, kind: int, items: Any, *, ordered: bool = True) -> Content:
    """The content with this dict or list. `ordered`: the members of a sorted set stand in their order."""
    if not items:
        return GONE
    if type(items) in (PagedList, PagedDict):
        changed: Content = items.changed().within(content)
        return changed
    if (value := unpacked_in(content)) is not None:
        value.change(items, ordered=ordered)
        return Content(content.value, content.expires_at, content.flags, kind)
    items = list(items) if kind == SET else items if ordered else by_score(items)
    return Content(pack_collection(items), content.expires_at, content.flags, kind)


def whole[T](held: dict[bytes, T] | PagedDict) -> dict[bytes, T]:
    """All elements of a hash, set or sorted set."""
    return held.whole() if isinstance(held, PagedDict) else held


def without(content: Content, kind: int, held: Named, names: Sequence[bytes]) -> Outcome:
    """How many of these fields or members there were, and the content without them."""
    if isinstance(held, PagedDict):
        held.look_up(names)
    gone = [held.pop(name) for name in names if name in held]
    return Outcome(len(gone), holding(content, kind, held) if gone else None)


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
    content: Content,
    kind: int,
    args: Sequence[bytes],
    shown: Callable[[bytes, Any], Iterable[bytes]],
) -> Reply:
    """The reply to HSCAN, SSCAN and ZSCAN. What would fit a pair comes at once, whatever the cursor is."""
    cursor = cursor_in(args[0])
    held, pattern, count = unpacked(content, kind) or {}, b"*", 10
    rest = iter(args[1:] if held else ())
    for word in rest:
        value = next(rest, None)
        if value is not None and word.upper() == b"MATCH":
            pattern = value
        elif value is None or word.upper() != b"COUNT" or (count := integer(value)) < 1:
            raise Refused(SYNTAX)
    following = 0
    if isinstance(held, PagedDict) and held.paged.least_plain_bytes > held.paged.pair_bytes_max:
        count = max(count, config.SCAN_ELEMENTS_MIN)
        following, held = held.scan(cursor, min(count, usual_count(held.paged)))
    found = [pair for pair in whole(held).items() if matches(pattern, pair[0])]
    return b"%d" % following, tuple(text for pair in found for text in shown(*pair))


def picked(held: Named, count: int, seed: bytes, now: int) -> list[bytes]:
    """So many distinct members at random, or for a negative count so many that may repeat."""
    if not held:
        return []
    if not isinstance(held, PagedDict):
        pool = list(held)
        _check_repeats(count, pool)
        return [pool[place] for place in _random_places(len(pool), count, seed, now)]
    _check_repeats(count, [b""])
    if min(count, len(held)) > config.ELEMENTS_AT_ONCE_MAX:
        raise Refused(tree.TOO_MANY)
    found = held.at(_random_places(len(held), count, seed, now))
    _check_repeats(count, found)
    return found


def _check_repeats(count: int, members: list[bytes]) -> None:
    if count < 0 and -count * (max(map(len, members)) + 8) > config.PICKED_BYTES_MAX:
        raise Refused(TOO_MANY)


def _random_places(length: int, count: int, seed: bytes, now: int) -> list[int]:
    number = min(count, length) if count >= 0 else -count
    noise = memoryview(shake_128(b"%b %d" % (seed, now)).digest(8 * number)).cast("Q")
    if count < 0:
        return [draw % length for draw in noise]
    # A Fisher-Yates shuffle that keeps only the places which it has moved.
    places, moved = [], dict[int, int]()
    for place, draw in enumerate(noise):
        other = place + draw % (length - place)
        places.append(moved.get(other, other))
        moved[other] = moved.get(place, place)
    return places


def pick_options(args: Sequence[bytes], word: bytes) -> tuple[int, bool]:
    """The count of HRANDFIELD or ZRANDMEMBER, and whether this word stands behind it."""
    count = signed(args[0])
    if args[2:] or (args[1:] and args[1].upper() != word):
        raise Refused(SYNTAX)
    if args[1:] and abs(count) > INT_MAX // 2:
        raise Refused(OUT_OF_RANGE)
    return count, bool(args[1:])
