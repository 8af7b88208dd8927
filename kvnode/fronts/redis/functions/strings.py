"""The string commands of Redis, as functions of one value.

Promises: each answers as Redis 7.2 does, with its errors word for word. Never: touches a second key:
MGET, MSET and the like are several calls.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.content import (
    GONE,
    OK,
    STRING,
    TOO_LARGE,
    WRONG_TYPE,
    Content,
    Outcome,
    Problem,
    Refused,
)
from kvnode.core.functions.integers import INT_MIN, integer
from kvnode.fronts.redis.functions.expiry import UNITS, chosen_expiry, options
from kvnode.fronts.redis.functions.numbers import added, real, real_sum

SET_OPTIONS = frozenset({b"NX", b"XX", b"GET", b"KEEPTTL", *UNITS})
GETEX_OPTIONS = frozenset({b"PERSIST", *UNITS})

BAD_OFFSET = Problem("ERR offset is out of range")
DECREMENT = Problem("ERR decrement would overflow")


def string(content: Content) -> bytes | None:
    """The value, if it is a string or there is none."""
    if content.kind != STRING:
        raise Refused(WRONG_TYPE)
    return content.value


# ---- reading -----------------------------------------------------------------------------------


def strlen(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """STRLEN: 0 without a value."""
    return Outcome(len(string(content) or b""))


def getrange(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """GETRANGE: both ends are included, and negative ones count from the end."""
    first, last = integer(args[0]), integer(args[1])
    value = string(content) or b""
    if first < 0 and last < 0 and first > last:
        return Outcome(b"")
    first, last = (max(end + len(value), 0) if end < 0 else end for end in (first, last))
    return Outcome(value[first : last + 1])


# ---- writing -----------------------------------------------------------------------------------


def set_value(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SET with its options. With GET the reply is the old value, whether or not it is replaced."""
    if len(args) == 1:
        return Outcome(OK, Content(args[0]))
    found = options(args[1:], SET_OPTIONS)
    expires_at = chosen_expiry(found, now, "set")
    if b"KEEPTTL" in found:
        expires_at = content.expires_at
    old = string(content) if b"GET" in found else None
    present = content.value is not None
    if (b"NX" in found and present) or (b"XX" in found and not present):
        return Outcome(old)
    return Outcome(old if b"GET" in found else OK, Content(args[0], expires_at))


def setnx(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SETNX: writes only where there is no value."""
    return Outcome(0) if content.value is not None else Outcome(1, Content(args[0]))


def setex(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SETEX: seconds, then the value."""
    return Outcome(OK, Content(args[1], chosen_expiry({b"EX": args[0]}, now, "setex")))


def psetex(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """PSETEX: milliseconds, then the value."""
    return Outcome(OK, Content(args[1], chosen_expiry({b"PX": args[0]}, now, "psetex")))


def getset(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """GETSET: the old value, and its time to live is gone."""
    return Outcome(string(content), Content(args[0]))


def getdel(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """GETDEL."""
    value = string(content)
    return Outcome(value, None if value is None else GONE)


def getex(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """GETEX: the value, and a new time to live if an option asks for one."""
    found = options(args, GETEX_OPTIONS)
    value = string(content)
    if value is None or not found:
        return Outcome(value)
    expires_at = chosen_expiry(found, now, "getex")
    if expires_at == content.expires_at:
        return Outcome(value)
    return Outcome(value, content._replace(expires_at=expires_at))


def append(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """APPEND: the reply is the new length."""
    value = (string(content) or b"") + args[0]
    return Outcome(len(value), content._replace(value=value))


def setrange(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SETRANGE: zero bytes fill a gap before the offset."""
    offset, patch = integer(args[0]), args[1]
    if offset < 0:
        raise Refused(BAD_OFFSET)
    value = string(content) or b""
    if not patch:
        return Outcome(len(value))
    if offset + len(patch) > config.PAIR_BYTES_CEILING:
        raise Refused(TOO_LARGE)
    value = value[:offset].ljust(offset, b"\0") + patch + value[offset + len(patch) :]
    return Outcome(len(value), content._replace(value=value))


# ---- counting ----------------------------------------------------------------------------------


def _add(content: Content, amount: int) -> Outcome:
    value = string(content)
    total = added(0 if value is None else integer(value), amount)
    return Outcome(total, replace(content, value=b"%d" % total))


def incr(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """INCR."""
    return _add(content, 1)


def decr(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """DECR."""
    return _add(content, -1)


def incrby(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """INCRBY."""
    return _add(content, integer(args[0]))


def decrby(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """DECRBY: the least integer has no opposite of 64 bits."""
    amount = integer(args[0])
    if amount == INT_MIN:
        raise Refused(DECREMENT)
    return _add(content, -amount)


def incrbyfloat(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """INCRBYFLOAT: the reply is the text that is now the value."""
    value = string(content)
    total = real_sum(real(b"0" if value is None else value), real(args[0]))
    return Outcome(total, content._replace(value=total))
