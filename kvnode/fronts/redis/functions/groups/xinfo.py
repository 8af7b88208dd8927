"""XINFO: what a stream, its groups and their consumers are like.

Promises: the fields of Redis 7.2, in its order. Never: invents figures of Redis' radix tree: they are 0.
"""

from __future__ import annotations

from kvnode.core.functions.content import Content, Outcome, Pairs, Refused, Reply
from kvnode.core.functions.integers import integer
from kvnode.core.functions.paged.entries import Paged
from kvnode.core.functions.paged.groups import GroupView, groups_of
from kvnode.core.functions.paged.tree import each_of
from kvnode.fronts.redis.functions.groups.shared import (
    NO_GROUP,
    Args,
    ReadCounter,
    bad_subcommand,
    consumers_with_ranks,
    group_in,
    shown_id,
    since,
)
from kvnode.fronts.redis.functions.moves import NO_KEY
from kvnode.fronts.redis.functions.streams import entries_at, stream_in
from kvnode.protocol.redis.streams import UNKNOWN, Consumer, ConsumerGroup

FULL_COUNT = 10
"""How many entries of each list XINFO STREAM FULL shows by default."""


def _fields(**fields: Reply) -> Reply:
    return Pairs(tuple((name.replace("_", "-").encode(), value) for name, value in fields.items()))


def _existing(content: Content) -> Paged:
    if content.value is None:
        raise Refused(NO_KEY)
    return stream_in(content)


def _progress(paged: Paged, group: ConsumerGroup) -> dict[str, Reply]:
    return {
        "last_delivered_id": shown_id(group.last_id),
        "entries_read": None if group.entries_read == UNKNOWN else group.entries_read,
        "lag": ReadCounter(paged).lag(group),
    }


def consumers(content: Content, args: Args, now: int) -> Outcome:
    """XINFO CONSUMERS."""
    _existing(content)
    view, _ = group_in(content, args, NO_GROUP)
    rows = [
        _fields(
            name=consumer.name,
            pending=len(ranks),
            idle=since(consumer.seen_at, now),
            inactive=UNKNOWN if consumer.active_at == UNKNOWN else since(consumer.active_at, now),
        )
        for consumer, ranks in consumers_with_ranks(view)
    ]
    return Outcome(tuple(rows))


def groups(content: Content, args: Args, now: int) -> Outcome:
    """XINFO GROUPS."""
    paged = _existing(content)

    def row(group: ConsumerGroup) -> Reply:
        view = GroupView(paged, group.name)
        return _fields(
            name=group.name,
            consumers=view.consumer_count(),
            pending=len(view.pending_ranks()),
            **_progress(paged, group),
        )

    return Outcome(tuple(each_of(row, zip(sorted(groups_of(paged))))))


def stream(content: Content, args: Args, now: int) -> Outcome:
    """XINFO STREAM key [FULL [COUNT n]]."""
    paged = _existing(content)
    ranks = range(len(paged.trees[0]))
    fields: dict[str, Reply] = {
        "length": len(ranks),
        "radix_tree_keys": 0,
        "radix_tree_nodes": 0,
        "last_generated_id": shown_id(paged.last_id),
        "max_deleted_entry_id": shown_id(paged.max_deleted_id),
        "entries_added": paged.entries_added,
        "recorded_first_entry_id": shown_id(ReadCounter(paged).first_id),
    }
    if args[1:]:
        count = _count_in(args[1:]) or None
        calls = [(paged, group, count) for group in sorted(groups_of(paged))]
        fields["entries"] = entries_at(paged, ranks[:count])
        fields["groups"] = tuple(each_of(_full_group, calls))
    else:
        fields["groups"] = len(groups_of(paged))
        fields["first_entry"] = entries_at(paged, ranks[:1])[0] if ranks else None
        fields["last_entry"] = entries_at(paged, ranks[-1:])[0] if ranks else None
    return Outcome(_fields(**fields))


def _count_in(words: Args) -> int:
    match [word.upper() for word in words]:
        case [b"FULL"]:
            return FULL_COUNT
        case [b"FULL", b"COUNT", text]:
            count = integer(text)
            return FULL_COUNT if count < 0 else count
        case _:
            raise bad_subcommand("XINFO", "STREAM")


def _full_group(paged: Paged, group: ConsumerGroup, count: int | None) -> Reply:
    view = GroupView(paged, group.name)

    def full_consumer(consumer: Consumer, own: range) -> Reply:
        pending = view.pending_at(own[:count], consumer.name)
        return _fields(
            name=consumer.name,
            seen_time=consumer.seen_at,
            active_time=consumer.active_at,
            pel_count=len(own),
            pending=tuple((shown_id(p.id), p.delivered_at, p.deliveries) for p in pending),
        )

    ranks = view.pending_ranks()
    return _fields(
        name=group.name,
        **_progress(paged, group),
        pel_count=len(ranks),
        pending=tuple((shown_id(each.id), *each[1:]) for each in view.pending_at(ranks[:count])),
        consumers=tuple(each_of(full_consumer, consumers_with_ranks(view))),
    )
