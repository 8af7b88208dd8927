"""Writes keys to Redis.

Promises: a collection is built under a temporary key, and renamed only if it has all its elements.
Never: leaves a temporary key without an expiry time.
"""

from __future__ import annotations

import secrets
from collections import Counter
from collections.abc import Sequence
from functools import cache
from itertools import chain, count
from typing import Any

from redis import ResponseError

from kvctl.client.items import Sibling
from kvctl.migrate.primary import RedisCommand, RedisPrimary
from kvctl.migrate.redisreads import LENGTH
from kvctl.migrate.server import RedisServer
from kvctl.migrate.values import KeyValue, elements, id_text, stream_part
from kvctl.operate.parts import DRAFT_MS, PART_BYTES
from kvnode.protocol.redis.rdb.payload import REDIS_6, REDIS_7_0, REDIS_7_2, dump_stream
from kvnode.protocol.redis.streams import NO_ID, StreamPart
from kvnode.protocol.ring import SLOTS, hash_slot

_ADD = {"hash": "HSET", "list": "RPUSH", "set": "SADD", "zset": "ZADD"}
_RDB_VERSIONS = {(6, 0): REDIS_6, (7, 0): REDIS_7_0, (7, 2): REDIS_7_2}
_ABOVE_ANY_COUNT = 1 << 62
"""Until XSETID: no group may have read more entries than were added."""


@cache
def _hash_tags() -> dict[int, int]:
    """For each slot, a number that hashes to it."""
    tags: dict[int, int] = {}
    for number in count():
        tags.setdefault(hash_slot(b"%d" % number), number)
        if len(tags) == SLOTS:
            break
    return tags


def _adding(draft: bytes, part: Sibling, added: list[tuple[bytes, ...]]) -> list[RedisCommand]:
    if part.kind != "stream":
        return [(_ADD[part.kind], draft, *chain.from_iterable(added))]
    return [("XADD", draft, *entry) for entry in added]


class RedisWrite:
    """One batch of keys for one primary."""

    def __init__(self, server: RedisServer, primary: RedisPrimary, *, overwrite: bool) -> None:
        self._primary = primary
        self._overwrite = overwrite
        self._server = server
        self._queued: list[tuple[bytes, RedisCommand]] = []
        self._lengths: Counter[bytes] = Counter()
        self._last_replies: dict[bytes, Any] = {}
        self._refusals: dict[bytes, str] = {}
        self._drafts: list[bytes] = []

    def run(self, values: Sequence[KeyValue]) -> dict[bytes, str]:
        """Write the keys. Returns the reasons of refusals."""
        drafts = []
        for value in values:
            first = next(value.parts())
            if first.kind == "string":
                expiry = ("PXAT", first.expires_at) if first.expires_at else ()
                condition = () if self._overwrite else ("NX",)
                self._queue(value.key, ("SET", value.key, first.value, *expiry, *condition))
            else:
                drafts.append((value.key, self._build(value), first.expires_at))
        self._send()
        for key, draft, expires_at in drafts:
            self._publish(key, draft, expires_at)
        self._send()
        return self._refusals

    def discard(self) -> None:
        """Delete the temporary keys of a run whose connection has broken."""
        list(self._primary.pipeline([("DEL", draft) for draft in self._drafts]))

    def _build(self, value: KeyValue) -> bytes:
        """Fill a temporary key, ask for its length, and return its name."""
        key = value.key
        draft = b"kvctl-export:" + secrets.token_hex(8).encode()
        if self._server.is_cluster:
            draft += b"{%d}" % _hash_tags()[hash_slot(key)]
        self._drafts.append(draft)
        expire = ("PEXPIRE", draft, DRAFT_MS)
        if groups := self._groups_payload(value):
            self._queue(key, ("RESTORE", draft, DRAFT_MS, groups))
        size = 0
        for part in value.parts():
            added = elements(part)
            self._lengths[key] += len(added)
            self._queue_atomic(key, *_adding(draft, part, added), expire)
            size += part.size
            if size >= PART_BYTES:
                self._send()
                size = 0
        if part.kind == "stream":
            if not self._lengths[key]:
                self._queue_atomic(key, ("XADD", draft, "MAXLEN", 0, "0-1", "", ""), expire)
            self._queue(key, ("XSETID", draft, *self._stream_state(part, self._lengths[key])))
        self._queue(key, (LENGTH[part.kind], draft))
        return draft

    def _groups_payload(self, value: KeyValue) -> bytes:
        """A stream that has only the groups of this value; empty if it has none.

        No command but RESTORE makes a deleted entry pending, or sets when a consumer was seen.
        """
        if next(value.parts()).kind != "stream":
            return b""
        parts = (
            StreamPart(NO_ID, {}, entries_added=_ABOVE_ANY_COUNT, groups=part.groups)
            for part in map(stream_part, value.parts())
            if part.groups
        )
        first = next(parts, None)
        if first is None:
            return b""
        version = max(rdb for least, rdb in _RDB_VERSIONS.items() if self._server.version >= least)
        return dump_stream(chain([first], parts), version)

    def _stream_state(self, last: Sibling, length: int) -> RedisCommand:
        """The arguments of XSETID."""
        part = stream_part(last)
        state: RedisCommand = (id_text(part.last_id),)
        if self._server.version >= (7,):
            state += "ENTRIESADDED", max(part.entries_added, length)
            state += "MAXDELETEDID", id_text(part.max_deleted_id)
        return state

    def _publish(self, key: bytes, draft: bytes, expires_at: int) -> None:
        if self._last_replies[key] != self._lengths[key]:
            self._refusals.setdefault(key, "Redis has not kept all its parts")
        if key not in self._refusals:
            expiry = ("PEXPIREAT", draft, expires_at) if expires_at else ("PERSIST", draft)
            rename = "RENAME" if self._overwrite else "RENAMENX"
            self._queue_atomic(key, expiry, (rename, draft, key), ("DEL", draft))
        else:
            self._queue(key, ("DEL", draft))

    def _queue(self, key: bytes, *commands: RedisCommand) -> None:
        self._queued += [(key, command) for command in commands]

    def _queue_atomic(self, key: bytes, *commands: RedisCommand) -> None:
        self._queue(key, ("MULTI",), *commands, ("EXEC",))

    def _send(self) -> None:
        queued, self._queued = self._queued, []
        replies = self._primary.send_once([command for _, command in queued])
        for (key, _), reply in zip(queued, replies, strict=True):
            self._last_replies[key] = reply
            for each in reply if isinstance(reply, list) else [reply]:
                if isinstance(each, ResponseError):
                    self._refusals.setdefault(key, f"Redis refuses it: {each}")
