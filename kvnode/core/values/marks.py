"""Marks: what names a register in the hash tree, and what it weighs in the counters.

Promises: two stores that accepted the same value of a key under the same ballot have the same mark;
a promise changes no mark. A register of no bytes does not exist: it was reaped.
Never: gives a register the mark that a record of versions could have.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterator, Sequence
from functools import lru_cache
from hashlib import blake2b
from operator import itemgetter

from msgspec import Struct

from kvnode.core.values.consensus import ACCEPTED, VALUED, PackedBallot, decode_register, expiry_of
from kvnode.core.values.hashtree import contribution
from kvnode.core.values.store import HOLE as HOLE_BYTE
from kvnode.core.values.store import is_hole
from kvnode.core.values.versions import ABSENT, Held
from kvnode.protocol.types import NO_BALLOT, Ballot, WallMillis

MARK_BYTES = 16
MARKS_KEPT = 256
"""The keys of a batch share a ballot, and so a mark."""
NOT_LIVE = bytes(4)
Terms = tuple[int, int, bytes]
"""The two words of a register's entry in the tree, and the size of its value, big-endian."""
_terms: Callable[[bytes], Terms] = struct.Struct("=33xQQ4s").unpack_from
_live_bytes: Callable[[bytes], tuple[int]] = struct.Struct(">49xI").unpack_from
_mark_hash = blake2b(digest_size=MARK_BYTES, person=b"kvctl-register")
"""Copied for each mark, because making a new hash object takes as long as hashing."""


class Weight(Struct, frozen=True, gc=False):
    """What the tree and the counters need to know of a register."""

    mark: bytes
    """Stands where a record's digest would; `ABSENT` if nothing was accepted."""
    live_bytes: int
    """The size of its value; 0 if it has none."""
    expires_at: WallMillis = 0
    """When its value expires; 0 for never."""


NONE = Weight(ABSENT, 0)
HOLE = Weight(blake2b(b"a hole", digest_size=MARK_BYTES, person=b"kvctl-register").digest(), 0)
"""A register that was lost here has a mark as well: who walks over the tree, to copy a partition or to
drop it, must not pass it over."""


def unknown_mark(register: bool) -> bytes:
    """Stands for a damaged row in a leaf that is computed anew. No copy then adds up to that leaf."""
    return b"an unknown register" if register else b"an unknown record"


class LeafRows(Struct, frozen=True):
    """The rows of one leaf in byte order; None for a damaged one."""

    records: list[tuple[bytes, Held | None]]
    registers: list[tuple[bytes, bytes | None]]

    def entries(self) -> list[tuple[bytes, bytes]]:
        """Key and digest of each row that can be read, as `leaf_hash` takes them."""
        entries = [(key, held.digest) for key, held in self.records if held is not None]
        return entries + [(key, weigh(row).mark) for key, row in self.registers if row is not None]

    @property
    def size(self) -> int:
        """The bytes of the rows that can be read."""
        records = sum(len(held.blob) for _, held in self.records if held is not None)
        return records + sum(len(row) for _, row in self.registers if row is not None)

    def accepted(self) -> Iterator[tuple[bytes, Ballot]]:
        """The registers that accepted a value: key and ballot. Damaged ones are left out."""
        for key, register in self.registers:
            if register is None or is_hole(register):
                continue
            if (accepted := decode_register(register).accepted) != NO_BALLOT:
                yield key, accepted

    def damaged(self) -> list[tuple[bytes, bool]]:
        """The key of each other row, and whether it is a register."""
        damaged = [(key, False) for key, held in self.records if held is None]
        return damaged + [(key, True) for key, row in self.registers if row is None]


def weigh(register: bytes) -> Weight:
    """The weight of an encoded register."""
    if not register:
        return NONE
    if register[:1] == HOLE_BYTE:
        return HOLE
    if register < VALUED:
        return NONE
    live = _live_bytes(register)[0]
    return Weight(mark_of(register[ACCEPTED]), live, expiry_of(register))


@lru_cache(MARKS_KEPT)
def mark_of(accepted: PackedBallot) -> bytes:
    """The mark of a register that accepted its value under this ballot."""
    hashed = _mark_hash.copy()
    hashed.update(accepted)
    return hashed.digest()


def terms_of(keys: Sequence[bytes], registers: Sequence[bytes]) -> list[Terms]:
    """What each register adds to the tree and to the counters. The proposer has hashed that once for
    all owners, and for the write that will replace it.
    """
    if all(registers) and max(registers) < HOLE_BYTE:
        terms = list(map(_terms, registers))
        if all(map(itemgetter(0), terms)):
            return terms
    return list(map(terms_of_one, keys, registers))


def terms_of_one(key: bytes, register: bytes) -> Terms:
    """`terms_of` for one register."""
    if register < VALUED:
        return 0, 0, NOT_LIVE
    if register < HOLE_BYTE and (terms := _terms(register))[0]:
        return terms
    weight = weigh(register)
    return *contribution(key, weight.mark), weight.live_bytes.to_bytes(4)


def counted_in(key: bytes, register: bytes) -> int:
    """`counted` for an encoded register."""
    live = _live_bytes(register)[0] if register and register < HOLE_BYTE else 0
    return live and len(key) + live


def counted(key: bytes, kept: Weight | Held) -> int:
    """What a record or register adds to the counters: the bytes of its key and values, or 0 when it
    has no value.
    """
    return len(key) + kept.live_bytes if kept.live_bytes else 0
