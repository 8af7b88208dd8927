"""Reads keys of Redis by their types.

Promises: small values are read in one pipeline, and large ones step by step into a temporary file.
Never: sends a command that writes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import Any, NamedTuple

from redis import ResponseError

from kvctl.client.errors import Refused
from kvctl.client.items import Sibling
from kvctl.migrate.primary import RedisCommand, RedisPrimary
from kvctl.migrate.redisstreams import packed_id, pairs, read_groups, stream_state
from kvctl.migrate.values import KeyValue, Unreadable, id_text
from kvctl.operate.parts import PART_BYTES, PartSpool
from kvnode.config import PAIR_BYTES_CEILING
from kvnode.protocol.redis.kinds import COLLECTIONS, STREAM_ID_BYTES, by_score, pack_collection
from kvnode.protocol.redis.rdb.streamreader import PRODUCERS
from kvnode.protocol.redis.rdb.values import FIELD_EXPIRY
from kvnode.protocol.types import pack_meta

SMALL_ELEMENTS, STEP_ELEMENTS_MAX = 128, 4_096
"""A collection with more than the first is read in steps, which grow up to the second."""
LENGTH = {
    "string": "STRLEN",
    "hash": "HLEN",
    "list": "LLEN",
    "set": "SCARD",
    "zset": "ZCARD",
    "stream": "XLEN",
}
_WHOLE: dict[str, RedisCommand] = {
    "string": ("GET",),
    "hash": ("HGETALL",),
    "list": ("LRANGE", 0, -1),
    "set": ("SMEMBERS",),
    "zset": ("ZRANGE", 0, -1, "WITHSCORES"),
}
_METAS = {name: pack_meta(kind, 0, 0) for kind, name in COLLECTIONS.items()}


class KeyHeader(NamedTuple):
    """What is known of a key before its value is read."""

    key: bytes
    kind: str
    expires_at: int

    def packed(self, reply: Any) -> Sibling:
        """The value or the part in a reply."""
        if self.kind == "string":
            return Sibling(reply, 0, 0, self.expires_at)
        if self.kind == "hash":
            reply = pairs(reply)
        elif self.kind == "zset":
            reply = by_score({member: float(score) for member, score in pairs(reply).items()})
        elif self.kind == "set":
            reply = list(dict.fromkeys(reply))
        value = reply.packed() if self.kind == "stream" else pack_collection(reply)
        return Sibling(value, 0, 0, self.expires_at, _METAS[self.kind])


def read_keys(
    primary: RedisPrimary, keys: Sequence[bytes], *, exact_expiry: bool, field_ttls: bool
) -> Iterator[KeyValue | Unreadable]:
    """The values of these keys. `field_ttls`: whether some hash has a field that expires."""
    headers, unreadable = _headers(primary, keys, exact_expiry=exact_expiry)
    yield from unreadable
    small, large = [], []
    lengths = primary.pipeline([(LENGTH[header.kind], header.key) for header in headers])
    for header, length in zip(headers, lengths, strict=True):
        if isinstance(length, ResponseError):
            yield Unreadable(header.key, str(length))
        elif header.kind == "string" and length > PAIR_BYTES_CEILING:
            text = f"it has {length:,} bytes; the limit is {PAIR_BYTES_CEILING:,}"
            yield Unreadable(header.key, text)
        elif header.kind == "stream" or (header.kind == "hash" and field_ttls):
            large.append(header)
        elif header.kind == "string" or length <= SMALL_ELEMENTS:
            small.append(header)
        else:
            large.append(header)
    replies = primary.pipeline([(_WHOLE[h.kind][0], h.key, *_WHOLE[h.kind][1:]) for h in small])
    for header, reply in zip(small, replies, strict=True):
        if isinstance(reply, ResponseError):
            yield Unreadable(header.key, str(reply))
        elif reply not in (None, []):
            yield KeyValue(header.key, (header.packed(reply),))
    for header in large:
        try:
            yield from SteppedRead(primary, header, field_ttls=field_ttls).result()
        except Refused as error:
            (exists,) = primary.pipeline([("EXISTS", header.key)])
            if exists != 0:  # also an error, as for a key whose slot has moved
                yield Unreadable(header.key, error.message)


def _headers(
    primary: RedisPrimary, keys: Sequence[bytes], *, exact_expiry: bool
) -> tuple[list[KeyHeader], list[Unreadable]]:
    base_ms = 0 if exact_expiry else primary.wall_ms()
    expiry_command = "PEXPIRETIME" if exact_expiry else "PTTL"
    expiries = list(primary.pipeline([(expiry_command, key) for key in keys]))
    kinds = primary.pipeline([("TYPE", key) for key in keys])
    headers, unreadable = [], []
    for key, kind, expiry in zip(keys, kinds, expiries, strict=True):
        if isinstance(kind, ResponseError):
            unreadable.append(Unreadable(key, str(kind)))
        elif isinstance(expiry, ResponseError):
            unreadable.append(Unreadable(key, str(expiry)))
        elif kind == b"none" or expiry == -2:
            continue
        elif kind.decode() in LENGTH:
            headers.append(KeyHeader(key, kind.decode(), 0 if expiry < 0 else base_ms + expiry))
        else:
            unreadable.append(Unreadable(key, f"its type {kind.decode()} is not supported"))
    return headers, unreadable


class SteppedRead:
    """One collection that takes several commands."""

    def __init__(self, primary: RedisPrimary, header: KeyHeader, *, field_ttls: bool) -> None:
        self._primary = primary
        self._call = primary.call
        self._header = header
        self._key = header.key
        self._field_ttls = field_ttls and header.kind == "hash"
        self._step = SMALL_ELEMENTS
        self._count = 0
        self._loss = ""

    def result(self) -> Iterator[KeyValue | Unreadable]:
        """The key, unless it is gone. Raises `Refused`."""
        kind = self._header.kind
        steps = {"stream": self._by_id, "list": self._by_rank, "zset": self._by_rank}
        with closing(PartSpool()) as spool:
            for reply in steps.get(kind, self._by_cursor)():
                part = self._header.packed(reply)
                spool.add(part)
                self._step = min(max(self._step * PART_BYTES // part.size, 1), STEP_ELEMENTS_MAX)
            length = self._call(LENGTH[kind], self._key)
            if not length and kind != "stream":
                return
            # The length of a hash includes expired fields that are not removed yet.
            if length != self._count and not self._field_ttls:
                yield Unreadable(self._key, "it changed while it was read")
            elif len(spool):
                yield KeyValue(self._key, spool, self._loss)

    def _by_rank(self) -> Iterator[Any]:
        name, _, _, *scores = _WHOLE[self._header.kind]
        while reply := self._call(
            name, self._key, self._count, self._count + self._step - 1, *scores
        ):
            self._count += len(reply) // 2 if scores else len(reply)
            yield reply

    def _by_cursor(self) -> Iterator[Any]:
        is_hash = self._header.kind == "hash"
        name = "HSCAN" if is_hash else "SSCAN"
        cursor = None
        while cursor != b"0":
            cursor, reply = self._call(name, self._key, cursor or 0, "COUNT", self._step)
            names = reply[::2] if is_hash else reply
            self._count += len(set(names))
            if names and self._field_ttls:
                lifetimes = self._call("HPTTL", self._key, "FIELDS", len(names), *names)
                if set(lifetimes) != {-1}:
                    self._loss = FIELD_EXPIRY
            yield reply

    def _by_id(self) -> Iterator[Any]:
        about = pairs(self._call("XINFO", "STREAM", self._key))
        if about.get(b"iids-tracked"):
            self._loss = PRODUCERS
        state = stream_state(about)
        start, end = b"-", id_text(state.last_id)
        while True:
            reply = self._call("XRANGE", self._key, start, end, "COUNT", self._step)
            entries = {packed_id(entry_id): fields for entry_id, fields in reply}
            self._count += len(entries)
            yield state._replace(entries=entries)
            if not entries or state.last_id in entries:
                break
            start = id_text((int.from_bytes(max(entries)) + 1).to_bytes(STREAM_ID_BYTES))
        if about[b"groups"]:
            for group in read_groups(self._primary, self._key):
                yield state._replace(groups=(group,))
