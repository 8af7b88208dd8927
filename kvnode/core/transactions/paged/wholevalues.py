"""What native clients get in place of a head: the plain value of its collection, with the same version.

Promises: no head leaves the node in a `Got` or a `Scanned`, whichever mechanism has made that: each
turn is checked as it ends. Never: touches a reply to a member or a protocol port. Those know heads.

A stream, and a collection that is larger than any value may be, are described if the client has asked
for that. Otherwise its get or scan fails: it would take the text for the value.
"""

from __future__ import annotations

from collections import deque
from functools import partial
from typing import Any

from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Problem
from kvnode.core.functions.packing import unpack_reply
from kvnode.core.functions.paged.reader import DAMAGED
from kvnode.core.functions.paged.whole import fits_one_value
from kvnode.core.functions.stored import content_of
from kvnode.core.metering.counts import DOOR_PREFIX
from kvnode.core.state.local import Local
from kvnode.core.state.outbox import Sends
from kvnode.core.tasks.scheduler import NOBODY, Coroutine, Tasks
from kvnode.core.transactions.copies import STALE_HEAD
from kvnode.core.transactions.evaluator import Batch, Evaluator, MoreKeys, failure_of
from kvnode.protocol import causes
from kvnode.protocol.messages import Failed, Get, Got, Row, Scanned
from kvnode.protocol.redis.databases import client_key
from kvnode.protocol.redis.kinds import HEAD
from kvnode.protocol.redis.pages import (
    Head,
    describe,
    described,
    has_head,
    head_of,
    kind_of,
    without_heads,
    without_values,
)
from kvnode.protocol.requests import NO_VALUES, WHOLE, WHOLE_OR_DESCRIBED
from kvnode.protocol.transactions import KeyStep, Transact
from kvnode.protocol.types import (
    DEFAULT,
    STRONG,
    Address,
    Millis,
    Version,
    decode_record,
    encode_record,
)

BUSY = Failed.of(causes.COLLECTION_READS_FULL())


class WholeValues:
    """The replies of one node that wait for pages. It makes one value in a turn."""

    def __init__(self, local: Local, tasks: Tasks, evaluator: Evaluator) -> None:
        self._local = local
        self._tasks = tasks
        self._evaluator = evaluator
        self.waiting: deque[tuple[Address, Got | Scanned, Millis, int]] = deque()
        """Each with its deadline and `Get.detail`. The first one is being worked on."""
        self._details: dict[tuple[Address, int], int] = {}
        """Client and request -> the `detail` of a get under way, unless that is `WHOLE`."""

    def note_detail(self, client: Address, get: Get) -> None:
        """A client's get does not insist on the whole value."""
        if len(self._details) >= 2 * config.PENDING_MAX:
            del self._details[next(iter(self._details))]
        self._details[client, get.rid] = get.detail

    def _shorten(self, client: Address, messages: list[Any]) -> None:
        """Leave out of replies what their gets have not asked for."""
        for index, reply in enumerate(messages):
            if type(reply) not in (Got, Failed) or (client, reply.rid) not in self._details:
                continue
            detail = self._details[client, reply.rid]
            if type(reply) is Got and reply.record:
                if detail != WHOLE_OR_DESCRIBED:
                    shortened = without_values if detail == NO_VALUES else without_heads
                    messages[index] = replace(reply, record=shortened(reply.record))
                elif has_head(reply.record):
                    continue  # it is held back
            del self._details[client, reply.rid]

    def hold_back(self, sends: Sends) -> None:
        """Take the replies with heads out of what a turn sends."""
        held: list[tuple[Address, Got | Scanned]] = []
        for to, messages in sends.items():
            if type(to) is not bytes or to.startswith(DOOR_PREFIX):
                continue
            if self._details:
                self._shorten(to, messages)
            for message in messages:
                if type(message) is Got:
                    if message.register and has_head(message.record):
                        held.append((to, message))
                elif type(message) is Scanned and _scan_has_head(message):
                    held.append((to, message))
        for to, reply in held:
            sends[to].remove(reply)
            if not sends[to]:
                del sends[to]
            if not self.waiting:
                self._local.outbox.soon(partial(self._tasks.start, serves=NOBODY), self._work())
            detail = self._details.pop((to, reply.rid), WHOLE)
            self.waiting.append((to, reply, self._local.now + config.BALLOT_LIFE_MS, detail))

    def _work(self) -> Coroutine[None]:
        local = self._local
        while self.waiting:
            client, reply, deadline, detail = self.waiting[0]
            result: Got | Scanned | Failed
            if local.now >= deadline or len(self.waiting) > config.TRANSACTIONS_MAX:
                result = BUSY
            elif isinstance(reply, Got):
                record = yield from self._record(reply.record, describes=detail != WHOLE)
                result = record if isinstance(record, Failed) else replace(reply, record=record)
            else:
                result = yield from self._scanned(reply)
            if isinstance(result, Failed):
                result = replace(result, rid=reply.rid, epoch=local.routes.epoch)
            local.outbox.ack(client, result)
            self.waiting.popleft()

    def _scanned(self, page: Scanned) -> Coroutine[Scanned | Failed]:
        rows: list[Row] = []
        room = config.PAIR_BYTES_CEILING
        for row in page.rows:
            if room <= 0:
                last = rows[-1].key
                registers = tuple(key for key in page.registers if key <= last)
                return replace(page, rows=tuple(rows), registers=registers, after=last, more=True)
            if not has_head(row.record):
                rows.append(row)
                continue
            record = yield from self._record(row.record, describes=page.describes)
            if isinstance(record, Failed):
                return record
            rows.append(Row(row.key, record))
            room -= len(record)
        return replace(page, rows=tuple(rows))

    def _record(self, record: bytes, *, describes: bool) -> Coroutine[bytes | Failed]:
        yield self._tasks.sleep(0)
        versions = []
        for version in decode_record(record):
            plain = yield from self._version(version)
            if not isinstance(plain, Failed):
                versions.append(plain)
            elif describes:
                versions.append(described(version))
            else:
                return plain
        return encode_record(versions)

    def _version(self, version: Version) -> Coroutine[Version | Failed]:
        """A version with its plain value; or a later one, if its pages have changed."""
        pages: dict[bytes, bytes] = {}
        for _ in range(config.TRANSACTION_TRIES):
            head = head_of(version)
            if head is None:
                return version
            value = yield from self._value(version, head, pages)
            if isinstance(value, bytes):
                return replace(version, value=value, meta=version.meta ^ HEAD, intent=None)
            if value is not STALE_HEAD:
                return value
            (got,) = yield [Get(self._tasks.rids.next(), head.key, DEFAULT, STRONG, 0)]
            if isinstance(got, Failed):
                return replace(got, maybe_applied=False)
            later = decode_record(got.record)[0] if got.record else Version(0, 0, {}, None)
            if (later.actor, later.time) == (version.actor, version.time):
                return failure_of(DAMAGED)
            version = later
        return STALE_HEAD

    def _value(
        self, version: Version, head: Head, pages: dict[bytes, bytes]
    ) -> Coroutine[bytes | Failed]:
        kind = kind_of(version.meta)
        name = client_key(head.key)[:128].decode("utf-8", "replace")
        too_large = Failed.of(causes.NO_SINGLE_VALUE(key=name, description=describe(kind, head)))
        if not fits_one_value(version, config.PAIR_BYTES_CEILING):
            return too_large
        request = Transact(0, (KeyStep(head.key, b"kv:read"),), 0)
        batch = Batch([(self._local.me, request)], has_scripts=False, pages=pages)
        evaluated = yield from self._evaluator.evaluate(batch, {head.key: content_of(version)})
        assert not isinstance(evaluated, MoreKeys)
        if isinstance(evaluated, Failed):
            return evaluated
        match unpack_reply(evaluated[0][0]):
            case ((bytes(value), _, _, _),) if len(value) <= config.PAIR_BYTES_CEILING:
                return value
            case (Problem() as problem) | (Problem() as problem,):
                return failure_of(problem)
            case _:
                return too_large


def _scan_has_head(page: Scanned) -> bool:
    return bool(page.registers) and any(map(has_head, [row.record for row in page.rows]))
