"""The rules of a request in mode `strong`: what is wrong with it, and with its condition.

Promises: pure functions of the request and of the register; the same answer on every node.
Never: a default that is not written in docs/cli.md "Data".
"""

from __future__ import annotations

from kvnode import config
from kvnode.protocol.context import BadContext, decode_context
from kvnode.protocol.limits import pair_problem
from kvnode.protocol.messages import Condition, Get, Put
from kvnode.protocol.redis.databases import context_key
from kvnode.protocol.types import DEFAULT, MAJORITY, Record, WallMillis, time_to_wall

CONFLICTS = {
    Condition.ABSENT: "the key exists",
    Condition.MATCH: "the key has changed since that context",
}


def young(ask: Put, steady: int) -> bool:
    """Whether this is surely a first attempt, sent just now by a client that asked nobody else.

    A forwarded request does not count: the node that forwards it gives it a new date.
    """
    waited = steady + ask.timeout_ms - ask.deadline
    fresh = abs(waited) <= min(config.YOUNG_MS, config.PATIENCE * ask.timeout_ms)
    return fresh and not (ask.retry or ask.forwarded or 0 < ask.hedge_at < steady)


def name_problem(ask: Get | Put, wall: WallMillis, oldest_ms: int) -> str:
    """Why a register could not tell whether this write was made, by the time in its name; empty if
    it can. oldest_ms: how old the name of a write may be.
    """
    if isinstance(ask, Get) or not ask.author:
        return ""
    age = wall - time_to_wall(ask.number)
    if age < -2 * config.CLOCK_AHEAD_MAX_MS:
        ahead = f"this write was named {-age // 1000} s ahead of the time"
        return f"{ahead}: a register would never forget it"
    if age > oldest_ms:
        late = f"this write was named {age // 1000} s ago"
        return f"{late}: a register may have forgotten whether it was made"
    return ""


_MAJORITIES = DEFAULT, MAJORITY


def strong_problem(ask: Get | Put, limit: int) -> str:
    """What is wrong with a request in mode `strong`; empty if it can be served."""
    if (ask.w if isinstance(ask, Put) else ask.r) not in _MAJORITIES:
        return "mode strong always asks a majority of the owners: leave r and w out"
    if type(ask) is not Put:
        return ""
    if ask.siblings:
        return "mode strong keeps no siblings"
    if ask.function and (ask.value is not None or ask.expires_at or ask.ttl_ms or ask.condition):
        return "a function makes the value, and judges it, by itself"
    if ask.context and ask.condition != Condition.MATCH:
        return "in mode strong a context is a condition: give it as if_match (--if-match)"
    if ask.condition and ask.condition == Condition.MATCH:
        try:
            decode_context(context_key(ask.key), ask.context)
        except BadContext as error:
            return str(error)
    if ask.value is None and not ask.meta and len(ask.key) <= limit:
        return ""
    return pair_problem(ask, limit)


def strong_condition_problem(ask: Put, current: Record) -> str:
    """Why a conditional put must not change a register with this value; empty if it may."""
    if ask.condition == Condition.ABSENT and any(v.value is not None for v in current):
        return CONFLICTS[Condition.ABSENT]
    if ask.condition == Condition.MATCH:
        seen = decode_context(context_key(ask.key), ask.context)
        there = [version for version in current if version.time]  # a lock alone is no change
        if not all(seen.get(v.actor) == v.time for v in there) or (seen and not there):
            return CONFLICTS[Condition.MATCH]
    return ""


def names_one_version(ask: Put) -> bool:
    """Whether a write is made over one version of a register, or not at all. A version that was
    replaced never returns, whereas a key can be absent again.
    """
    if ask.condition != Condition.MATCH or ask.follow:
        return False
    return any(decode_context(context_key(ask.key), ask.context).values())
