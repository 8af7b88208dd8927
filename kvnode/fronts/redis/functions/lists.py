"""The list commands of Redis on one key. A list is one value, within the size of a pair.

Promises: each answers as Redis 7.2 does. Never: waits for an element.
"""

from __future__ import annotations

from collections.abc import Sequence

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
from kvnode.fronts.redis.functions.collection import at_least, holding, signed, span, unpacked
from kvnode.fronts.redis.table import commands
from kvnode.protocol.redis.kinds import LIST

NO_KEY = Problem("ERR no such key")
NO_INDEX = Problem("ERR index out of range")
RANK_ZERO = Problem(
    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use "
    "negative to start from the end of the list"
)


def elements(content: Content) -> list[bytes]:
    """The elements of a list; none if there is no value."""
    return unpacked(content, LIST) or []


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
    looked_at = range(len(held))[:: 1 if rank > 0 else -1][: limits.get(b"MAXLEN") or None]
    places = [place for place in looked_at if held[place] == args[0]][abs(rank) - 1 :]
    if b"COUNT" in limits:
        return Outcome(tuple(places[: limits[b"COUNT"] or None]))
    return Outcome(places[0] if places else None)


# ---- writing -----------------------------------------------------------------------------------


def pushed(content: Content, new: Sequence[bytes], *, left: bool) -> Outcome:
    """The new length, and the list with these elements, each pushed after the one before."""
    held = [*reversed(new), *elements(content)] if left else [*elements(content), *new]
    return Outcome(len(held), holding(content, LIST, held))


def popped(content: Content, count: int, *, left: bool) -> tuple[tuple[bytes, ...], Content | None]:
    """Up to so many elements from one end, and the list without them; None if nothing changes."""
    held = elements(content)
    count = min(count, len(held))
    if not count:
        return (), None
    taken, rest = (held[:count], held[count:]) if left else (held[: -count - 1 : -1], held[:-count])
    return tuple(taken), holding(content, LIST, rest)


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
    held[index] = args[1]
    return Outcome(OK, holding(content, LIST, held))


def linsert(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LINSERT: the new length; 0 without a list, -1 without the pivot."""
    side, pivot, element = args[0].upper(), args[1], args[2]
    if side not in (b"BEFORE", b"AFTER"):
        raise Refused(SYNTAX)
    held = elements(content)
    if pivot not in held:
        return Outcome(-1 if held else 0)
    held.insert(held.index(pivot) + (side == b"AFTER"), element)
    return Outcome(len(held), holding(content, LIST, held))


def ltrim(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LTRIM."""
    first, last = integer(args[0]), integer(args[1])
    held = elements(content)
    kept = held[span(first, last, len(held))]
    return Outcome(OK, holding(content, LIST, kept) if len(kept) < len(held) else None)


def lrem(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """LREM: the first so many, the last so many for a negative count, or all for 0."""
    count = integer(args[0])
    held = elements(content)
    places = [place for place, element in enumerate(held) if element == args[1]]
    gone = set(places[count:] if count < 0 else places[: count or None])
    kept = [element for place, element in enumerate(held) if place not in gone]
    return Outcome(len(gone), holding(content, LIST, kept) if gone else None)


FUNCTIONS: dict[bytes, Function] = commands(
    {
        "llen": llen,
        "lindex": lindex,
        "lrange": lrange,
        "lpos": lpos,
        "lpush": _push(left=True, creates=True),
        "rpush": _push(left=False, creates=True),
        "lpushx": _push(left=True, creates=False),
        "rpushx": _push(left=False, creates=False),
        "lpop": _pop("lpop", left=True),
        "rpop": _pop("rpop", left=False),
        "lset": lset,
        "linsert": linsert,
        "ltrim": ltrim,
        "lrem": lrem,
    }
)
