"""`kv:queue`: the length of a list or stream, and the backlog of its consumer groups.

Promises: a lag is counted, so it is known also where XINFO has none. Never: returns an element.
"""

from __future__ import annotations

import msgspec

from kvnode import config
from kvnode.core.functions.content import Content, Outcome
from kvnode.core.functions.flows import length_of
from kvnode.core.functions.paged.entries import Paged, paged_in
from kvnode.core.functions.paged.groups import GroupView, groups_of
from kvnode.core.functions.paged.tree import each_of
from kvnode.fronts.redis.functions.groups.delivery import new_ranks
from kvnode.fronts.redis.functions.groups.shared import Args
from kvnode.protocol.queues import GroupBacklog, QueueState
from kvnode.protocol.redis.streams import ConsumerGroup


def read_queue(content: Content, args: Args, now: int) -> Outcome:
    """A packed `QueueState`; null if the key has no value."""
    if content.value is None:
        return Outcome(None)
    backlogs: tuple[GroupBacklog, ...] = ()
    stream = paged_in(content)
    if stream is not None and stream.has_groups:
        groups = sorted(groups_of(stream, count=config.QUEUE_GROUPS_SHOWN))
        backlogs = tuple(each_of(_backlog, [(stream, group) for group in groups]))
    return Outcome(msgspec.msgpack.encode(QueueState(content.kind, length_of(content), backlogs)))


def _backlog(stream: Paged, group: ConsumerGroup) -> GroupBacklog:
    view = GroupView(stream, group.name)
    lag = len(new_ranks(stream, group))
    return GroupBacklog(
        name=group.name,
        consumers=view.consumer_count(),
        lag=lag,
        pending=len(view.pending_ranks()),
        last_id=group.last_id,
        position=stream.entries_added - lag,
    )
