"""Effects: what a write makes of a register, by its value or by a function of what is there.

Promises: the same write, register and time give the same effect on every node. Never: decides
whether a write is made: see `choice.py`.

    put k v              the value itself
    put k, INCRBY 5      the function is given what the register holds, and says what it becomes
    INCR, INCR, APPEND   of several clients in one round: each is given what the one before has made
"""

from __future__ import annotations

from collections.abc import Sequence

from kvnode.core.functions import GONE, Content, Outcome, Reply, size_problem
from kvnode.core.functions.content import TOO_LARGE, too_large
from kvnode.core.functions.flows import QueueFlow, flow_of, pushed_by, stored_length
from kvnode.core.functions.packing import pack_reply
from kvnode.core.functions.registry import Functions
from kvnode.core.functions.stored import Write, content_of, stored
from kvnode.core.functions.unpacked import as_stored
from kvnode.protocol.redis.kinds import HEAD, LIST
from kvnode.protocol.requests import Put
from kvnode.protocol.transactions import SWAP
from kvnode.protocol.types import Ballot, Record, Version, WallMillis

Replies = tuple[bytes, ...]
"""What the functions of one round answered, packed: that of its write, then those of its riders."""
Effect = tuple[Version | None, Replies]
"""The next version, without its write ids, or None if nothing changes; and what clients are told."""


class ListReplies(tuple[bytes, ...]):
    """The replies of a round that changes a list. Its flows count if these are the ones that are sent."""

    flows: list[QueueFlow]


def effect_of(
    asks: Sequence[Put],
    current: Record,
    ballot: Ballot,
    wall: WallMillis,
    limit: int,
    functions: Functions,
) -> Effect:
    """What the writes of one round make of a register: one value, or any number of functions.

    limit: the most bytes of a key and its value.
    """
    first = asks[0]
    if not first.function:
        return version_of(ballot, (first.value, first.expiry(wall), first.meta)), ()
    content = content_of(current[0]) if current else GONE
    replaces = (first.function == b"SET" and not content.kind) or first.function == SWAP
    if replaces and len(asks) == 1 and first.after < ballot.time:
        # The same as below, for the most frequent writes. They have no list to count.
        outcome = functions.apply(first.function, first.args, content, wall)
        outcome = within(limit, first.key, content, outcome)
        version = None if outcome.content is None else version_of(ballot, stored(outcome.content))
        return version, (pack_reply(outcome.reply),)
    written, replies, time = None, [], ballot.time
    flows: list[QueueFlow] = []
    for ask in asks:
        if ask.after >= time:  # a swap that has joined an older round: it is tried again
            replies.append(pack_reply(0))
            continue
        if written is content:
            # Whoever names a version that they have read must find that the key has changed.
            content = content._replace(cas=time)
        if content.kind and len(asks) > 1:
            content = functions.ready_for(ask.function, ask.args, content, limit - len(ask.key))
        kind = content.kind
        length = stored_length(content) if kind and ask.function != SWAP else 0
        outcome = within(
            limit, ask.key, content, functions.apply(ask.function, ask.args, content, wall, time)
        )
        if outcome.content is not None:
            written = content = outcome.content
            if length or content.kind == LIST or content.value is None:
                flows += _flows(
                    ask, kind & ~HEAD if length else LIST, length, content, outcome.reply
                )
        replies.append(pack_reply(outcome.reply))
    if written is not None and written.kind:
        written = as_stored(written)
    version = None if written is None else version_of(ballot, stored(written))
    if not flows:
        return version, tuple(replies)
    counted = ListReplies(replies)
    counted.flows = flows
    return version, counted


def _flows(
    ask: Put, kind: int, before: int, content: Content, reply: Reply
) -> tuple[QueueFlow, ...]:
    """What a function has done to a queue of this length. A swap is counted by its batch."""
    pushed, after = pushed_by(ask.function, ask.args, reply), stored_length(content)
    if ask.function == SWAP or not (pushed or before or after):
        return ()
    return (flow_of(ask.key, kind, before, after, pushed),)


def within(limit: int, key: bytes, before: Content, outcome: Outcome) -> Outcome:
    """The outcome of a function, or the error that its value is too large for this key."""
    if outcome.content is None:
        return Outcome(too_large(limit)) if outcome.reply is TOO_LARGE else outcome
    large = len(key) + len(outcome.content.value or b"") > limit
    problem = size_problem(key, outcome.content, limit, before) if large else None
    return outcome if problem is None else Outcome(problem)


def version_of(ballot: Ballot, write: Write) -> Version:
    """The version that a write makes under a ballot."""
    value, expires_at, meta = write
    return Version(ballot.by, ballot.time, {}, value, expires_at, 0, 0, meta)
