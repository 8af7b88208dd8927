"""Write ids: the list by which a register tells whether a write was made.

Promises: a write that was made is in the list, or its number is at most the watermark. Never: needs
a clock for that. Time only decides how early an entry is dropped.

    watermark | id, number | id, number | ...       8 bytes each, the oldest entry first

    who attempts the write              id                      number
    a client, perhaps at several nodes  a mix of its name       the number of its name
    one node: doors and transactions    `by` of the ballot      the time of the ballot

A node has one write of a key under way, so its new entry replaces its old one. That entry also tells
which of several proposals was chosen, and thereby what the function answered.

A *fence* is an entry which says that a named write must not be made (docs/internals/conditions.md).
"""

from __future__ import annotations

from struct import Struct

from kvnode import config
from kvnode.protocol.context import join
from kvnode.protocol.types import AUTHOR_BIT, Actor, Ballot, Record, Time, WallMillis

WORD, ENTRY = 8, 16
_pack = Struct(">QQ").pack
_NONE = bytes(WORD)
_MIX = 0x9E3779B97F4A7C15
"""Odd, so that two numbers of one author never give the same id."""


def of_name(author: Actor, number: Time) -> bytes:
    """The entry of a write that its client has named."""
    return _pack((author + number * _MIX) % (1 << 64), number)


def fence_of(author: Actor, number: Time) -> bytes:
    """The entry that forbids this write. No client's name gives its id, for each has `AUTHOR_BIT`."""
    return of_name(author ^ AUTHOR_BIT, number)


def of_ballot(ballot: Ballot) -> bytes:
    """The entry of the write that was first proposed under this ballot."""
    return _pack(ballot.by, ballot.time)


def listed(current: Record) -> bytes:
    """The list of a register. The names of data directory format 2 count as dropped entries."""
    if not current:
        return _NONE
    if len(current[0].writes) % ENTRY == WORD:
        return current[0].writes
    numbers = [number for author, number in join(current).items() if author >= AUTHOR_BIT]
    return max(numbers, default=0).to_bytes(WORD)


def _place(writes: bytes, start: bytes) -> int:
    """Where the entry is that starts with these bytes; -1 if there is none."""
    place = writes.find(start, WORD) if len(writes) > WORD else -1
    while place > 0 and place % ENTRY != WORD:
        place = writes.find(start, place + 1)
    return place


def has(writes: bytes, entry: bytes) -> bool:
    """Whether the list has this entry."""
    return _place(writes, entry) > 0


def watermark(writes: bytes) -> Time:
    """The highest number of all entries that were dropped."""
    return int.from_bytes(writes[:WORD])


def with_entry(writes: bytes, entry: bytes, wall: WallMillis) -> bytes:
    """The list with one more entry, and without those that are too many or too old."""
    place = _place(writes, entry[:WORD])
    if place > 0:
        writes = writes[:place] + writes[place + ENTRY :]
    writes += entry
    count = len(writes) // ENTRY
    if count <= config.WRITE_IDS_MIN:
        return writes
    mark, start = writes[:WORD], WORD
    old = (max(0, wall - config.WRITE_IDS_MS) << 16).to_bytes(WORD)
    while count > config.WRITE_IDS_MIN:
        number = writes[start + WORD : start + ENTRY]  # big-endian: compares as the number does
        if count <= config.WRITE_IDS_MAX and number >= old:
            break
        mark, start, count = max(mark, number), start + ENTRY, count - 1
    return mark + writes[start:]


def with_fence(writes: bytes, fence: bytes, wall: WallMillis) -> bytes:
    """The list with a fence. Its last entry stays the last, because that one has made the value."""
    if len(writes) == WORD:
        return writes + fence
    return with_entry(writes[:-ENTRY] + fence, writes[-ENTRY:], wall)
