"""The consumer groups of a stream, in its trees. docs/internals/groups.md has their layout.

Promises: each pending entry has one consumer, which exists, and is listed under it. A stream without
groups has no trees for them. Never: changes the stream that it was given: `changed` makes a new one.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from hashlib import blake2b

from msgspec.structs import replace

from kvnode.core.functions.content import Problem, Refused
from kvnode.core.functions.paged.entries import GROUP_TREES, HANDLE_BYTES, Paged
from kvnode.core.functions.paged.tree import Tree, each_of
from kvnode.protocol import causes
from kvnode.protocol.redis.streams import STREAM_ID_BYTES, Consumer, ConsumerGroup, PendingEntry

_GROUP = struct.Struct(">8s8sx16sq")
_CONSUMER = struct.Struct(">8s8sxqq")
_PENDING = struct.Struct(">8s16sx8sqq")
PENDING_BYTES_MIN = _PENDING.size + 2 * HANDLE_BYTES + STREAM_ID_BYTES
"""What a pending entry takes in the two trees that list it."""
_NO_PARENT = bytes(HANDLE_BYTES)
_ABOVE = b"\xff" * 32
"""Behind the start of a key, this sorts after every record that starts so."""

COLLISION = Problem.of(causes.NAME_COLLISION(), aborts=True)


def handle_of(name: bytes) -> bytes:
    """What records refer to a group or consumer by."""
    return blake2b(name, digest_size=HANDLE_BYTES).digest()


def _ranks(tree: Tree, prefix: bytes, first: bytes = b"", last: bytes = b"") -> range:
    """Where the records with a prefix are, whose keys go on with `first` to `last`."""
    return range(*each_of(tree.rank, [(prefix + first,), (prefix + last + _ABOVE,)]))


def _records(tree: Tree, ranks: range) -> list[bytes]:
    return tree.slice(ranks.start, ranks.stop) if ranks else []


def _find(tree: Tree, keys: Iterable[bytes]) -> list[bytes]:
    """The records that have these keys, in the order of their keys."""
    found = tree.predecessors({key + b"\1" for key in keys})
    return [record for bound, record in found.items() if record.startswith(bound[:-1])]


def _exchanged(tree: Tree, old: Iterable[bytes], new: Iterable[bytes]) -> Tree:
    before, after = set(old), set(new)
    return tree if before == after else tree.update([*before - after], [*after - before])


def _without_prefix(tree: Tree, prefix: bytes) -> Tree:
    ranks = _ranks(tree, prefix)
    return tree.delete(ranks.start, ranks.stop)


def _group_in(record: bytes) -> ConsumerGroup:
    return ConsumerGroup(record[_GROUP.size :], *_GROUP.unpack_from(record)[2:])


def _consumer_in(record: bytes) -> Consumer:
    return Consumer(record[_CONSUMER.size :], *_CONSUMER.unpack_from(record)[2:])


def _owned_key(pending: bytes) -> bytes:
    group, entry_id, consumer, _, _ = _PENDING.unpack(pending)
    return b"".join((group, consumer, entry_id))


def groups_of(stream: Paged, first: bytes = b"", count: int | None = None) -> list[ConsumerGroup]:
    """The groups from a handle on, without their consumers and pending entries."""
    if not stream.has_groups:
        return []
    names = stream.trees[1]
    return list(map(_group_in, _records(names, _ranks(names, _NO_PARENT, first)[:count])))


class GroupView:
    """One group, which need not exist yet, for the time of a command."""

    def __init__(self, stream: Paged, name: bytes) -> None:
        self.stream = stream
        self.name = name
        self._handle = handle_of(name)
        self._names, self._pending, self._owned = stream.trees[1:] or GROUP_TREES
        self._largest = stream.largest

    def changed(self) -> Paged | None:
        """The stream with all changes; None if there is none."""
        trees = (self._names, self._pending, self._owned) if self._names.root else ()
        if trees == self.stream.trees[1:]:
            return None
        return replace(self.stream, trees=(self.stream.trees[0], *trees), largest=self._largest)

    def _named(self, parent: bytes, names: Iterable[bytes]) -> list[bytes]:
        """The records of those groups or consumers that exist."""
        distinct = set(names)
        keys = {parent + handle_of(name) for name in distinct}
        records = _find(self._names, keys)
        name_at = _GROUP.size if parent == _NO_PARENT else _CONSUMER.size
        if len(keys) < len(distinct) or any(each[name_at:] not in distinct for each in records):
            raise Refused(COLLISION)
        return records

    def _put_named(self, parent: bytes, records: dict[bytes, bytes]) -> None:
        """`records`: name -> its record up to the name."""
        old = self._named(parent, records)
        self._names = _exchanged(self._names, old, [records[name] + name for name in records])
        if len(old) < len(records):
            self._largest = max(self._largest, *map(len, records))

    # ---- the group -------------------------------------------------------------------------

    def state(self) -> ConsumerGroup | None:
        """The group without its consumers and pending entries; None if it does not exist."""
        return next(map(_group_in, self._named(_NO_PARENT, [self.name])), None)

    def set_state(self, last_id: bytes, entries_read: int) -> None:
        """Create the group, or move it."""
        if self._handle == _NO_PARENT:
            raise Refused(COLLISION)
        record = _GROUP.pack(_NO_PARENT, self._handle, last_id, entries_read)
        self._put_named(_NO_PARENT, {self.name: record})

    def destroy(self) -> None:
        """Remove the group with all that it has."""
        trees = self._names, self._pending, self._owned
        names, self._pending, self._owned = each_of(
            _without_prefix, [(tree, self._handle) for tree in trees]
        )
        self._names = _without_prefix(names, _NO_PARENT + self._handle)

    # ---- consumers -------------------------------------------------------------------------

    def consumer(self, name: bytes) -> Consumer | None:
        """The consumer with this name."""
        return next(map(_consumer_in, self._named(self._handle, [name])), None)

    def consumer_count(self) -> int:
        """How many consumers it has."""
        return len(_ranks(self._names, self._handle))

    def consumers(self, first: bytes = b"", count: int | None = None) -> list[Consumer]:
        """The consumers from a handle on."""
        ranks = _ranks(self._names, self._handle, first)[:count]
        return list(map(_consumer_in, _records(self._names, ranks)))

    def put_consumers(self, consumers: Iterable[Consumer]) -> None:
        """Create or replace consumers."""
        records = {
            name: _CONSUMER.pack(self._handle, handle_of(name), seen_at, active_at)
            for name, seen_at, active_at in consumers
        }
        self._put_named(self._handle, records)

    def remove_consumer(self, name: bytes) -> int:
        """Remove a consumer and its pending entries. Returns how many those were."""
        self._names = _exchanged(self._names, self._named(self._handle, [name]), ())
        return self.remove_pending(self._owned_ids(self.pending_ranks(name)))

    # ---- pending entries -------------------------------------------------------------------

    def pending_ranks(
        self, consumer: bytes | None = None, first: bytes = b"", last: bytes = b""
    ) -> range:
        """Where the pending entries between two ids are: all, or those of one consumer."""
        if consumer is None:
            return _ranks(self._pending, self._handle, first, last)
        return _ranks(self._owned, self._handle + handle_of(consumer), first, last)

    def pending_at(self, ranks: range, consumer: bytes | None = None) -> list[PendingEntry]:
        """The entries in a slice of what `pending_ranks` has given for the same consumer."""
        if consumer is None:
            return self._decoded(_records(self._pending, ranks))
        return self.pending_with(self._owned_ids(ranks))

    def bytes_to_read(self, ranks: range) -> int:
        """The bytes of the pages with these pending entries of a consumer, and with their fields."""
        ids = self._owned_ids(ranks)
        lookups = (
            (self._pending, [self._handle + each for each in ids]),
            (self.stream.trees[0], ids),
        )
        return self._owned.size_around(ranks) + sum(each_of(Tree.size_at, lookups))

    def pending_with(self, ids: Iterable[bytes]) -> list[PendingEntry]:
        """Those of these entries that are pending, by id."""
        return self._decoded(self._stored(ids))

    def put_pending(self, entries: Sequence[PendingEntry]) -> None:
        """Create or replace pending entries, and create the consumers that they lack."""
        times = {entry.consumer: entry.delivered_at for entry in entries}
        handles = {name: handle_of(name) for name in times}
        for record in self._named(self._handle, times):
            del times[_consumer_in(record).name]
        if times:
            self.put_consumers(Consumer(name, time, time) for name, time in times.items())
        new = {
            entry_id: _PENDING.pack(self._handle, entry_id, handles[name], time, deliveries)
            for entry_id, name, time, deliveries in entries
        }
        self._exchange(self._stored(new), list(new.values()))

    def remove_pending(self, ids: Iterable[bytes]) -> int:
        """Returns how many of these entries were pending."""
        old = self._stored(ids)
        self._exchange(old, [])
        return len(old)

    def _exchange(self, old: list[bytes], new: list[bytes]) -> None:
        owned = self._owned, map(_owned_key, old), map(_owned_key, new)
        self._pending, self._owned = each_of(_exchanged, [(self._pending, old, new), owned])

    def _stored(self, ids: Iterable[bytes]) -> list[bytes]:
        return _find(self._pending, [self._handle + entry_id for entry_id in ids])

    def _owned_ids(self, ranks: range) -> list[bytes]:
        return [key[-STREAM_ID_BYTES:] for key in _records(self._owned, ranks)]

    def _decoded(self, records: list[bytes]) -> list[PendingEntry]:
        rows = list(map(_PENDING.unpack, records))
        owners = _find(self._names, {group + consumer for group, _, consumer, _, _ in rows})
        names = {each[HANDLE_BYTES : 2 * HANDLE_BYTES]: each[_CONSUMER.size :] for each in owners}
        return [
            PendingEntry(entry_id, names[consumer], time, deliveries)
            for _, entry_id, consumer, time, deliveries in rows
        ]
