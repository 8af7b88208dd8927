"""What the commands on consumer groups share.

Promises: `entries-read` and `lag` follow the rules of Redis 7.2. Never: writes a stream for a consumer
that finds nothing, more than once in `CONSUMER_SEEN_MS`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import cached_property
from typing import TypeAlias

from kvnode import config
from kvnode.core.functions.content import Content, Outcome, Problem, Refused, Reply
from kvnode.core.functions.paged.entries import Paged
from kvnode.core.functions.paged.groups import GroupView
from kvnode.core.functions.paged.tree import each_of
from kvnode.fronts.redis.functions.streams import id_text, stream_in
from kvnode.protocol.redis.streams import NO_ID, STREAM_ID_BYTES, UNKNOWN, Consumer, ConsumerGroup

Args: TypeAlias = Sequence[bytes]

NO_KEY_OR_GROUP = "NOGROUP No such key '{key}' or consumer group '{group}'"
NO_GROUP = "NOGROUP No such consumer group '{group}' for key name '{key}'"


def group_in(
    content: Content, args: Args, missing: str = NO_KEY_OR_GROUP
) -> tuple[GroupView, ConsumerGroup]:
    """The group that a command names behind its key. Raises `Refused`."""
    view = GroupView(stream_in(content), args[1])
    group = view.state()
    if group is None:
        key, name = (word.decode("latin-1") for word in args[:2])
        raise Refused(Problem(missing.format(key=key, group=name)))
    return view, group


def bad_subcommand(command: str, subcommand: str) -> Refused:
    """Redis' error for wrong words behind a subcommand."""
    reason = f"unknown subcommand or wrong number of arguments for '{subcommand}'"
    return Refused(Problem(f"ERR {reason}. Try {command} HELP."))


def outcome_of(reply: Reply, view: GroupView, content: Content) -> Outcome:
    """A reply, with the stream if the group has changed."""
    stream = view.changed()
    return Outcome(reply, None if stream is None else stream.within(content))


def shown_id(entry_id: bytes) -> bytes:
    """A stored id as clients see it."""
    return id_text(int.from_bytes(entry_id))


def since(then: int, now: int) -> int:
    """Milliseconds since a time, which may come from a clock that is ahead."""
    return max(now - then, 0)


def note_consumer(view: GroupView, name: bytes, now: int, *, active: bool) -> None:
    """Create a consumer, or note that it is still there. `active`: it gets new or claimed entries."""
    if active:
        view.put_consumers([Consumer(name, now, now)])
    elif (consumer := view.consumer(name)) is None:
        view.put_consumers([Consumer(name, now)])
    elif abs(now - consumer.seen_at) >= config.CONSUMER_SEEN_MS:
        view.put_consumers([consumer._replace(seen_at=now)])


def consumers_with_ranks(view: GroupView) -> list[tuple[Consumer, range]]:
    """All consumers by name, each with the ranks of its pending entries."""
    consumers = sorted(view.consumers())
    ranks = each_of(view.pending_ranks, [(consumer.name,) for consumer in consumers])
    return list(zip(consumers, ranks, strict=True))


def entries_with(stream: Paged, ids: Iterable[bytes]) -> dict[bytes, bytes]:
    """Id -> its stored entry, for those of these ids that the stream has."""
    tree, wanted = stream.trees[0], set(ids)
    if not wanted:
        return {}
    near = {entry[:STREAM_ID_BYTES]: entry for entry in (*tree.left, *tree.right)}
    bounds = [entry_id + b"\xff" for entry_id in wanted - near.keys()]
    near |= {entry[:STREAM_ID_BYTES]: entry for entry in tree.predecessors(bounds).values()}
    return {entry_id: entry for entry_id, entry in near.items() if entry_id in wanted}


class ReadCounter:
    """Tells how many entries a stream has had up to an id. A deleted entry can make that unknown."""

    def __init__(self, stream: Paged) -> None:
        self._stream = stream
        self._length = len(stream.trees[0])
        self._added = stream.entries_added

    @cached_property
    def first_id(self) -> bytes:
        """The id of the first entry. That may cost a page, so it is read only if needed."""
        return self._stream.trees[0].slice(0, 1)[0][:STREAM_ID_BYTES] if self._length else NO_ID

    def after_reading(self, entries_read: int, last_id: bytes, entry_id: bytes) -> int:
        """The count of a group once it has got the entry behind its last one."""
        if entries_read == UNKNOWN or last_id < self.first_id or self._has_gaps_from(last_id):
            return self._up_to(entry_id)
        return entries_read + 1

    def lag(self, group: ConsumerGroup) -> int | None:
        """How many entries a group has yet to get; None if that is unknown."""
        if not self._length:
            return 0
        if max(group.last_id, self._stream.max_deleted_id) < self.first_id:
            return self._length
        read = group.entries_read
        if read == UNKNOWN or self._has_gaps_from(group.last_id):
            read = self._up_to(group.last_id)
        return None if read == UNKNOWN else self._added - read

    def _has_gaps_from(self, entry_id: bytes) -> bool:
        deleted = self._stream.max_deleted_id
        if deleted == NO_ID or not self._length:
            return False
        return entry_id <= deleted and self.first_id <= deleted

    def _up_to(self, entry_id: bytes) -> int:
        if entry_id > self._stream.last_id:
            return UNKNOWN
        if entry_id == self._stream.last_id or not self._length:
            return self._added
        if entry_id > self.first_id or self._has_gaps_from(NO_ID):
            return UNKNOWN
        return self._added - self._length + (entry_id == self.first_id)
