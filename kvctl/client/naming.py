"""The names of a session's writes (`kvnode/protocol/authors.py`).

A name carries the time of day, and a write that comes late replaces only what is older than its name.
So only the session names a write: when it starts it, and by a time that a node has told lately.
"""

from __future__ import annotations

from msgspec.structs import replace

from kvctl.client.call import Call
from kvctl.client.clocks import FRESH_S
from kvnode.protocol.authors import Name
from kvnode.protocol.redis.databases import stored_key
from kvnode.protocol.requests import Put
from kvnode.protocol.types import STRONG, Past, time_to_wall
from kvnode.protocol.wire import Condition


def give_name(call: Call, wall_ms: int) -> None:
    """Name a write of which no attempt has left a trace."""
    put = call.ask
    assert type(put) is Put and not put.retry and call.author is not None
    # A register orders its writes itself, and needs only an id that no other write has.
    name = call.author.name(put.key, wall_ms, _past_of(put), alone=put.mode == STRONG)
    call.ask = replace(put, author=call.fixed_author or name.author, number=name.number)


def correct_name(call: Call, now: float, wall_ms: int) -> None:
    """Name a write anew if the cluster's time has turned out to be later than its name assumed.

    That happens after a virtual machine was paused together with all its clocks. The write must not
    overtake a later one of its client, though.
    """
    put = call.ask
    if type(put) is not Put or put.retry or call.author is None:
        return
    began_ms = wall_ms + (call.began - now) * 1000
    stale = time_to_wall(put.number) < began_ms - FRESH_S * 1000
    if stale and (put.mode == STRONG or not call.author.has_later(put.key, put.number)):
        give_name(call, wall_ms)


def renumber(call: Call, wall_ms: int) -> None:
    """Let a blind write that has left no trace also cover what was written while it waited."""
    put = call.ask
    if type(put) is not Put or call.author is None:
        return
    if not (put.retry or put.context or put.siblings or put.condition):
        number = call.author.renumber(put.key, Name(put.author, put.number), wall_ms)
        call.ask = replace(put, number=number)


def _past_of(put: Put) -> Past | None:
    """The versions that a write says it has seen; None for a blind write.

    A token that is no context of this key covers nothing. The node will refuse it and say why.
    """
    if put.mode == STRONG or put.siblings or put.condition == Condition.ABSENT:
        return {}
    if not put.context:
        return None
    from kvnode.protocol.context import BadContext, decode_context

    try:
        return decode_context(stored_key(put.db, put.key) if put.db else put.key, put.context)
    except BadContext:
        return {}
