"""Commands on several lists, sets or sorted sets: moves, unions, intersections and differences.

Promises: each answers as Redis 7.2 does. A stored result replaces its target, time to live and all.
Never: locks anything: each is given what all its keys hold.

A command gets its keys, the target first if it has one, and the arguments that are no keys.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable, Mapping, Sequence

from kvnode import config
from kvnode.core.functions.content import (
    GONE,
    NO_ARRAY,
    SYNTAX,
    Changes,
    Command,
    Content,
    Problem,
    Refused,
    Reply,
    Unordered,
    refused_read,
)
from kvnode.fronts.redis.functions import lists, sets, zsets
from kvnode.fronts.redis.functions.collection import at_least, holding, whole
from kvnode.fronts.redis.functions.numbers import double
from kvnode.fronts.redis.functions.zsets import Scores
from kvnode.protocol.redis.kinds import SET, ZSET, by_score

Args = Sequence[bytes]
Held = Mapping[bytes, Content]

BAD_WEIGHT = Problem("ERR weight value is not a float")
BAD_LIMIT = Problem("ERR LIMIT can't be negative")
BAD_COUNT = Problem("ERR count should be greater than 0")
AGGREGATES: dict[bytes, Callable[[float, float], float]] = {
    b"SUM": operator.add,
    b"MIN": min,
    b"MAX": max,
}
UNION, INTER, DIFF = range(3)


# ---- moves -------------------------------------------------------------------------------------


def _side(word: bytes, first: bytes, second: bytes) -> bool:
    """Whether a word is the first of two."""
    if word.upper() not in (first, second):
        raise Refused(SYNTAX)
    return word.upper() == first


def lmove(keys: Args, args: Args, held: Held) -> tuple[Reply, Changes]:
    """LMOVE, and without arguments RPOPLPUSH."""
    source, target = keys[0], keys[-1]
    sides = [_side(word, b"LEFT", b"RIGHT") for word in args or (b"RIGHT", b"LEFT")]
    taken, rest = lists.popped(held[source], 1, left=sides[0])
    if rest is None:
        return None, {}
    before = held[target]._replace(value=rest.value) if source == target else held[target]
    return taken[0], {
        source: rest,
        target: lists.pushed(before, taken, left=sides[-1]).content or GONE,
    }


def smove(keys: Args, args: Args, held: Held) -> tuple[Reply, Changes]:
    """SMOVE."""
    source, target = keys[0], keys[-1]
    if held[source].value is None:
        return 0, {}
    rest, grown = sets.srem(held[source], args, 0).content, sets.sadd(held[target], args, 0).content
    if rest is None or source == target:
        return int(rest is not None), {}
    return 1, {source: rest} | ({} if grown is None else {target: grown})


def _pop_first(*, ranked: bool) -> Command:
    """LMPOP or ZMPOP. Its arguments begin with the names of its keys, for the reply."""

    def pop(keys: Args, args: Args, held: Held) -> tuple[Reply, Changes]:
        end, *options = args[len(keys) :] or (b"",)
        first = _side(end, b"MIN", b"MAX") if ranked else _side(end, b"LEFT", b"RIGHT")
        counted = len(options) > 1 and options[0].upper() == b"COUNT"
        count = at_least(1, options[1], BAD_COUNT) if counted else 1
        if options[2 * counted :]:
            raise Refused(SYNTAX)
        for key, name in zip(keys, args, strict=False):
            taken, rest = (
                zsets.popped(held[key], count, lowest=first)
                if ranked
                else lists.popped(held[key], count, left=first)
            )
            if rest is not None:
                return (name, taken), {key: rest}
        return NO_ARRAY, {}

    return pop


# ---- unions, intersections and differences -----------------------------------------------------


def _operands[T](
    keys: Args, held: Held, unpack: Callable[[Content], Mapping[bytes, T]]
) -> list[Mapping[bytes, T]]:
    """The elements of each key. Raises `Refused` if they are too many together."""
    operands, count = [], 0
    for key in keys:
        operands.append(unpack(held[key]))
        count += len(operands[-1])
        if count > config.COMBINED_ELEMENTS_MAX:
            text = f"ERR this would combine more than {config.COMBINED_ELEMENTS_MAX} elements"
            raise Refused(refused_read(f"{text}: do it in parts"))
    return operands


def _unscored(content: Content) -> dict[bytes, None]:
    return whole(sets.members(content))


def _members(how: int, operands: Sequence[Mapping[bytes, object]]) -> list[bytes]:
    if how == UNION:
        return list({member: None for operand in operands for member in operand})
    found = list(operands[0]) if operands else []
    for operand in operands[1:]:
        found = [member for member in found if (member in operand) == (how == INTER)]
    return found


def _stored(
    target: bytes, held: Held, kind: int, items: list[bytes] | Scores
) -> tuple[int, Changes]:
    unchanged = not items and held[target].value is None
    return len(items), {} if unchanged else {target: holding(GONE, kind, items)}


def _of_sets(how: int, *, stores: bool = False) -> Command:
    def combine(keys: Args, args: Args, held: Held) -> tuple[Reply, Changes]:
        found = _members(how, _operands(keys[stores:], held, _unscored))
        return _stored(keys[0], held, SET, found) if stores else (Unordered(tuple(found)), {})

    return combine


def _limit(args: Args) -> int | None:
    """The LIMIT of SINTERCARD and ZINTERCARD; None for all."""
    limit, rest = 0, iter(args)
    for word in rest:
        value = next(rest, None)
        if value is None or word.upper() != b"LIMIT":
            raise Refused(SYNTAX)
        limit = at_least(0, value, BAD_LIMIT)
    return limit or None


def sintercard(keys: Args, args: Args, held: Held) -> tuple[Reply, Changes]:
    """SINTERCARD."""
    limit = _limit(args)
    return len(_members(INTER, _operands(keys, held, _unscored))[:limit]), {}


def _scored(content: Content) -> Scores:
    """A sorted set, or a set whose members all have the score 1."""
    is_set = content.value is not None and content.kind == SET
    if is_set:
        return dict.fromkeys(whole(sets.members(content)), 1.0)
    return whole(zsets.scores(content))


def zintercard(keys: Args, args: Args, held: Held) -> tuple[Reply, Changes]:
    """ZINTERCARD."""
    return len(_members(INTER, _operands(keys, held, _scored))[: _limit(args)]), {}


def _number(score: float) -> float:
    """Infinity times 0, or minus infinity, counts as 0."""
    return 0.0 if math.isnan(score) else score


def _of_zsets(how: int, *, stores: bool = False) -> Command:
    def combine(keys: Args, args: Args, held: Held) -> tuple[Reply, Changes]:
        operands = _operands(keys[stores:], held, _scored)
        weights, aggregate, with_scores = [1.0] * len(operands), AGGREGATES[b"SUM"], False
        at = 0
        while at < len(args):
            word, at = args[at].upper(), at + 1
            if word == b"WEIGHTS" and how != DIFF and len(args) - at >= len(operands):
                weights = [double(text, BAD_WEIGHT) for text in args[at : at + len(operands)]]
                at += len(operands)
            elif (
                word == b"AGGREGATE"
                and how != DIFF
                and b"".join(args[at:][:1]).upper() in AGGREGATES
            ):
                aggregate, at = AGGREGATES[args[at].upper()], at + 1
            elif word == b"WITHSCORES" and not stores:
                with_scores = True
            else:
                raise Refused(SYNTAX)
        wanted, found = set(_members(how, operands)), Scores()
        # Sums of floats depend on their order, and Redis begins with the smallest set.
        weighted = sorted(zip(operands, weights, strict=True), key=lambda pair: len(pair[0]))
        for operand, weight in weighted:
            for member in filter(wanted.__contains__, operand):
                score = operand[member] * weight
                if member not in found:
                    found[member] = _number(score)
                else:
                    score = score if how == INTER else _number(score)
                    found[member] = _number(aggregate(found[member], score))
        found = by_score(found)
        if stores:
            return _stored(keys[0], held, ZSET, {member: s + 0.0 for member, s in found.items()})
        return zsets.shown(found.items(), with_scores=with_scores), {}

    return combine


def zrangestore(keys: Args, args: Args, held: Held) -> tuple[Reply, Changes]:
    """ZRANGESTORE."""
    if len(args) < 2:
        raise Refused(SYNTAX)
    wanted = zsets.selection(args, stores=True)
    found = by_score(dict(wanted.of(zsets.scores(held[keys[-1]]))))
    return _stored(keys[0], held, ZSET, found)


lmpop = _pop_first(ranked=False)
sunion = _of_sets(UNION)
sinter = _of_sets(INTER)
sdiff = _of_sets(DIFF)
sunionstore = _of_sets(UNION, stores=True)
sinterstore = _of_sets(INTER, stores=True)
sdiffstore = _of_sets(DIFF, stores=True)
zmpop = _pop_first(ranked=True)
zunion = _of_zsets(UNION)
zinter = _of_zsets(INTER)
zdiff = _of_zsets(DIFF)
zunionstore = _of_zsets(UNION, stores=True)
zinterstore = _of_zsets(INTER, stores=True)
zdiffstore = _of_zsets(DIFF, stores=True)
