"""The set commands of Redis on one key.

Promises: each answers as Redis 7.2 does. Never: promises an order of the members.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode.core.functions.content import SYNTAX, Content, Outcome, Refused, Unordered
from kvnode.fronts.redis.functions.collection import (
    Named,
    at_least,
    holding,
    picked,
    scanned,
    signed,
    unpacked,
    whole,
    without,
)
from kvnode.protocol.redis.kinds import SET


def members(content: Content, names: Sequence[bytes] = ()) -> Named:
    """The members of a set, as the keys of a dict; none if there is no value."""
    return unpacked(content, SET, names) or {}


def scard(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SCARD."""
    return Outcome(len(members(content)))


def smembers(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SMEMBERS."""
    return Outcome(Unordered(tuple(whole(members(content)))))


def sismember(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SISMEMBER."""
    return Outcome(int(args[0] in members(content)))


def smismember(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SMISMEMBER."""
    held = members(content, args)
    return Outcome(tuple(int(member in held) for member in args))


def sscan(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SSCAN."""
    return Outcome(scanned(content, SET, args, lambda member, _: (member,)))


def srandmember(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SRANDMEMBER, behind a seed."""
    if args[2:]:
        raise Refused(SYNTAX)
    count = signed(args[1]) if args[1:] else 1
    found = picked(members(content), count, args[0], now)
    return Outcome(tuple(found) if args[1:] else next(iter(found), None))


def sadd(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SADD: the reply counts the members that are new."""
    held = members(content)
    before = len(held)
    held.update(dict.fromkeys(args))
    new = len(held) - before
    return Outcome(new, holding(content, SET, held) if new else None)


def srem(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SREM: the reply counts the members that were there."""
    return without(content, SET, members(content), args)


def spop(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """SPOP, behind a seed."""
    if args[2:]:
        raise Refused(SYNTAX)
    count = at_least(0, args[1]) if args[1:] else 1
    found = picked(members(content), count, args[0], now)
    reply = Unordered(tuple(found)) if args[1:] else next(iter(found), None)
    return Outcome(reply, srem(content, found, now).content)
