"""The hash commands of Redis.

Promises: each answers as Redis 7.2 does; a hash without fields is no value. Never: changes the order of
the fields, which is that of their insertion.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode import config
from kvnode.core.functions.content import (
    HASH,
    OK,
    Content,
    Outcome,
    Pairs,
    Problem,
    Refused,
    Rows,
    refused_read,
    wrong_number,
)
from kvnode.core.functions.integers import integer
from kvnode.fronts.redis.functions.collection import (
    TOO_MANY,
    Named,
    holding,
    pick_options,
    picked,
    scanned,
    unpacked,
    whole,
    without,
)
from kvnode.fronts.redis.functions.numbers import added, real, real_sum

NOT_AN_INTEGER = Problem("ERR hash value is not an integer")
NOT_A_FLOAT = Problem("ERR hash value is not a float")
INFINITE = Problem("ERR value is NaN or Infinity")


def fields(content: Content, names: Sequence[bytes] = ()) -> Named:
    """The fields of a hash; none if there is no value."""
    return unpacked(content, HASH, names) or {}


# ---- reading -----------------------------------------------------------------------------------


def hget(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HGET."""
    return Outcome(fields(content).get(args[0]))


def hmget(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HMGET."""
    held = fields(content, args)
    found = tuple(held.get(name) for name in args)
    room = min(len(content.value or b""), config.PAGES_READ_BYTES_MAX) + config.REPEATED_BYTES_MAX
    if sum(map(len, filter(None, found))) > room:
        return Outcome(refused_read("ERR the reply would be too long: name each field once"))
    return Outcome(found)


def hgetall(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HGETALL."""
    return Outcome(Pairs(tuple(whole(fields(content)).items())))


def hkeys(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HKEYS."""
    return Outcome(tuple(whole(fields(content))))


def hvals(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HVALS."""
    return Outcome(tuple(whole(fields(content)).values()))


def hlen(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HLEN."""
    return Outcome(len(fields(content)))


def hexists(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HEXISTS."""
    return Outcome(int(args[0] in fields(content)))


def hstrlen(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HSTRLEN: 0 without the field."""
    return Outcome(len(fields(content).get(args[0], b"")))


def hscan(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HSCAN."""
    return Outcome(scanned(content, HASH, args, lambda name, value: (name, value)))


def hrandfield(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HRANDFIELD, behind a seed."""
    count, with_values = pick_options(args[1:], b"WITHVALUES") if args[1:] else (1, False)
    held = fields(content)
    found = picked(held, count, args[0], now)
    if not args[1:]:
        return Outcome(next(iter(found), None))
    if with_values and sum(len(held[name]) for name in found) > config.PICKED_BYTES_MAX:
        raise Refused(TOO_MANY)
    return Outcome(Rows(tuple((n, held[n]) for n in found)) if with_values else tuple(found))


# ---- writing -----------------------------------------------------------------------------------


def _set(content: Content, pairs: Sequence[bytes]) -> tuple[int, Content]:
    """How many fields are new, and the content with all of them."""
    held = fields(content)
    before = len(held)
    held.update(dict(zip(pairs[::2], pairs[1::2], strict=True)))
    return len(held) - before, holding(content, HASH, held)


def hset(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HSET: the reply counts the fields that are new."""
    if len(args) % 2:
        raise Refused(wrong_number("hset"))
    return Outcome(*_set(content, args))


def hmset(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HMSET."""
    if len(args) % 2:
        raise Refused(wrong_number("hmset"))
    return Outcome(OK, _set(content, args)[1])


def hsetnx(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HSETNX: writes only a field that is not there."""
    return Outcome(0) if args[0] in fields(content) else Outcome(*_set(content, args))


def hdel(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HDEL: the reply counts the fields that were there."""
    return without(content, HASH, fields(content), args)


def hincrby(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HINCRBY."""
    amount = integer(args[1])
    total = added(integer(fields(content).get(args[0], b"0"), NOT_AN_INTEGER), amount)
    return Outcome(total, _set(content, (args[0], b"%d" % total))[1])


def hincrbyfloat(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HINCRBYFLOAT."""
    amount = real(args[1])
    if amount is None:
        raise Refused(INFINITE)
    total = real_sum(real(fields(content).get(args[0], b"0"), NOT_A_FLOAT), amount)
    return Outcome(total, _set(content, (args[0], total))[1])
