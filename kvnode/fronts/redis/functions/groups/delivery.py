"""What XREADGROUP does to its streams. `xread.py` parses it, and waits.

Promises: an entry becomes pending in the commit that moves its group past it. Of several streams all
are read, or none. Never: makes a backlog unreadable by its size: a read stops early.
"""

from __future__ import annotations

from collections.abc import Mapping
from itertools import pairwise

from kvnode import config
from kvnode.core.functions.content import (
    NO_ARRAY,
    SYNTAX,
    Changes,
    Content,
    Outcome,
    Problem,
    Refused,
    Reply,
)
from kvnode.core.functions.integers import INT_MAX, integer
from kvnode.core.functions.paged.entries import Paged
from kvnode.core.functions.paged.groups import PENDING_BYTES_MIN, GroupView
from kvnode.core.functions.paged.tree import each_of
from kvnode.fronts.redis.functions.groups.shared import (
    NO_KEY_OR_GROUP,
    Args,
    ReadCounter,
    entries_with,
    group_in,
    note_consumer,
    outcome_of,
    shown_id,
)
from kvnode.fronts.redis.functions.streams import ID_MAX, parse_id, rank_of, shown_entry
from kvnode.protocol.redis.streams import STREAM_ID_BYTES, ConsumerGroup, PendingEntry

READ_ONE, READ_SEVERAL, COUNT_NEW = b"kv:xreadgroup", b"kv:xreadgroups", b"kv:xnew"
NEW = b">"
ARGUMENTS = 6
"""For each stream: its name, the group, the consumer, an id or `>`, a count or 0, and NOACK or nothing."""
SPARE_SHARE = 128
"""This part of what a command may read is left for names, and for the neighbours of pages."""

MISSING = NO_KEY_OR_GROUP + " in XREADGROUP with GROUP option"
NO_LAST_ID = Problem(
    "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this "
    "consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would just "
    "return an empty result set."
)


def new_ranks(stream: Paged, group: ConsumerGroup) -> range:
    """The ranks of the entries that a group has yet to get."""
    return range(rank_of(stream, int.from_bytes(group.last_id) + 1), len(stream.trees[0]))


def count_new(content: Content, args: Args, now: int) -> Outcome:
    """`kv:xnew`: how many entries a group has yet to get."""
    view, group = group_in(content, args, MISSING)
    return Outcome(len(new_ranks(view.stream, group)))


def read_one(content: Content, args: Args, now: int) -> Outcome:
    """`kv:xreadgroup`: the entries, or null if there are no new ones."""
    return _read(content, args, now, 1, whole=_pending_fit([(content, args)]))


def _pending_fit(reads: list[tuple[Content, Args]]) -> bool:
    """Whether one command can read all the pending entries that it asks for, as in Redis."""
    limit = config.PAGES_READ_BYTES_MAX
    reads = [(content, args) for content, args in reads if args[3] != NEW]
    if sum(len(content.value or b"") for content, _ in reads) <= limit:
        return True
    views = [(group_in(content, args, MISSING)[0], args) for content, args in reads]
    ranks = each_of(_pending_ranks, views)
    if sum(map(len, ranks)) * PENDING_BYTES_MIN > limit:
        return False
    sizes = each_of(GroupView.bytes_to_read, zip((view for view, _ in views), ranks, strict=True))
    return sum(sizes) <= limit - limit // SPARE_SHARE


def _pending_ranks(view: GroupView, args: Args) -> range:
    """The ranks of the consumer's pending entries that a read asks for."""
    consumer, after, count_text, _ = args[2:]
    if after == b"$":
        raise Refused(NO_LAST_ID)
    first = parse_id(after) + 1
    if first > ID_MAX:
        return range(0)
    return view.pending_ranks(consumer, first.to_bytes(STREAM_ID_BYTES))[: _count(count_text)]


def _count(text: bytes) -> int | None:
    return max(integer(text), 0) or None


def _read(content: Content, args: Args, now: int, streams: int, *, whole: bool) -> Outcome:
    """Read one of a command's `streams`. Unless `whole`, pending entries are limited like new ones."""
    view, group = group_in(content, args, MISSING)
    consumer, after, count_text, no_ack = args[2:]
    count = _count(count_text)
    if after != NEW:
        ranks = _pending_ranks(view, args)
        if not whole:
            ranks = _first_part(view, ranks, streams)
        pending = view.pending_at(ranks, consumer)
        return outcome_of(_read_again(view, consumer, pending, now), view, content)
    entries = _first_entries(view.stream, new_ranks(view.stream, group)[:count], streams)
    note_consumer(view, consumer, now, active=bool(entries) and not no_ack)
    if not entries:
        return outcome_of(None, view, content)
    ids = [entry[:STREAM_ID_BYTES] for entry in entries]
    counter, entries_read = ReadCounter(view.stream), group.entries_read
    for last_id, entry_id in pairwise([group.last_id, *ids]):
        entries_read = counter.after_reading(entries_read, last_id, entry_id)
    view.set_state(ids[-1], min(entries_read, INT_MAX))
    if not no_ack:
        view.put_pending([PendingEntry(entry_id, consumer, now, 1) for entry_id in ids])
    return outcome_of(tuple(map(shown_entry, entries)), view, content)


def _first_entries(stream: Paged, ranks: range, streams: int) -> list[bytes]:
    """As many of these entries as fit this stream's share of one delivery."""
    tree = stream.trees[0]
    ranks = ranks[: max(config.DELIVERY_ENTRIES_MAX // streams, 1)]
    while len(ranks) > 1 and tree.size_around(ranks) * streams > config.DELIVERY_BYTES_MAX:
        ranks = ranks[: len(ranks) // 2]
    return tree.slice(ranks.start, ranks.stop) if ranks else []


def _first_part(view: GroupView, ranks: range, streams: int) -> range:
    """As many of these pending entries as fit this stream's share of one delivery."""
    ranks = ranks[: max(config.DELIVERY_ENTRIES_MAX // streams, 1)]
    while len(ranks) > 1 and view.bytes_to_read(ranks) * streams > config.DELIVERY_BYTES_MAX:
        ranks = ranks[: len(ranks) // 2]
    return ranks


def _read_again(view: GroupView, consumer: bytes, pending: list[PendingEntry], now: int) -> Reply:
    """Deliver a consumer's pending entries again. One that was deleted has no fields."""
    note_consumer(view, consumer, now, active=False)
    entries = entries_with(view.stream, [each.id for each in pending])
    delivered = [
        PendingEntry(each.id, consumer, now, min(each.deliveries + 1, INT_MAX))
        for each in pending
        if each.id in entries
    ]
    view.put_pending(delivered)
    return tuple(
        shown_entry(entries[each.id]) if each.id in entries else (shown_id(each.id), NO_ARRAY)
        for each in pending
    )


def read_several(keys: Args, args: Args, held: Mapping[bytes, Content]) -> tuple[Reply, Changes]:
    """`kv:xreadgroups`: takes the time, then the arguments for each stream. Gives a reply for each."""
    if len(args) != 1 + ARGUMENTS * len(keys):
        raise Refused(SYNTAX)
    now, changes = integer(args[0]), Changes()
    arguments = [args[start : start + ARGUMENTS] for start in range(1, len(args), ARGUMENTS)]
    whole = _pending_fit([(held[key], own) for key, own in zip(keys, arguments, strict=True)])

    def read(place: int, key: bytes) -> Reply:
        content = changes.get(key, held[key])
        outcome = _read(content, arguments[place], now, len(keys), whole=whole)
        if outcome.content is not None:
            changes[key] = outcome.content
        return outcome.reply

    return tuple(each_of(read, enumerate(keys))), changes
