"""The hash commands of Redis. A hash is one value: a msgpack map of its fields, in their order.

Promises: each answers as Redis 7.2 does; a hash without fields is no value. Never: changes one field
by itself: the whole hash is one register, so it is bounded by the size of a pair, and a change of
several fields is atomic.
"""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from kvnode import config
from kvnode.core.functions.content import (
    GONE,
    HASH,
    OK,
    SYNTAX,
    WRONG_TYPE,
    Content,
    Function,
    Outcome,
    Pairs,
    Problem,
    Refused,
    commands,
    wrong_number,
)
from kvnode.core.functions.numbers import added, cursor_in, integer, real, real_sum
from kvnode.core.functions.patterns import matches

UNREADABLE = Problem("ERR the hash in this key is damaged")
NOT_AN_INTEGER = Problem("ERR hash value is not an integer")
NOT_A_FLOAT = Problem("ERR hash value is not a float")
INFINITE = Problem("ERR value is NaN or Infinity")

_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(dict[bytes, bytes])


def fields(content: Content) -> dict[bytes, bytes]:
    """The fields of a hash; none if there is no value."""
    if content.value is None:
        return {}
    if content.kind != HASH:
        raise Refused(WRONG_TYPE)
    try:
        return _decoder.decode(content.value)
    except msgspec.MsgspecError as error:
        raise Refused(UNREADABLE) from error


def _holding(content: Content, held: dict[bytes, bytes]) -> Content:
    """The content with these fields. Its time to live stays."""
    return content._replace(value=_encode(held), kind=HASH) if held else GONE


# ---- reading -----------------------------------------------------------------------------------


def hget(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HGET."""
    return Outcome(fields(content).get(args[0]))


def hmget(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HMGET."""
    held = fields(content)
    found = tuple(held.get(name) for name in args)
    if sum(map(len, filter(None, found))) > len(content.value or b"") + config.REPEATED_BYTES_MAX:
        return Outcome(Problem("ERR the reply would be too long: name each field once"))
    return Outcome(found)


def hgetall(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HGETALL."""
    return Outcome(Pairs(tuple(fields(content).items())))


def hkeys(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HKEYS."""
    return Outcome(tuple(fields(content)))


def hvals(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """HVALS."""
    return Outcome(tuple(fields(content).values()))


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
    """HSCAN: a hash is small, so all fields come at once and the next cursor is always 0."""
    cursor_in(args[0])
    held = fields(content)
    if not held:
        return Outcome((b"0", ()))
    pattern = b"*"
    rest = iter(args[1:])
    for word in rest:
        value = next(rest, None)
        if value is None:
            raise Refused(SYNTAX)
        match word.upper():
            case b"COUNT" if integer(value) >= 1:
                continue
            case b"MATCH":
                pattern = value
            case _:
                raise Refused(SYNTAX)
    found = (pair for pair in held.items() if matches(pattern, pair[0]))
    return Outcome((b"0", tuple(text for pair in found for text in pair)))


# ---- writing -----------------------------------------------------------------------------------


def _set(content: Content, pairs: Sequence[bytes]) -> tuple[int, Content]:
    """How many fields are new, and the content with all of them."""
    held = fields(content)
    before = len(held)
    held.update(zip(pairs[::2], pairs[1::2], strict=True))
    return len(held) - before, _holding(content, held)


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
    held = fields(content)
    gone = [held.pop(name) for name in args if name in held]
    return Outcome(len(gone), _holding(content, held) if gone else None)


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


FUNCTIONS: dict[bytes, Function] = commands(
    {
        "hget": hget,
        "hmget": hmget,
        "hgetall": hgetall,
        "hkeys": hkeys,
        "hvals": hvals,
        "hlen": hlen,
        "hexists": hexists,
        "hstrlen": hstrlen,
        "hscan": hscan,
        "hset": hset,
        "hmset": hmset,
        "hsetnx": hsetnx,
        "hdel": hdel,
        "hincrby": hincrby,
        "hincrbyfloat": hincrbyfloat,
    }
)
