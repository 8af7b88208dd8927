"""The tables of one node: lets the door's requests in, runs their operations, and answers.

Promises: each request gets one reply. Requests under way need bounded memory: further ones wait in line,
and are throttled if that takes long. Never: costs a node without tables more than a look at each tick.
Input: TableRequest, ReadRange, RangeRead, ItemsCommitted, lost peers, ticks.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from kvnode import config
from kvnode.core.ranges.copies import SingleCopies, Stamping
from kvnode.core.ranges.majority import Ranges
from kvnode.core.state.demand import is_abandoned
from kvnode.core.state.dispatch import Handled, from_client, from_node
from kvnode.core.state.local import Local
from kvnode.core.state.memory import MemoryPool
from kvnode.core.state.outbox import Turn
from kvnode.core.tasks.api import CoreApi
from kvnode.core.tasks.scheduler import Tasks, serving
from kvnode.fronts.dynamodb import parameters as p
from kvnode.fronts.dynamodb.capacity import ItemThrottle
from kvnode.fronts.dynamodb.catalog import Catalog, Invocation
from kvnode.fronts.dynamodb.definitions import Definitions
from kvnode.fronts.dynamodb.failures import ERRORS
from kvnode.fronts.dynamodb.jobs import TableJobs
from kvnode.fronts.dynamodb.operations import OPERATIONS, WRITE, Handlers
from kvnode.fronts.dynamodb.queries import Queries
from kvnode.fronts.dynamodb.reads import ItemReader
from kvnode.fronts.dynamodb.restore import TableRestore
from kvnode.fronts.dynamodb.sizes import TableSizes
from kvnode.fronts.dynamodb.writes import ItemWriter
from kvnode.protocol.backup.restores import PublishTable, RestoreTable
from kvnode.protocol.dynamodb import errors
from kvnode.protocol.dynamodb.errors import ApiError
from kvnode.protocol.dynamodb.keys import ENTRIES, ITEMS
from kvnode.protocol.dynamodb.messages import (
    ItemsCommitted,
    RangeRead,
    ReadRange,
    TableReply,
    TableRequest,
)
from kvnode.protocol.dynamodb.stored import encode_json, unpack_item
from kvnode.protocol.faultkinds import DELAY, LAG, SLOW_DISK, THROTTLE
from kvnode.protocol.faults import Fault
from kvnode.protocol.types import ClientId, Millis, NodeId

STAMPING = Stamping(ITEMS, ENTRIES, lambda value: unpack_item(value).stamp)


class TableService:
    """The mechanisms of tables, wired together."""

    def __init__(
        self,
        local: Local,
        tasks: Tasks,
        faults: Callable[[], tuple[Fault, ...]],
    ) -> None:
        """`faults` tells those in force here."""
        self._local, self._faults = local, faults
        self._tasks = tasks
        self._core = core = CoreApi(local, tasks, ERRORS)
        self._ranges, self._throttle = ranges, throttle = Ranges(core), ItemThrottle(local)
        self.copies = copies = SingleCopies(core, ranges, STAMPING)
        catalog, sizes = Catalog(core), TableSizes(core, ranges)
        writer = ItemWriter(core, catalog, copies, throttle, sizes)
        self._jobs = TableJobs(core, catalog, ranges, writer, lambda: bool(self._writing))
        self._restore = TableRestore(core, catalog)
        self._handlers = Handlers(
            Definitions(core, catalog, ranges, sizes, self._jobs),
            writer,
            ItemReader(core, catalog, copies, throttle),
            Queries(core, catalog, ranges, copies, throttle),
        )
        self._writing: set[tuple[ClientId, int]] = set()
        """The requests under way that write items."""
        self._under_way: dict[tuple[ClientId, int], MemoryPool] = {}
        """Request that has begun -> the pool of its memory."""
        self._in_force: tuple[Fault, ...] = ()
        self._used = False
        """Whether anything about tables has come since the last tick."""

    def rows_for_clients(self) -> list[Handled]:
        """What the door and operators say."""
        return [
            from_client(TableRequest, self.on_request),
            from_client(RestoreTable, self._restore.on_rows),
            from_client(PublishTable, self._restore.on_publish),
        ]

    def rows_for_nodes(self) -> list[Handled]:
        """What members may say about tables."""
        return [
            from_node(ReadRange, self._on_read_range),
            from_node(RangeRead, self._local.members.on_answer),
            from_node(ItemsCommitted, self._on_items_committed),
        ]

    def _on_read_range(self, sender: NodeId, request: ReadRange) -> None:
        self._catch_up()
        (self.copies if request.alone else self._ranges).on_read_range(sender, request)

    def _on_items_committed(self, _: NodeId, told: ItemsCommitted) -> None:
        self._catch_up()
        self.copies.learn(told.stamps)

    def _catch_up(self) -> None:
        """Tables are in use. An idle node may have had no tick for a while, so have one first."""
        self._used = True
        self._jobs.survey_at = min(self._jobs.survey_at, self._local.now + config.SURVEY_MS)
        self.copies.on_tick(self._local.now)

    def on_request(self, client: ClientId, request: TableRequest) -> None:
        """A call that the door has let in."""
        local = self._local
        if not self._used or self.copies.lag_ms:
            self._catch_up()
        try:
            weight = self._weight_of(request)
        except ApiError as error:
            return self._answer(client, request.rid, error)
        pool, holder = local.memory.items, (client, request.rid)
        if weight >= config.PAGE_WORK_BYTES:
            pool, weight = local.memory.transactions, 2 * weight  # as JSON, and as it is stored
        if pool.take(holder, weight):
            return self._begin(client, request, pool, True)
        deadline = local.now + config.TABLE_REQUEST_MS / 2
        resume = partial(self._after_waiting, client, request, pool, local.now)
        return pool.wait(holder, weight, deadline, resume)

    def _after_waiting(
        self,
        client: ClientId,
        request: TableRequest,
        pool: MemoryPool,
        since: Millis,
        granted: bool,
    ) -> None:
        if granted and is_abandoned(self._local, client, request.rid, since):
            pool.release((client, request.rid))
            granted = False
        self._begin(client, request, pool, granted)

    def _weight_of(self, request: TableRequest) -> int:
        """The memory that a request is reckoned to need. Raises `ApiError` if it cannot be served."""
        local, body = self._local, request.body
        if not local.routes.is_member:
            raise ApiError(errors.UNAVAILABLE, f"{local.me} is no member of this cluster")
        least = OPERATIONS[request.operation].work_bytes
        if len(body) * config.MARK_BYTES <= least:
            return least
        return max(least, len(body) + p.count_marks(body) * config.MARK_BYTES)

    def _begin(
        self, client: ClientId, request: TableRequest, pool: MemoryPool, granted: bool
    ) -> None:
        """A call has all its time from here, as if its wait for memory had been in the network."""
        if not granted:
            busy = ApiError(errors.THROTTLED, f"{self._local.me} has too many requests under way")
            return self._answer(client, request.rid, busy)
        local = self._local
        call = Invocation(request, local.now + config.TABLE_REQUEST_MS, local.cluster_wall, client)
        self._under_way[client, request.rid] = pool
        operation = OPERATIONS[request.operation]
        try:
            coroutine = operation.handler(self._handlers)(
                call, p.decode(operation.input, request.body)
            )
        except ApiError as error:
            return self._answer(client, request.rid, error)
        except Exception:
            self._release((client, request.rid))
            raise
        if operation.role is WRITE:
            self._writing.add((client, request.rid))
        answer = partial(self._answer, client, request.rid)
        return self._core.start(coroutine, serving(client, request.rid), answer)

    def _release(self, holder: tuple[ClientId, int], reply_bytes: int = 0) -> None:
        """A large reply keeps its memory until it has left, at the end of the turn. A read may end
        without any wait, so one turn could otherwise build the replies for all connections.
        """
        self._writing.discard(holder)
        if pool := self._under_way.pop(holder, None):
            if reply_bytes > self._local.memory.small:
                self._local.outbox.soon(pool.release, holder)
            else:
                pool.release(holder)

    def _answer(self, client: ClientId, rid: int, result: object) -> None:
        local = self._local
        reply: Any
        if isinstance(result, ApiError):
            # Only a fault shows conflicts. Others may be with a transaction of ours, as for an index.
            if result.name == errors.CONFLICTING and not isinstance(
                result, errors.TransactionOngoing
            ):
                result = ApiError(errors.THROTTLED, result.message)
            local.counters[errors.COUNTED + result.name] += 1
            reply = TableReply(rid, result.status, result.body)
        else:
            try:
                reply = TableReply(rid, 200, encode_json(result))
            except Exception:
                self._release((client, rid))
                raise
        self._release((client, rid), len(reply.body))
        local.outbox.send(client, reply)

    def on_faults(self) -> None:
        """The faults in force may have changed."""
        self._in_force = faults = self._faults()
        self.copies.lag_ms = max((f.amount for f in faults if f.kind == LAG), default=0)
        self._handlers.writer.shows_conflicts = any(f.kind in (DELAY, SLOW_DISK) for f in faults)
        self._throttle.per_s = min((f.amount for f in faults if f.kind == THROTTLE), default=0)
        self.copies.on_tick(self._local.now)

    def on_tick(self, now: Millis) -> None:
        """Look for jobs."""
        self._used = False
        if self._in_force:
            self.on_faults()
        self.copies.on_tick(now)
        if now >= self._jobs.survey_at:
            self._jobs.survey()

    def on_turn(self, turn: Turn) -> None:
        """Under lag, keep the values that a turn replaces."""
        if self.copies.lag_ms:
            self.copies.on_turn(turn)

    @property
    def busy(self) -> bool:
        """Whether a client still waits for an answer."""
        return bool(self._under_way)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        self.copies.check_invariants()
        assert not (self._under_way and self._tasks.idle), "a request waits for nothing"
