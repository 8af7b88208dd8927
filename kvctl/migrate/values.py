"""A key on its way between two servers, and what a migration needs of each of them."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence
from hashlib import blake2b
from typing import Any, NamedTuple, Protocol

from kvctl.client.items import Sibling
from kvctl.operate.parts import PartSpool
from kvnode.protocol.redis.kinds import pack_collection


class Fingerprint(NamedTuple):
    """What is compared of a key."""

    kind: str
    digest: int
    expires_at: int

    @property
    def expired(self) -> bool:
        """Whether the key may rightly be gone by now."""
        return 0 < self.expires_at <= time.time_ns() // 1_000_000

    def difference(self, other: Fingerprint, tolerance_ms: int) -> str:
        """What differs; empty if nothing does."""
        if self.kind != other.kind:
            return "another type"
        if self.digest != other.digest:
            return "another value"
        if abs(self.expires_at - other.expires_at) > tolerance_ms:
            return "another expiry time"
        return ""


class Unreadable(NamedTuple):
    """A key that exists, and cannot be copied."""

    key: bytes
    reason: str


class KeyValue(NamedTuple):
    """A key with its value. Parts in a spool last until the next key is read."""

    key: bytes
    content: tuple[Sibling] | PartSpool
    loss: str = ""
    """What the key has beside its value, and the other side cannot hold."""

    def parts(self) -> Iterator[Sibling]:
        """The value, or each of its parts."""
        return self.content.replay() if isinstance(self.content, PartSpool) else iter(self.content)

    def fingerprint(self) -> Fingerprint:
        """The same wherever the parts are cut. Only the order of a list counts."""
        digest = 0
        position = 0
        for part in self.parts():
            ordered = part.kind == "list"
            for element in elements(part):
                digest += _hashed((position, element) if ordered else element)
                position += 1
        if part.kind == "stream":
            digest += _hashed(last_id(part))
        return Fingerprint(part.kind, digest, part.expires_at)


def _hashed(element: object) -> int:
    return int.from_bytes(blake2b(pack_collection(element), digest_size=16).digest())


def id_text(entry_id: bytes) -> bytes:
    """The id of a stream's entry as Redis writes it."""
    return b"%d-%d" % divmod(int.from_bytes(entry_id), 1 << 64)


def last_id(part: Sibling) -> bytes:
    """The highest id that a stream has given out."""
    members: Any = part.members
    return id_text(members[0])


def elements(part: Sibling) -> list[tuple[bytes, ...]]:
    """Each element as the arguments with which Redis adds it. A string is one element."""
    members: Any = part.members
    match part.kind:
        case "string":
            return [(part.value,)]
        case "hash":
            return list(members.items())
        case "zset":  # adding 0.0 turns -0.0 into 0.0, as some encodings of Redis do
            return [(b"%r" % (score + 0.0), member) for member, score in members.items()]
        case "stream":
            return [(id_text(entry_id), *fields) for entry_id, fields in members[1].items()]
        case _:
            return [(member,) for member in members]


class MigrationSide(Protocol):
    """One database. Each method raises `KvError` for a failure that is not that of a single key."""

    db: int

    def batches(self) -> Iterator[list[bytes]]:
        """The names of all keys. Some may have no value."""

    def existing(self, keys: Sequence[bytes]) -> set[bytes]:
        """Those of the keys that have a value."""

    def read(self, keys: Sequence[bytes]) -> Iterator[KeyValue | Unreadable]:
        """The keys that have a value, in any order. Nothing else may use this side meanwhile."""

    def write(self, values: Sequence[KeyValue]) -> dict[bytes, str]:
        """Write each key whole or not at all. Returns the reasons of refusals."""
