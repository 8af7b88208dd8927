"""DUMP and RESTORE.

Promises: RESTORE writes all that its payload holds, or nothing. Never: keeps an idle time or a
frequency, which only Redis' eviction needs.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from kvnode import config
from kvnode.core.functions.content import (
    GONE,
    OK,
    STRING,
    SYNTAX,
    Content,
    Outcome,
    Problem,
    Refused,
    refused_read,
)
from kvnode.core.functions.integers import integer
from kvnode.core.functions.paged.entries import Paged, paged_in
from kvnode.core.functions.paged.reader import DAMAGED
from kvnode.core.functions.paged.streamparts import read_stream_part, with_part
from kvnode.core.functions.paged.views import empty, plain_value
from kvnode.core.functions.unpacked import as_stored
from kvnode.protocol.redis.kinds import (
    HEAD_KINDS,
    STREAM,
    joined,
    pack_collection,
    unpack_collection,
)
from kvnode.protocol.redis.pages import FIRST_PART
from kvnode.protocol.redis.rdb.payload import dump_stream, dump_value, has_checksum, payload_parts
from kvnode.protocol.redis.rdb.reader import RdbError, RdbRefusal, require
from kvnode.protocol.redis.streams import StreamPart

BUSY = Problem("BUSYKEY Target key name already exists.")
BAD_CHECKSUM = Problem("ERR DUMP payload version or checksum are wrong")
BAD_FORMAT = Problem("ERR Bad data format")
_EVICTION_HINTS = {
    b"IDLETIME": (range(2**63), Problem("ERR Invalid IDLETIME value, must be >= 0")),
    b"FREQ": (range(256), Problem("ERR Invalid FREQ value, must be >= 0 and <= 255")),
}


def _check_size(elements: int, size: int) -> None:
    if elements > config.PAYLOAD_ELEMENTS_MAX or size > config.PAYLOAD_BYTES_MAX:
        most = f"{config.PAYLOAD_ELEMENTS_MAX} elements and {config.PAYLOAD_BYTES_MAX} bytes"
        text = f"ERR DUMP and RESTORE take at most {most}: use kvctl import or export"
        raise Refused(refused_read(text))


def dump(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """DUMP."""
    if content.value is None:
        return Outcome(None)
    if content.kind in HEAD_KINDS:
        raise Refused(DAMAGED)
    paged = paged_in(content)
    if paged is None:
        return Outcome(dump_value(content.kind, as_stored(content).value or b""))
    if paged.kind == STREAM:
        _check_size(sum(map(len, paged.trees[:3])), paged.trees[0].size)
        payload = dump_stream(_stream_parts(paged))
    else:
        _check_size(len(paged.trees[0]), 0)
        payload = dump_value(paged.kind, plain_value(paged))
    _check_size(0, len(payload))
    return Outcome(payload)


def _stream_parts(stream: Paged) -> Iterator[StreamPart]:
    cursor = FIRST_PART
    while cursor:
        cursor, part = read_stream_part(stream, cursor, config.PAYLOAD_ELEMENTS_MAX)
        yield part


def restore(content: Content, args: Sequence[bytes], now: int) -> Outcome:
    """RESTORE."""
    options = _options(args[2:])
    if content.value is not None and b"REPLACE" not in options:
        raise Refused(BUSY)
    expires_at = integer(args[0])
    if expires_at < 0:
        raise Refused(Problem("ERR Invalid TTL value, must be >= 0"))
    if expires_at and b"ABSTTL" not in options:
        expires_at += now
    if expires_at >= 2**63:
        raise Refused(Problem("ERR invalid expire time in 'restore' command"))
    _check_size(0, len(args[1]))
    if not has_checksum(args[1]):
        raise Refused(BAD_CHECKSUM)
    try:
        restored = _content_in(args[1], now)
    except RdbRefusal as error:
        raise Refused(Problem(f"ERR the value cannot be restored: {error}", aborts=True)) from None
    except RdbError:
        raise Refused(BAD_FORMAT) from None
    return Outcome(OK, restored._replace(expires_at=expires_at))


def _options(args: Sequence[bytes]) -> set[bytes]:
    options: set[bytes] = set()
    words = map(bytes.upper, args)
    for word in words:
        options.add(word)
        if word in (b"REPLACE", b"ABSTTL"):
            continue
        number = next(words, None)
        if word not in _EVICTION_HINTS or number is None or options.issuperset(_EVICTION_HINTS):
            raise Refused(SYNTAX)
        allowed, problem = _EVICTION_HINTS[word]
        if integer(number) not in allowed:
            raise Refused(problem)
    return options


def _content_in(payload: bytes, now: int) -> Content:
    parts: list[Any] = []
    elements = size = 0
    for kind, packed in payload_parts(payload, now):
        parts.append(packed if kind == STRING else unpack_collection(kind, packed))
        elements += _element_count(parts[-1])
        size += len(packed)
        _check_size(elements, size)
    if not parts:
        return GONE
    if kind == STRING:
        return Content(parts[0])
    if kind != STREAM:
        members = joined(kind, parts)
        require(len(members) == elements, "a collection has a member twice")
        return Content(pack_collection(members), kind=kind)
    stream = empty(STREAM)
    for part in parts:
        stream = with_part(stream, part)
    return stream.within(GONE)


def _element_count(part: Any) -> int:
    if isinstance(part, StreamPart):
        return len(part.entries) + sum(1 + len(g.consumers) + len(g.pending) for g in part.groups)
    return 1 if isinstance(part, bytes) else len(part)
