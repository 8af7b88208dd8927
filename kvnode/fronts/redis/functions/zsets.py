"""The sorted set commands of Redis on one key.

Promises: each answers as Redis 7.2 does; scores are floats of 64 bits. Never: keeps a score that is
not a number.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from kvnode.core.functions.content import (
    GONE,
    NO_ARRAY,
    SYNTAX,
    Content,
    Function,
    Outcome,
    Problem,
    Refused,
    Reply,
    Rows,
    wrong_number,
)
from kvnode.core.functions.integers import integer
from kvnode.fronts.redis.functions.collection import (
    Named,
    at_least,
    holding,
    pick_options,
    picked,
    scanned,
    span,
    unpacked,
    without,
)
from kvnode.fronts.redis.functions.numbers import double, double_text
from kvnode.fronts.redis.functions.ranking import Ranking, at_ranks, ranking_of
from kvnode.protocol.redis.kinds import ZSET

Scores = dict[bytes, float]
"""Member -> its score."""
Window = Callable[[Ranking], slice]
"""Where a range lies among the members, the lowest first."""

BAD_SCORES = Problem("ERR min or max is not a float")
BAD_TEXTS = Problem("ERR min or max not valid string range item")
NOT_A_NUMBER = Problem("ERR resulting score is not a number (NaN)")
NX_OR_XX = Problem("ERR XX and NX options at the same time are not compatible")
ONE_CONDITION = Problem("ERR GT, LT, and/or NX options at the same time are not compatible")
ONE_INCREMENT = Problem("ERR INCR option supports a single increment-element pair")
NO_LIMIT = Problem(
    "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX"
)
NO_SCORES = Problem("ERR syntax error, WITHSCORES not supported in combination with BYLEX")
ZADD_OPTIONS = frozenset((b"NX", b"XX", b"GT", b"LT", b"CH", b"INCR"))
BYRANK, BYSCORE, BYLEX = b"BYRANK", b"BYSCORE", b"BYLEX"


def scores(content: Content, names: Sequence[bytes] = (), *, ordered: bool = True) -> Named:
    """The members of a sorted set, the lowest first if `ordered`; none if there is no value."""
    return unpacked(content, ZSET, names, ordered=ordered) or {}


def shown(found: Iterable[tuple[bytes, float]], *, with_scores: bool) -> Reply:
    """These members as a reply."""
    return Rows(tuple(found)) if with_scores else tuple([member for member, _ in found])


# ---- ranges ------------------------------------------------------------------------------------


def _ranks(low: bytes, high: bytes) -> Window:
    first, last = integer(low), integer(high)
    return lambda ranking: span(first, last, ranking.count)


def _scores(low: bytes, high: bytes) -> Window:
    least, most = (double(end.removeprefix(b"("), BAD_SCORES, lax=True) for end in (low, high))

    def window(ranking: Ranking) -> slice:
        start = ranking.below_score(least, or_equal=low.startswith(b"("))
        return slice(start, ranking.below_score(most, or_equal=not high.startswith(b"(")))

    return window


def _texts(low: bytes, high: bytes) -> Window:
    if any(end not in (b"-", b"+") and not end.startswith((b"(", b"[")) for end in (low, high)):
        raise Refused(BAD_TEXTS)

    def place(ranking: Ranking, end: bytes, behind: bytes) -> int:
        if end in (b"-", b"+"):
            return 0 if end == b"-" else ranking.count
        return ranking.below_text(end[1:] + b"\0" if end.startswith(behind) else end[1:])

    return lambda ranking: slice(place(ranking, low, b"("), place(ranking, high, b"["))


WINDOWS = {BYRANK: _ranks, BYSCORE: _scores, BYLEX: _texts}


class Selection(NamedTuple):
    """What ZRANGE and its relatives ask for."""

    of: Callable[[Named], list[tuple[bytes, float]]]
    with_scores: bool


def selection(
    args: Sequence[bytes], by: bytes = b"", *, backwards: bool = False, stores: bool = False
) -> Selection:
    """Reads two ends and the options behind them. A command with `by` takes no BYSCORE, BYLEX or REV."""
    free = set() if by else {BYSCORE, BYLEX, b"REV"}
    with_scores, offset, limit, at = False, 0, -1, 2
    while at < len(args):
        word = args[at].upper()
        if word == b"WITHSCORES" and not stores:
            with_scores = True
        elif word == b"LIMIT" and at + 2 < len(args):
            offset, limit, at = integer(args[at + 1]), integer(args[at + 2]), at + 2
        elif word not in free:
            raise Refused(SYNTAX)
        elif word == b"REV":
            backwards, free = True, free - {word}
        else:
            by, free = word, free - {BYSCORE, BYLEX}
        at += 1
    by = by or BYRANK
    if limit != -1 and by == BYRANK:
        raise Refused(NO_LIMIT)
    if with_scores and by == BYLEX:
        raise Refused(NO_SCORES)
    window = WINDOWS[by](*(args[1::-1] if backwards and by != BYRANK else args[:2]))
    step = -1 if backwards else 1

    def select(held: Named) -> list[tuple[bytes, float]]:
        ranking = ranking_of(held)
        ranks = range(ranking.count)
        if by == BYRANK:
            return at_ranks(ranking, ranks[::step][window(ranking)])
        ranks = ranks[window(ranking)][::step][offset:] if offset >= 0 else range(0)
        return at_ranks(ranking, ranks if limit < 0 else ranks[:limit])

    return Selection(select, with_scores)


def _range(by: bytes = b"", *, backwards: bool = False) -> Function:
    def zrange(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        wanted = selection(args, by, backwards=backwards)
        return Outcome(shown(wanted.of(scores(content)), with_scores=wanted.with_scores))

    return zrange


def _count(by: bytes) -> Function:
    def count(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        window = WINDOWS[by](*args)
        ranking = ranking_of(scores(content))
        return Outcome(len(range(ranking.count)[window(ranking)]))

    return count


def _remove_range(by: bytes) -> Function:
    def remove(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        window = WINDOWS[by](*args)
        held = scores(content)
        ranking = ranking_of(held)
        ranks = range(ranking.count)[window(ranking)]
        if ranks and len(ranks) == ranking.count:
            return Outcome(len(ranks), GONE)
        return without(content, ZSET, held, [member for member, _ in at_ranks(ranking, ranks)])

    return remove


# ---- single members ----------------------------------------------------------------------------


def zcard(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """ZCARD."""
    return Outcome(len(scores(content, ordered=False)))


def zscore(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """ZSCORE."""
    return Outcome(scores(content, ordered=False).get(args[0]))


def zmscore(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """ZMSCORE."""
    return Outcome(tuple(map(scores(content, args, ordered=False).get, args)))


def _rank(name: str, step: int) -> Function:
    def rank(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        if args[2:]:
            raise Refused(wrong_number(name))
        if args[1:] and args[1].upper() != b"WITHSCORE":
            raise Refused(SYNTAX)
        held = scores(content)
        if args[0] not in held:
            return Outcome(NO_ARRAY if args[1:] else None)
        place = range(len(held))[::step][ranking_of(held).rank(args[0])]
        return Outcome((place, held[args[0]]) if args[1:] else place)

    return rank


def zscan(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """ZSCAN."""
    return Outcome(scanned(content, ZSET, args, lambda name, score: (name, double_text(score))))


def zrandmember(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """ZRANDMEMBER, behind a seed."""
    count, with_scores = pick_options(args[1:], b"WITHSCORES") if args[1:] else (1, False)
    held = scores(content)
    found = picked(held, count, args[0], now)
    if not args[1:]:
        return Outcome(next(iter(found), None))
    return Outcome(shown([(each, held[each]) for each in found], with_scores=with_scores))


# ---- writing -----------------------------------------------------------------------------------


def zadd(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """ZADD: how many members are new, with CH how many are new or changed, with INCR the score."""
    at = next((n for n, word in enumerate(args) if word.upper() not in ZADD_OPTIONS), len(args))
    options, pairs = set(map(bytes.upper, args[:at])), args[at:]
    if not pairs or len(pairs) % 2:
        raise Refused(SYNTAX)
    if {b"NX", b"XX"} <= options:
        raise Refused(NX_OR_XX)
    if len(options & {b"NX", b"GT", b"LT"}) > 1:
        raise Refused(ONE_CONDITION)
    if b"INCR" in options and pairs[2:]:
        raise Refused(ONE_INCREMENT)
    given = [double(text) for text in pairs[::2]]
    held = scores(content, pairs[1::2], ordered=False)
    before, changed, last, ordered = len(held), 0, None, True
    for score, member in zip(given, pairs[1::2], strict=True):
        old = held.get(member)
        if (b"XX" if old is None else b"NX") in options:
            continue
        new = old + score if old is not None and b"INCR" in options else score
        if math.isnan(new):
            raise Refused(NOT_A_NUMBER)
        if old is None or not (b"GT" in options and new <= old) | (b"LT" in options and new >= old):
            last = new
            if new != old:
                top = next(reversed(held.items()), None) if type(held) is dict else None
                ordered &= old is None and (top is None or (top[1], top[0]) < (new, member))
                held[member], changed = new + 0.0, changed + 1  # Redis stores no negative zero
    reply = last if b"INCR" in options else changed if b"CH" in options else len(held) - before
    return Outcome(reply, holding(content, ZSET, held, ordered=ordered) if changed else None)


def zincrby(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """ZINCRBY."""
    return zadd(content, (b"INCR", *args), now)


def zrem(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """ZREM: the reply counts the members that were there."""
    return without(content, ZSET, scores(content, ordered=False), args)


def popped(
    content: Content, count: int, *, lowest: bool
) -> tuple[tuple[tuple[bytes, float], ...], Content | None]:
    """Up to so many members from one end, and the set without them; None if nothing changes."""
    held = scores(content)
    taken = at_ranks(ranking_of(held), range(len(held))[:: 1 if lowest else -1][:count])
    return tuple(taken), without(content, ZSET, held, [member for member, _ in taken]).content


def _pop(*, lowest: bool) -> Function:
    def pop(content: Content, args: Sequence[bytes], now: int) -> Outcome:
        if args[1:]:
            raise Refused(SYNTAX)
        taken, after = popped(content, at_least(0, args[0]) if args else 1, lowest=lowest)
        return Outcome(Rows(taken) if args else next(iter(taken), ()), after)

    return pop


zrank = _rank("zrank", 1)
zrevrank = _rank("zrevrank", -1)
zcount = _count(BYSCORE)
zlexcount = _count(BYLEX)
zrange = _range()
zrevrange = _range(BYRANK, backwards=True)
zrangebyscore = _range(BYSCORE)
zrevrangebyscore = _range(BYSCORE, backwards=True)
zrangebylex = _range(BYLEX)
zrevrangebylex = _range(BYLEX, backwards=True)
zremrangebyrank = _remove_range(BYRANK)
zremrangebyscore = _remove_range(BYSCORE)
zremrangebylex = _remove_range(BYLEX)
zpopmin = _pop(lowest=True)
zpopmax = _pop(lowest=False)
