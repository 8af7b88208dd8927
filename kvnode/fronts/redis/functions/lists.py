"""The list commands of Redis on one key.

Promises: each answers as Redis 7.2 does. Never: waits for an element.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from itertools import islice

from kvnode.core.functions.content import (
    NO_ARRAY,
    OK,
    SYNTAX,
    Content,
    Function,
    Outcome,
    Problem,
    Refused,
    wrong_number,
)
from kvnode.core.functions.integers import integer
from kvnode.core.functions.paged.views import PagedList
from kvnode.fronts.redis.functions.collection import at_least, holding, signed, span, unpacked
from kvnode.protocol.redis.kinds import LIST

SEARCH_STEP_MAX, NEAR_PLACES = 16_384, 64
NO_KEY = Problem("ERR no such key")
NO_INDEX = Problem("ERR index out of range")
RANK_ZERO = Problem(
    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use "
    "negative to start from the end of the list"
)


def elements(content: Content) -> list[bytes] | PagedList:
    """The elements of a list; none if there is no value."""
    return unpacked(content, LIST) or []


def _places(
    held: list[bytes] | PagedList, element: bytes, *, backwards: bool = False, within: int = 0
) -> Iterator[int]:
    """Where an element is, among all or `within` so many from one end. It reads no further than it must."""
    length = len(held)
    end = min(within or length, length)
    done = 0
    while done < end:
        count = min(done + 4, SEARCH_STEP_MAX, end - done)
        start = length - done - count if backwards else done
        part = held[start : start + count]
        if element in part:
            found = [place for place, each in enumerate(part, start) if each == element]
            yield from reversed(found) if backwards else found
        done += count


# ---- reading -----------------------------------------------------------------------------------


def llen(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LLEN."""
    return Outcome(len(elements(content)))


def lindex(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LINDEX: null beyond either end."""
    held = elements(content)
    index = integer(args[0]) if held else 0
    return Outcome(held[index] if -len(held) <= index < len(held) else None)


def lrange(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LRANGE."""
    first, last = integer(args[0]), integer(args[1])
    held = elements(content)
    return Outcome(tuple(held[span(first, last, len(held))]))


def lpos(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LPOS: where an element is, or with COUNT all such places."""
    rank, limits = 1, {}
    rest = iter(args[1:])
    for word in map(bytes.upper, rest):
        value = next(rest, None)
        if value is None or word not in (b"RANK", b"COUNT", b"MAXLEN"):
            raise Refused(SYNTAX)
        if word != b"RANK":
            limits[word] = at_least(0, value, Problem(f"ERR {word.decode()} can't be negative"))
        elif not (rank := signed(value)):
            raise Refused(RANK_ZERO)
    held = elements(content)
    found = _places(held, args[0], backwards=rank < 0, within=limits.get(b"MAXLEN", 0))
    places = islice(found, abs(rank) - 1, None)
    if b"COUNT" in limits:
        return Outcome(tuple(islice(places, limits[b"COUNT"] or None)))
    return Outcome(next(places, None))


# ---- writing -----------------------------------------------------------------------------------


def pushed(content: Content, new: Sequence[bytes], *, left: bool) -> Outcome:
    """The new length, and the list with these elements, each pushed after the one before."""
    held = elements(content)
    if left:
        held[:0] = new[::-1]
    else:
        held[len(held) :] = new
    return Outcome(len(held), holding(content, LIST, held))


def popped(content: Content, count: int, *, left: bool) -> tuple[tuple[bytes, ...], Content | None]:
    """Up to so many elements from one end, and the list without them; None if nothing changes."""
    held = elements(content)
    count = min(count, len(held))
    if not count:
        return (), None
    end = slice(count) if left else slice(-count, None)
    taken = held[end]
    del held[end]
    return tuple(taken if left else reversed(taken)), holding(content, LIST, held)


def _push(*, left: bool, creates: bool) -> Function:
    def push(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        return (
            pushed(content, args, left=left) if creates or content.value is not None else Outcome(0)
        )

    return push


def _pop(name: str, *, left: bool) -> Function:
    def pop(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        if args[1:]:
            raise Refused(wrong_number(name))
        taken, after = popped(content, at_least(0, args[0]) if args else 1, left=left)
        if content.value is None:
            return Outcome(NO_ARRAY if args else None)
        return Outcome(taken if args else next(iter(taken), None), after)

    return pop


def lset(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LSET."""
    held = elements(content)
    if not held:
        raise Refused(NO_KEY)
    index = integer(args[0])
    if not -len(held) <= index < len(held):
        raise Refused(NO_INDEX)
    index %= len(held)
    held[index : index + 1] = [args[1]]
    return Outcome(OK, holding(content, LIST, held))


def linsert(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LINSERT: the new length; 0 without a list, -1 without the pivot."""
    side, pivot, element = args[0].upper(), args[1], args[2]
    if side not in (b"BEFORE", b"AFTER"):
        raise Refused(SYNTAX)
    held = elements(content)
    place = next(_places(held, pivot), None)
    if place is None:
        return Outcome(-1 if held else 0)
    place += side == b"AFTER"
    held[place:place] = [element]
    return Outcome(len(held), holding(content, LIST, held))


def ltrim(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LTRIM."""
    first, last = integer(args[0]), integer(args[1])
    held = elements(content)
    length = len(held)
    kept = span(first, last, length)
    del held[kept.stop :]
    del held[: kept.start]
    return Outcome(OK, holding(content, LIST, held) if len(held) < length else None)


def lrem(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LREM: the first so many, the last so many for a negative count, or all for 0."""
    count = integer(args[0])
    held = elements(content)
    found = _places(held, args[1], backwards=count < 0)
    gone = sorted(islice(found, min(abs(count), len(held)) or None))
    removed = len(gone)
    while gone:
        # Places near each other go in one change, from the end so that the others stay valid.
        near = bisect_left(gone, gone[-1] - NEAR_PLACES)
        stretch = slice(gone[near], gone[-1] + 1)
        held[stretch] = [element for element in held[stretch] if element != args[1]]
        del gone[near:]
    return Outcome(removed, holding(content, LIST, held) if removed else None)


lpush = _push(left=True, creates=True)
rpush = _push(left=False, creates=True)
lpushx = _push(left=True, creates=False)
rpushx = _push(left=False, creates=False)
lpop = _pop("lpop", left=True)
rpop = _pop("rpop", left=False)
