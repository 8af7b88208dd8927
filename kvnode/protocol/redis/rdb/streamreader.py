"""A stream of the RDB format, as `StreamPart`s.

Promises: the last part has the highest id and the counters. Never: holds more than a part, a listpack,
and the pending entries of one group at 32 bytes each: their consumers are named only behind them.

    listpacks   each under a base id: live and deleted entries, the base fields, 0, and then for each
                entry its flags, its id less the base, its fields unless the same, values, and a count
    length, highest id; from revision 2 also first id, highest deleted id, entries added
    groups      name, last id, entries read (2), pending entries, consumers, released entries (5)
    producers   from revision 4
"""

from __future__ import annotations

import struct
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from itertools import chain

from kvnode import config
from kvnode.protocol.redis.rdb.containers import following, listpack, number_in
from kvnode.protocol.redis.rdb.reader import RdbReader, require
from kvnode.protocol.redis.streams import (
    STREAM_ID_BYTES,
    UNKNOWN,
    Consumer,
    ConsumerGroup,
    PendingEntry,
    StreamPart,
)

STREAM_REVISIONS = {15: 1, 19: 2, 21: 3, 26: 4, 27: 5}
"""Type -> the revision of its layout."""
DELETED, SAME_FIELDS = 1, 2
ID_HALVES = struct.Struct(">QQ")
PRODUCERS = "the ids of its idempotent producers"
_PENDING = struct.Struct(">16sqq")
_ELEMENT_BYTES = 32
"""What an element is taken to need in a part, beside its strings."""


def in_chunks[Element](
    elements: Iterable[Element], size_of: Callable[[Element], int]
) -> Iterator[list[Element]]:
    """The elements of each part."""
    chunk: list[Element] = []
    size = 0
    for element in elements:
        chunk.append(element)
        size += _ELEMENT_BYTES + size_of(element)
        if size >= config.RDB_PART_BYTES:
            yield chunk
            chunk = []
            size = 0
    if chunk:
        yield chunk


def _entries_in(base_id: bytes, data: bytes) -> Iterator[tuple[bytes, list[bytes]]]:
    require(len(base_id) == STREAM_ID_BYTES, "a stream has a malformed id")
    base_ms, base_sequence = ID_HALVES.unpack(base_id)
    elements = listpack(data)
    _, _, field_count = map(number_in, following(elements, 3))
    base_fields = following(elements, field_count)
    following(elements, 1)
    for flags in map(number_in, elements):
        ms, sequence = map(number_in, following(elements, 2))
        if flags & SAME_FIELDS:
            pairs = zip(base_fields, following(elements, field_count), strict=True)
            fields = list(chain.from_iterable(pairs))
        else:
            fields = following(elements, 2 * number_in(*following(elements, 1)))
        following(elements, 1)
        require(fields, "an entry of a stream has no field")
        if not flags & DELETED:
            yield ID_HALVES.pack((base_ms + ms) % 2**64, (base_sequence + sequence) % 2**64), fields


class PendingTable:
    """The pending entries of a group, until each has found its consumer."""

    def __init__(self, reader: RdbReader) -> None:
        self._rows = bytearray()
        self.unowned = reader.length()
        for _ in range(self.unowned):
            entry_id = reader.take(STREAM_ID_BYTES)
            delivered_at = max(reader.integer(), 0)
            self._rows += _PENDING.pack(entry_id, delivered_at, min(reader.length(), 2**63 - 1))

    def claim(self, entry_id: bytes, consumer: bytes) -> PendingEntry:
        """An entry that has no consumer yet."""
        rows = self._rows
        starts = range(0, len(rows), _PENDING.size)
        rank = bisect_left(starts, entry_id, key=lambda at: _PENDING.unpack_from(rows, at)[0])
        problem = "a consumer has an entry that is not pending"
        require(rank < len(starts), problem)
        found, delivered_at, deliveries = _PENDING.unpack_from(rows, starts[rank])
        require(found == entry_id and deliveries != UNKNOWN, problem)
        _PENDING.pack_into(rows, starts[rank], found, 0, UNKNOWN)
        self.unowned -= 1
        return PendingEntry(entry_id, consumer, delivered_at, deliveries)


class RdbStream:
    """One stream, from behind its key on."""

    def __init__(self, reader: RdbReader, revision: int) -> None:
        self._reader = reader
        self._revision = revision
        self._length = 0
        self._top_id = b""
        self.has_producers = False

    def parts(self) -> Iterator[StreamPart]:
        """All its parts. Raises `RdbError`."""
        reader = self._reader
        entries: dict[bytes, list[bytes]] = {}
        for chunk in in_chunks(self._entries(), lambda entry: sum(len(f) + 1 for f in entry[1])):
            if entries:
                yield StreamPart(max(entries), entries)
            entries = dict(chunk)
        require(reader.length() == self._length or reader.oversized, "a stream has a wrong length")
        state = self._state()
        yield state._replace(entries=entries)
        for _ in range(reader.length()):
            for group in self._group():
                yield state._replace(groups=(group,))
        if self._revision >= 4:
            self._skip_producers()

    def _entries(self) -> Iterator[tuple[bytes, list[bytes]]]:
        reader = self._reader
        for _ in range(reader.length()):
            base_id = reader.string()
            data = reader.string()
            if reader.oversized:
                continue
            for entry_id, fields in _entries_in(base_id, data):
                require(entry_id > self._top_id, "the ids of a stream do not rise")
                self._top_id = entry_id
                self._length += 1
                yield entry_id, fields

    def _id(self) -> bytes:
        return ID_HALVES.pack(self._reader.length(), self._reader.length())

    def _counter(self) -> int:
        number = self._reader.length()
        return number if number < 2**63 else UNKNOWN

    def _state(self) -> StreamPart:
        last_id = self._id()
        require(last_id >= self._top_id, "a stream has an entry above its highest id")
        if self._revision == 1:
            return StreamPart(last_id, {})
        self._id()  # of the first entry
        max_deleted_id = self._id()
        added = self._counter()
        return StreamPart(last_id, {}, added if added > self._length else 0, max_deleted_id)

    def _group(self) -> Iterator[ConsumerGroup]:
        group = ConsumerGroup(self._reader.string(), self._id())
        if self._revision >= 2:
            group = group._replace(entries_read=self._counter())
        chunks = in_chunks(self._members(), _name_bytes)
        for chunk in chain([next(chunks, [])], chunks):
            yield group._replace(
                consumers=tuple(each for each in chunk if isinstance(each, Consumer)),
                pending=tuple(each for each in chunk if isinstance(each, PendingEntry)),
            )

    def _members(self) -> Iterator[Consumer | PendingEntry]:
        reader = self._reader
        pending = PendingTable(reader)
        for _ in range(reader.length()):
            name = reader.string()
            seen_at = max(reader.integer(), 0)
            active_at = max(reader.integer(), UNKNOWN) if self._revision >= 3 else seen_at
            yield Consumer(name, seen_at, active_at)
            for _ in range(reader.length()):
                yield pending.claim(reader.take(STREAM_ID_BYTES), name)
        if self._revision >= 5:  # released by XNACK, for which XPENDING shows an empty name
            for _ in range(reader.length()):
                yield pending.claim(reader.take(STREAM_ID_BYTES), b"")
        require(not pending.unowned, "a pending entry has no consumer")

    def _skip_producers(self) -> None:
        reader = self._reader
        reader.skip_lengths(2)  # settings
        for _ in range(reader.length()):
            reader.string()
            for _ in range(reader.length()):
                reader.string()
                self._id()
                self.has_producers = True
        reader.skip_lengths(2)  # statistics


def _name_bytes(member: Consumer | PendingEntry) -> int:
    return len(member.name if isinstance(member, Consumer) else member.consumer)
