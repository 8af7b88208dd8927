"""A key on its way between two servers, and what a migration needs of each of them."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator, Sequence
from hashlib import blake2b
from typing import Any, NamedTuple, Protocol, cast

from kvctl.client.items import Sibling
from kvctl.operate.parts import PartSpool
from kvnode.protocol.redis.kinds import pack_collection
from kvnode.protocol.redis.streams import StreamPart

DRAFT_KEY = re.compile(rb"kvctl-(import:[0-9a-f]{16}:\d+|export:[0-9a-f]{16}(\{\d+\})?)")
"""The temporary key of a copy that is running or was interrupted. It expires, and is no data."""


class Fingerprint(NamedTuple):
    """What is compared of a key."""

    kind: str
    digest: int
    expires_at: int
    groups: int = 0
    """The digest of a stream's groups, the names of their consumers, and their pending entries."""
    counters: int = 0
    """That of the counters from which their lag follows."""

    @property
    def expired(self) -> bool:
        """Whether the key may rightly be gone by now."""
        return 0 < self.expires_at <= time.time_ns() // 1_000_000

    def difference(self, other: Fingerprint, tolerance_ms: int) -> str:
        """What differs; empty if nothing does. A tolerance means Redis 6, which has no counters."""
        if self.kind != other.kind:
            return "another type"
        if self.digest != other.digest:
            return "another value"
        if abs(self.expires_at - other.expires_at) > tolerance_ms:
            return "another expiry time"
        if self.groups != other.groups:
            return "other consumer groups or pending entries"
        if self.counters != other.counters and not tolerance_ms:
            return "other counters of added, deleted or read entries"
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
        if part.kind != "stream":
            return Fingerprint(part.kind, digest, part.expires_at)
        state = stream_part(part)
        digest += _hashed(state.last_id)
        groups, counters = self._group_digests()
        counters += _hashed((max(state.entries_added, position), state.max_deleted_id))
        return Fingerprint(part.kind, digest, part.expires_at, groups=groups, counters=counters)

    def _group_digests(self) -> tuple[int, int]:
        groups = counters = 0
        names = set()
        for group in (group for part in self.parts() for group in stream_part(part).groups):
            if group.name not in names:
                names.add(group.name)
                groups += _hashed((group.name, group.last_id))
                counters += _hashed((group.name, group.entries_read))
            # The consumer without a name holds the entries that XNACK has released in Redis.
            consumers = [(consumer.name,) for consumer in group.consumers if consumer.name]
            groups += sum(_hashed((group.name, each)) for each in (*consumers, *group.pending))
        return groups, counters


def _hashed(element: object) -> int:
    return int.from_bytes(blake2b(pack_collection(element), digest_size=16).digest())


def id_text(entry_id: bytes) -> bytes:
    """The id of a stream's entry as Redis writes it."""
    return b"%d-%d" % divmod(int.from_bytes(entry_id), 1 << 64)


def stream_part(part: Sibling) -> StreamPart:
    """The part of a stream, unpacked."""
    return cast(StreamPart, part.members)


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


class MigrationSource(Protocol):
    """One database. Each method raises `KvError` for a failure that is not that of a single key."""

    db: int

    def batches(self) -> Iterator[list[bytes]]:
        """The names of all keys. Some may have no value."""

    def existing(self, keys: Sequence[bytes]) -> set[bytes]:
        """Those of the keys that have a value."""

    def read(self, keys: Sequence[bytes]) -> Iterator[KeyValue | Unreadable]:
        """The keys that have a value, in any order. Nothing else may use this side meanwhile."""


class MigrationSide(MigrationSource, Protocol):
    """A live database, which can be the target too."""

    def write(self, values: Sequence[KeyValue]) -> dict[bytes, str]:
        """Write each key whole or not at all. Returns the reasons of refusals."""

    def denied(self, keys: Sequence[bytes]) -> set[bytes]:
        """Those of the keys of which it answers that they have no value. An error is no such answer."""

    def storage_problem(self, value: KeyValue) -> str:
        """Why this key of the other side cannot be held here; empty if it can."""

    def never_copied(self, keys: Sequence[bytes]) -> dict[bytes, str]:
        """Those of its keys that no move can have written, each with the reason."""

    def delete(self, keys: Sequence[bytes]) -> dict[bytes, str]:
        """Delete keys. Returns the reasons of failures."""
