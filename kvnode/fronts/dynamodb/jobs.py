"""The background work of tables: backfill of indexes, deletion of dropped keys, and time to live.

Promises: what is to be done stands in the table's register, so any owner of that can take over. Every step
may be repeated, also by two nodes at once. Never: deletes an item whose time to live has changed meanwhile.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from decimal import Decimal
from functools import partial

import msgspec
from msgspec.structs import replace

from kvnode import config
from kvnode.core.ranges.majority import Ranges, ValuePage, own_page, span_under, value_in
from kvnode.core.tasks.api import CoreApi, gather, unless_failed
from kvnode.core.tasks.scheduler import NOBODY, Coroutine
from kvnode.core.values.store import HOLE, Unreadable
from kvnode.fronts.dynamodb.catalog import Catalog, Invocation, no_table
from kvnode.fronts.dynamodb.failures import error_of
from kvnode.fronts.dynamodb.items.change import BACKFILL, DELETE, ItemWrite, entry_of
from kvnode.fronts.dynamodb.items.expressions import PATH, VALUE, Term
from kvnode.fronts.dynamodb.writes import ItemWriter
from kvnode.protocol.dynamodb.errors import NOT_FOUND, ApiError
from kvnode.protocol.dynamodb.keys import NAMES, prefix_of
from kvnode.protocol.dynamodb.messages import EVERY_PARTITION, TableRequest
from kvnode.protocol.dynamodb.stored import StoredTable, encode_json, unpack_item, unpack_table
from kvnode.protocol.messages import Failed
from kvnode.protocol.types import STRONG, Millis

Job = Callable[[StoredTable], Coroutine[Millis]]
"""Does one kind of a table's work, and tells how long to rest before the next time."""
NO_REQUEST = TableRequest(0, "", b"")
STEP_TRIES = 5


class TableJobs:
    """The jobs of the tables whose first owner in reach is this node."""

    def __init__(
        self,
        core: CoreApi,
        catalog: Catalog,
        ranges: Ranges,
        writer: ItemWriter,
        writing: Callable[[], bool],
    ) -> None:
        self._core, self._local, self._catalog = core, core.local, catalog
        self._ranges, self._writer = ranges, writer
        self._writing = writing
        """Whether a write of a client is under way at this node."""
        self._running: set[tuple[str, Job]] = set()
        self._resting: dict[tuple[str, Job], Millis] = {}
        self._working = 0
        """The jobs that are at a page now."""
        self._unseen = span_under(NAMES)
        self.survey_at: Millis = 0

    def survey(self) -> None:
        """Look at the next tables that this node holds, and begin what they need."""
        local, rows, end = self._local, dict[bytes, bytes](), b""
        if local.outbox.any_registers and not local.standing.refusal:
            with suppress(Unreadable):
                page = own_page(local, self._unseen, config.SURVEY_TABLES, live=False)
                rows, end = page.registers, page.end
        idle = not rows and self._unseen.low == NAMES
        self.survey_at = local.now + (config.SURVEY_IDLE_MS if idle else config.SURVEY_MS)
        self._unseen = self._unseen.beyond(end) if end else span_under(NAMES)
        self._resting = {job: until for job, until in self._resting.items() if until > local.now}
        for key, register in rows.items():
            if register != HOLE and (value := value_in(register)):
                with suppress(msgspec.MsgspecError):
                    self._look_at(unpack_table(value), local.routes.partition(key))

    def _look_at(self, table: StoredTable, partition: int) -> None:
        local, lease = self._local, self._catalog.leases.get(table.name)
        room = len(self._catalog.leases) < config.TABLES_KEPT
        if (lease.read.done and lease.known != table) if lease else room:
            self._catalog.renew(table.name)  # for reads of one copy, should this node be cut off
        out = local.peers.out(STRONG)
        owners = [owner for owner in local.routes.owners[partition] if owner not in out]
        for job, needed in (
            (self._sweep, table.garbage),
            (self._backfill, not table.deleted and table.filled < table.schema.revision),
            (self._expire, not table.deleted and table.ttl_attribute),
        ):
            name = table.name, job
            if (
                needed
                and owners[:1] == [local.me]
                and name not in self._running | self._resting.keys()
            ):
                self._running.add(name)
                self._core.start(self._run(*name), NOBODY, partial(self._ended, name))

    def _run(self, name: str, job: Job) -> Coroutine[Millis]:
        table = yield from self._catalog.read(name)  # this node's own copy may never be chosen
        return (yield from job(table)) if table else 0

    def _ended(self, name: tuple[str, Job], rest: Millis | ApiError) -> None:
        self._running.remove(name)
        if isinstance(rest, ApiError):
            self._local.counters["table_jobs_failed"] += 1
            rest = config.JOB_REST_MS
        self._resting[name] = self._local.now + rest

    # ---- what all jobs share ---------------------------------------------------------------

    def _call(self) -> Invocation:
        local = self._local
        return Invocation(NO_REQUEST, local.now + config.TABLE_REQUEST_MS, local.cluster_wall)

    def _outwait_requests(self) -> Coroutine[None]:
        """Wait until no request is left that knows an earlier schema."""
        yield self._core.sleep(
            config.TABLE_LEASE_MS + config.TABLE_REQUEST_MS + config.JOB_SLACK_MS
        )

    def _each_page(
        self,
        prefix: bytes,
        step: Callable[[ValuePage], Coroutine[int]],
        *,
        everyone: bool = False,
        live: bool = True,
    ) -> Coroutine[Millis]:
        """Take a step for each page under a prefix. Returns the time of those that wrote nothing."""
        local, span, failures, idle = self._local, span_under(prefix), 0, 0.0
        while True:
            while self._working >= config.TABLE_JOBS_MAX:
                yield self._core.sleep(config.TABLE_LEASE_MS)
            self._working += 1
            try:
                yield from self._core.wait_for_budget()
                began, deadline = local.now, local.now + config.TABLE_REQUEST_MS
                page = yield from self._ranges.read(
                    span, EVERY_PARTITION, config.JOB_ROWS, deadline, everyone=everyone, live=live
                )
                idle += 0 if (yield from step(page)) else local.now - began
            except ApiError as error:
                if (failures := failures + 1) == STEP_TRIES or error.name == NOT_FOUND:
                    raise
                yield self._core.sleep(config.TABLE_HEDGE_MS)
                continue
            finally:
                self._working -= 1
            if not page.end:
                return idle
            span, failures = span.beyond(page.end), 0

    def _current(self, table: StoredTable) -> Coroutine[StoredTable]:
        """The same table as it is now. Raises `ApiError` if it is gone."""
        return _same(table, (yield from self._catalog.table(table.name)))

    def _write_all(self, table: StoredTable, writes: list[ItemWrite]) -> Coroutine[int]:
        sending = [self._writer.carry_out(self._call(), [(table, write)]) for write in writes]
        return len(unless_failed((yield from gather(map(self._core.spawn, sending)))))

    # ---- the jobs --------------------------------------------------------------------------

    def _sweep(self, table: StoredTable) -> Coroutine[Millis]:
        def delete(page: ValuePage) -> Coroutine[int]:
            keys, deadline = [k for k, value in page.values.items() if value], self._call().deadline
            deletes = [self._core.call(key, b"DEL", (), deadline) for key in keys]
            for answer in unless_failed((yield from gather(map(self._core.spawn, deletes)))):
                if isinstance(answer, Failed):
                    raise error_of(answer)
            return len(keys)

        def swept(now: StoredTable | None) -> StoredTable:
            if now is None:
                raise no_table()
            return replace(now, garbage=tuple(x for x in now.garbage if x not in table.garbage))

        yield from self._outwait_requests()
        for prefix in table.garbage:
            yield from self._each_page(prefix, delete, live=False)
        yield from self._catalog.change(self._call(), table.name, swept)
        return 0

    def _backfill(self, table: StoredTable) -> Coroutine[Millis]:
        """One pass: with a majority until the indexes are active, and then with all owners."""
        everyone = all(i.active for i in table.schema.indexes)

        def fill(page: ValuePage) -> Coroutine[int]:
            now, writes = (yield from self._current(table)), []
            for key, value in page.values.items():
                item = unpack_item(value)
                new = [index for index in now.schema.indexes if index.number > item.revision]
                lacks = any(entry_of(now.schema, index, item.attributes) for index in new)
                if lacks or (new and everyone and key in page.disputed):
                    writes.append(ItemWrite(BACKFILL, now.schema, key))
            return (yield from self._write_all(now, writes))

        others = self._local.routes.others
        if everyone and self._local.peers.reachable(others) < len(others):
            return config.JOB_REST_MS
        if not everyone:
            yield from self._outwait_requests()
        yield from self._each_page(prefix_of(table.schema), fill, everyone=everyone)
        yield from self._catalog.change(self._call(), table.name, partial(_filled, table, everyone))
        return 0

    def activate_if_empty(self, table: StoredTable) -> Coroutine[None]:
        """The first pass of a backfill at once, where that needs no wait: on a single node without a write
        under way, for a table without items. If it fails, the job does it.
        """
        if (
            self._local.routes.others
            or self._writing()
            or all(i.active for i in table.schema.indexes)
        ):
            return
        call, span = self._call(), span_under(prefix_of(table.schema))
        with suppress(ApiError):
            page = yield from self._ranges.read(
                span, EVERY_PARTITION, config.SCAN_PAGE_MAX, call.deadline
            )
            if not (page.end or any(unpack_item(value).packed for value in page.values.values())):
                yield from self._catalog.change(call, table.name, partial(_filled, table, False))

    def _expire(self, table: StoredTable) -> Coroutine[Millis]:
        def delete(page: ValuePage) -> Coroutine[int]:
            now, writes = (yield from self._current(table)), []
            name, seconds = now.ttl_attribute, self._local.confirmed_wall // 1_000
            unchanged = Term("=", (Term(PATH, path=(name,)), Term(VALUE, placeholder=":ends")))
            for key, value in page.values.items():
                ends = unpack_item(value).attributes.get(name, {})
                if "N" in ends and 0 < seconds - config.TTL_PAST_S < Decimal(ends["N"]) < seconds:
                    write = ItemWrite(DELETE, now.schema, key, condition=(unchanged,))
                    writes.append(replace(write, values=encode_json({":ends": ends})))
            return (yield from self._write_all(now, writes))

        idle = yield from self._each_page(prefix_of(table.schema), delete)
        return max(config.JOB_REST_MS, idle * config.JOB_REST)


def _filled(table: StoredTable, everyone: bool, found: StoredTable | None) -> StoredTable:
    """A table after a pass of the backfill that began with `table`."""
    now, revision = _same(table, found), table.schema.revision
    indexes = [replace(i, active=i.active or i.number <= revision) for i in now.schema.indexes]
    schema = replace(now.schema, indexes=tuple(indexes))
    return replace(now, schema=schema, filled=max(now.filled, revision * everyone))


def _same(table: StoredTable, now: StoredTable | None) -> StoredTable:
    if now is None or now.deleted or now.schema.id != table.schema.id:
        raise no_table()
    return now
