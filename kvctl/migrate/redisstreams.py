"""Reads the state and the consumer groups of a stream from Redis.

Promises: pending entries are read page by page, with their exact times. Never: changes a group.

XPENDING tells only how long entries have been idle, but at one moment for a whole page. So one entry
with a known time dates its page. XINFO tells that of each consumer's first entry, and pages overlap.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from kvctl.migrate.primary import RedisPrimary
from kvctl.migrate.values import id_text
from kvnode.protocol.redis.streams import (
    NO_ID,
    UNKNOWN,
    Consumer,
    ConsumerGroup,
    PendingEntry,
    StreamPart,
)

PAGE_ENTRIES = 1_024


def pairs(flat: list[Any]) -> dict[bytes, Any]:
    """The map in a reply of RESP2."""
    return dict(zip(flat[::2], flat[1::2], strict=True))


def packed_id(text: bytes) -> bytes:
    """The id of an entry, from Redis' text."""
    return b"".join(int(half).to_bytes(8) for half in text.split(b"-"))


def stream_state(about: dict[bytes, Any]) -> StreamPart:
    """A part without entries and groups, from XINFO STREAM."""
    added = about.get(b"entries-added", 0)
    return StreamPart(
        last_id=packed_id(about[b"last-generated-id"]),
        entries={},
        entries_added=added if added > about[b"length"] else 0,
        max_deleted_id=packed_id(about.get(b"max-deleted-entry-id", b"0-0")),
    )


def read_groups(primary: RedisPrimary, key: bytes) -> Iterator[ConsumerGroup]:
    """Each group with its consumers, and then with each page of its pending entries."""
    stream = pairs(primary.call("XINFO", "STREAM", key, "FULL", "COUNT", 1))
    for about in map(pairs, stream[b"groups"]):
        read = about.get(b"entries-read")
        last_id = packed_id(about[b"last-delivered-id"])
        group = ConsumerGroup(about[b"name"], last_id, UNKNOWN if read is None else read)
        consumers = list(map(pairs, about[b"consumers"]))
        yield group._replace(consumers=tuple(map(_consumer, consumers)))
        times = {packed_id(text): at for each in consumers for text, at, _ in each[b"pending"]}
        for page in _pending(primary, key, group.name, times):
            yield group._replace(pending=page)


def _consumer(about: dict[bytes, Any]) -> Consumer:
    seen_at = about[b"seen-time"]
    return Consumer(about[b"name"], seen_at, about.get(b"active-time", seen_at))


def _pending(
    primary: RedisPrimary, key: bytes, group: bytes, times: dict[bytes, int]
) -> Iterator[tuple[PendingEntry, ...]]:
    """`times` has some times of delivery by their ids. An entry that XNACK has released has none."""
    start = NO_ID
    overlap = 0
    while True:
        reply = primary.call("XPENDING", key, group, id_text(start), "+", overlap + PAGE_ENTRIES)
        rows = [(packed_id(text), name, idle, count) for text, name, idle, count in reply]
        if len(rows) <= overlap:
            return
        moments = (times[each] + idle for each, _, idle, _ in rows if idle > 0 and each in times)
        now = next(moments, 0) or primary.wall_ms()
        page = [
            PendingEntry(entry_id, name, max(now - idle, 0) if idle >= 0 else 0, count)
            for entry_id, name, idle, count in rows
        ]
        yield tuple(page[overlap:])
        last_dated = max(
            (n for n, entry in enumerate(page) if entry.delivered_at), default=len(page) - 1
        )
        start = page[last_dated].id
        times[start] = page[last_dated].delivered_at
        overlap = len(page) - last_dated
