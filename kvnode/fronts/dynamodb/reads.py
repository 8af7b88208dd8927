"""Gets of items: single, in batches and in transactions.

Promises: the items of a transaction are those of one moment. A batch stops reading when its reply is full.
Never: decodes an item that is returned whole.
"""

from __future__ import annotations

from itertools import zip_longest
from typing import Any

from msgspec import Raw
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.packing import unpack_reply
from kvnode.core.ranges.copies import SingleCopies
from kvnode.core.tasks.api import CoreApi, gather
from kvnode.core.tasks.scheduler import Coroutine
from kvnode.fronts.dynamodb import legacy
from kvnode.fronts.dynamodb import parameters as p
from kvnode.fronts.dynamodb.capacity import ItemThrottle, consumed, read_units
from kvnode.fronts.dynamodb.catalog import Catalog, Invocation
from kvnode.fronts.dynamodb.failures import error_of
from kvnode.fronts.dynamodb.items.change import TRANSACTION_TOO_LARGE
from kvnode.fronts.dynamodb.items.documents import project
from kvnode.fronts.dynamodb.items.expressions import DocumentPath, Placeholders
from kvnode.fronts.dynamodb.writes import (
    DUPLICATES,
    ONE_ITEM_TWICE,
    admit_transaction,
    as_cancellation,
    cancelled,
    check_total,
    unprocessed,
)
from kvnode.protocol.dynamodb.errors import ApiError, invalid
from kvnode.protocol.dynamodb.keys import item_key
from kvnode.protocol.dynamodb.stored import StoredItem, encode_json, unpack_item
from kvnode.protocol.messages import Failed
from kvnode.protocol.transactions import KeyStep
from kvnode.protocol.types import Millis


def _paths(request: p.GetItemInput | p.KeysAndAttributes) -> list[DocumentPath]:
    if request.attributes_to_get is not None and legacy.is_used(request):
        return legacy.projection(request.attributes_to_get)
    if request.projection_expression is None and request.expression_attribute_names is None:
        return []
    placeholders = Placeholders(request.expression_attribute_names, None)
    paths = placeholders.projection(request.projection_expression)
    placeholders.check_used()
    return paths


def _shown(item: StoredItem, paths: list[DocumentPath]) -> Raw:
    return Raw(encode_json(project(item.attributes, paths)) if paths else item.json)


def read_item(
    copies: SingleCopies, key: bytes, deadline: Millis, *, strong: bool, counts: bool = True
) -> Coroutine[StoredItem]:
    """The item under a key, as `SingleCopies.value` reads it. Raises `ApiError`."""
    return unpack_item((yield from copies.value(key, deadline, strong=strong, counts=counts)))


class ItemReader:
    """The gets of one node's door."""

    def __init__(
        self, core: CoreApi, catalog: Catalog, copies: SingleCopies, throttle: ItemThrottle
    ) -> None:
        self._core, self._catalog = core, catalog
        self._copies, self._throttle = copies, throttle
        self._accessed = core.local.activity.accessed

    def get_item(self, call: Invocation, request: p.GetItemInput) -> Coroutine[object]:
        """GetItem."""
        name, strong = p.checked_name(request.table_name), bool(request.consistent_read)
        if (capacity := request.return_consumed_capacity) is not None:
            p.check_choices(returnConsumedCapacity=capacity)
        paths = _paths(request)
        table = yield from self._catalog.table(name, stale=not strong)
        key = item_key(table.schema, request.key or p.required(request.key, "key"))
        self._accessed(call.request, key, writes=False)
        self._throttle.take()
        item = unpack_item((yield from self._copies.value(key, call.deadline, strong=strong)))
        reply: dict[str, Any] = {"Item": _shown(item, paths)} if item.packed else {}
        if capacity:
            charge = table, "", read_units(item.size, strong=strong)
            reply |= consumed(capacity, [charge], several=False)
        return reply

    def batch(self, call: Invocation, request: p.BatchGetItemInput) -> Coroutine[object]:
        """BatchGetItem."""
        if not (wanted := request.request_items):
            raise invalid("The requestItems parameter is required for BatchGetItem")
        p.check_choices(returnConsumedCapacity=request.return_consumed_capacity)
        for name, part in wanted.items():
            p.check_range(part.keys, place := f"RequestItems.{name}.member.Keys", 1)
            if len(part.keys) > (most := config.BATCH_GETS_MAX):
                raise p.violation((..., place, f"have length less than or equal to {most}"))
        if sum(len(part.keys) for part in wanted.values()) > config.BATCH_GETS_MAX:
            raise invalid("Too many items requested for the BatchGetItem call")
        gets, about = dict[bytes, bool](), []
        for name, part in wanted.items():
            paths, strong = _paths(part), bool(part.consistent_read)
            table = yield from self._catalog.table(p.checked_name(name), stale=not strong)
            gets |= {item_key(table.schema, given): strong for given in part.keys}
            about += [(name, table, paths, given) for given in part.keys]
        if len(gets) < len(about):
            raise invalid(DUPLICATES)
        items = yield from self._read_some(call, list(gets.items()))
        unprocessed(items)
        found: dict[str, list[Raw]] = {name: [] for name in wanted}
        left, charges = dict[str, p.KeysAndAttributes](), []
        for (name, table, paths, given), item in zip_longest(about, items):
            if isinstance(item, StoredItem):
                found[name] += [_shown(item, paths)] if item.packed else []
                units = read_units(item.size, strong=wanted[name].consistent_read)
                charges.append((table, "", units))
            else:
                left.setdefault(name, replace(wanted[name], keys=[])).keys.append(given)
        capacity = consumed(request.return_consumed_capacity, charges, several=True)
        return {"Responses": found, "UnprocessedKeys": left} | capacity

    def _read_some(self, call: Invocation, gets: list[tuple[bytes, bool]]) -> Coroutine[list[Any]]:
        """An item or an error for each key, until a reply is full."""

        def read(key: bytes, strong: bool) -> Coroutine[StoredItem]:
            self._accessed(call.request, key, writes=False)
            self._throttle.take()
            return (yield from read_item(self._copies, key, call.deadline, strong=strong))

        items: list[Any] = []
        room = config.BATCH_REPLY_BYTES
        while some := gets[len(items) : len(items) + config.ITEM_GETS_AT_ONCE]:
            for item in (yield from gather(self._core.spawn(read(*get)) for get in some)):
                items.append(item)
                room -= len(item.json) if isinstance(item, StoredItem) else 0
                if room <= 0:
                    return items
        return items

    def transact(self, call: Invocation, request: p.TransactGetItemsInput) -> Coroutine[object]:
        """TransactGetItems."""
        p.check_range(request.transact_items, "transactItems", 1, config.TRANSACT_ITEMS_MAX)
        p.check_choices(returnConsumedCapacity=request.return_consumed_capacity)
        gets, core = [part.get for part in request.transact_items], self._core
        projections, tables, steps, reasons = list(map(_paths, gets)), [], [], []
        for get in gets:
            legacy.refuse_in_transaction(get)
            if get.consistent_read is not None or get.return_consumed_capacity:
                raise invalid("A Get has no ConsistentRead and no ReturnConsumedCapacity")
            tables.append((yield from self._catalog.table(p.checked_name(get.table_name))))
            try:
                steps.append(KeyStep(item_key(tables[-1].schema, get.key or {}), b"GET"))
                reasons.append({"Code": "None"})
            except ApiError as error:
                reasons.append({"Code": "ValidationError", "Message": error.message})
        if len(steps) < len(gets):
            raise cancelled(reasons)
        if len(set(steps)) < len(steps):
            raise invalid(ONE_ITEM_TWICE)
        for step in steps:
            self._accessed(call.request, step.key, writes=False)
        admit_transaction(self._throttle, tables)
        yield from check_total(core, [step.key for step in steps], call.deadline)
        answer = yield from core.transact(tuple(steps), call.deadline)
        if isinstance(answer, Failed):
            raise as_cancellation(error_of(answer), len(steps))
        values: Any = unpack_reply(answer.reply)
        items = list(map(unpack_item, values))
        if sum(item.size for item in items) > config.TRANSACT_BYTES_MAX:
            raise invalid(TRANSACTION_TOO_LARGE)
        found, charges = [], []
        for table, item, paths in zip(tables, items, projections, strict=True):
            found.append({"Item": _shown(item, paths)} if item.packed else {})
            charges.append((table, "", 2 * read_units(item.size, strong=True)))
        return {"Responses": found} | consumed(
            request.return_consumed_capacity, charges, several=True, also="Read"
        )
