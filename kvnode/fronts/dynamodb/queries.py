"""Query and Scan: a span of items or index entries, read until `Limit`, 1 MB, or half of the time.

Promises: pages that follow each other by `LastEvaluatedKey` show each unchanged item once. Deleted items
count towards no limit. Never: shows an item under an index key that it does not have.
"""

from __future__ import annotations

from typing import Any

from msgspec import Raw

from kvnode import config
from kvnode.core.ranges.copies import SingleCopies
from kvnode.core.ranges.majority import Ranges, span_under
from kvnode.core.tasks.api import CoreApi, gather, unless_failed
from kvnode.core.tasks.scheduler import Coroutine
from kvnode.core.values.order import KeySpan
from kvnode.fronts.dynamodb import legacy
from kvnode.fronts.dynamodb import parameters as p
from kvnode.fronts.dynamodb.capacity import ItemThrottle, consumed, read_units
from kvnode.fronts.dynamodb.catalog import Catalog, Invocation
from kvnode.fronts.dynamodb.items.change import entry_of
from kvnode.fronts.dynamodb.items.documents import holds, project
from kvnode.fronts.dynamodb.items.expressions import PATH, VALUE, Placeholders, Term
from kvnode.fronts.dynamodb.reads import read_item
from kvnode.protocol.dynamodb import keys
from kvnode.protocol.dynamodb.errors import THROTTLED, ApiError, bad_value, invalid
from kvnode.protocol.dynamodb.messages import EVERY_PARTITION
from kvnode.protocol.dynamodb.stored import (
    KeySchema,
    SecondaryIndex,
    StoredItem,
    StoredTable,
    encode_json,
    unpack_item,
)
from kvnode.protocol.dynamodb.values import Attributes, normalize_all

MIRRORED = {"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


class ResultPage:
    """The page that answers a Query or Scan, while it is filled. Raises `ApiError` for a wrong request."""

    values: Attributes
    table: StoredTable
    index: SecondaryIndex | None

    def __init__(self, request: p.QueryInput | p.ScanInput) -> None:
        self.request, self.name = request, p.checked_name(request.table_name)
        p.check_choices(
            select=request.select, returnConsumedCapacity=request.return_consumed_capacity
        )
        p.check_range(request.limit, "Limit" if isinstance(request, p.QueryInput) else "limit", 1)
        if (
            isinstance(request, p.QueryInput)
            and request.key_condition_expression is None
            and request.key_conditions is None
        ):
            raise invalid(
                "Either the KeyConditions or KeyConditionExpression parameter must be specified "
                "in the request."
            )
        terms = legacy.LegacyTerms()
        if legacy.is_used(request):
            self._read_legacy(request, terms)
        else:
            self._read_expressions(request)
        if isinstance(request, p.QueryInput) and request.key_conditions is not None:
            self.keyed = terms.key_condition(request.key_conditions)
            self.values = self.values | terms.values
        if request.select and (request.select == "SPECIFIC_ATTRIBUTES") != bool(self._paths):
            raise invalid(
                "AttributesToGet and ProjectionExpression go with Select SPECIFIC_ATTRIBUTES, and no other"
            )
        if request.select == "ALL_PROJECTED_ATTRIBUTES" and not request.index_name:
            raise invalid("ALL_PROJECTED_ATTRIBUTES can be used only with an IndexName")
        self.clear()

    def _read_expressions(self, request: p.PageInput) -> None:
        shared = Placeholders(
            request.expression_attribute_names, request.expression_attribute_values
        )
        if isinstance(request, p.QueryInput):
            self.keyed = shared.condition(
                "KeyConditionExpression", request.key_condition_expression
            )
        self.filter = shared.condition("FilterExpression", request.filter_expression)
        self._paths, self.values = shared.projection(request.projection_expression), shared.values
        shared.check_used()

    def _read_legacy(self, request: p.QueryInput | p.ScanInput, terms: legacy.LegacyTerms) -> None:
        if isinstance(request, p.QueryInput):
            self.filter = terms.condition(request.query_filter, request.conditional_operator)
        else:
            self.filter = terms.condition(request.scan_filter, request.conditional_operator)
        self._paths, self.values = legacy.projection(request.attributes_to_get), terms.values

    def clear(self) -> None:
        """Make the page empty."""
        self.moved = False
        """Whether an item had left the entry by which it was found."""
        self._items: list[Raw] = []
        self._count = self.scanned = self._bytes = 0
        self.last = b""
        """The key after which the next page begins; empty if there is none."""

    def use(self, table: StoredTable, index: SecondaryIndex | None) -> None:
        """Name the table and the index that are read."""
        self.table, self.index, request = table, index, self.request
        if index is None or index.local:
            return
        if request.consistent_read:
            raise invalid("Consistent reads are not supported on global secondary indexes")
        if request.select == "ALL_ATTRIBUTES" and index.projection != "ALL":
            raise bad_value(
                f"Select type ALL_ATTRIBUTES is not supported for global secondary index "
                f"{index.name} because its projection type is not ALL"
            )

    def add(self, key: bytes, item: StoredItem) -> bool:
        """Evaluate the item of a row. True if the page is full then."""
        index, schema, select = self.index, self.table.schema, self.request.select
        whole = shown = item.attributes if index or self.filter or self._paths else {}
        if not item.packed or (index and entry_of(schema, index, whole) != key):
            self.moved |= bool(item.packed)
            return False
        if index and select != "ALL_ATTRIBUTES":
            shown = schema.projected(index, whole)
        self.scanned += 1
        self._bytes += item.size if shown is whole else normalize_all(shown)
        visible = whole if index and index.local else shown
        if holds(self.filter, visible, self.values):
            self._count += 1
            shown = project(visible, self._paths) if self._paths else shown
            if select != "COUNT":
                self._items.append(Raw(item.json if shown is whole else encode_json(shown)))
        return self.scanned == self.request.limit or self._bytes >= config.QUERY_BYTES

    def reply(self) -> object:
        """The JSON of the page."""
        request = self.request
        reply: dict[str, Any] = {} if request.select == "COUNT" else {"Items": self._items}
        reply |= {"Count": self._count, "ScannedCount": self.scanned}
        if self.last:
            reply["LastEvaluatedKey"] = keys.decode_key(self.table.schema, self.index, self.last)
        units = read_units(self._bytes, strong=request.consistent_read)
        charge = self.table, request.index_name or "", units
        return reply | consumed(request.return_consumed_capacity, [charge], several=False)


class Queries:
    """The queries and scans of one node's door."""

    def __init__(
        self,
        core: CoreApi,
        catalog: Catalog,
        ranges: Ranges,
        copies: SingleCopies,
        throttle: ItemThrottle,
    ) -> None:
        self._core, self._local, self._catalog = core, core.local, catalog
        self._ranges, self._copies, self._throttle = ranges, copies, throttle

    def query(self, call: Invocation, request: p.QueryInput) -> Coroutine[object]:
        """Query."""
        page = ResultPage(request)
        prefix = yield from self._open(page)
        key = (page.index or page.table.schema).key
        low, high = _bounds(prefix, key, page.keyed, page.values)
        for operand in (operand for term in page.filter for operand in term.operands):
            if operand.path and operand.path[0] in dict(key):
                label = "QueryFilter" if request.query_filter else "Filter Expression"
                raise invalid(
                    f"{label} can only contain non-primary key attributes: "
                    f"Primary key attribute: {operand.path[0]}"
                )
        self._local.activity.accessed(call.request, keys.partition_start(prefix, low), writes=False)
        span = KeySpan(low, high, request.scan_index_forward is False)
        for _ in range(config.SNAPSHOT_READS):
            page.clear()
            page.last = yield from self._fill(call, page, span, self._local.routes.partition(low))
            if not (page.moved and request.consistent_read):  # else it may belong elsewhere in it
                return self._reply(call, page)
        raise ApiError(THROTTLED, "items kept moving in the index while it was read")

    def scan(self, call: Invocation, request: p.ScanInput) -> Coroutine[object]:
        """Scan."""
        page, (segment, total) = ResultPage(request), _segment_of(request)
        prefix = yield from self._open(page)
        low, high = (
            prefix + keys.tag_bound(keys.TAGS * n // total) for n in (segment, segment + 1)
        )
        page.last = yield from self._fill(call, page, KeySpan(low, high), EVERY_PARTITION)
        return self._reply(call, page)

    def _reply(self, call: Invocation, page: ResultPage) -> object:
        arrived = call.deadline - config.TABLE_REQUEST_MS
        self._local.latency.record(int((self._local.now - arrived) * 1000))
        instruments = self._local.activity.instruments
        instruments.on_items(call.client, call.request.operation, rows=page.scanned)
        return page.reply()

    def _open(self, page: ResultPage) -> Coroutine[bytes]:
        """Find table and index. Returns the prefix of their keys."""
        name, stale = page.request.index_name, not page.request.consistent_read
        for fresh in (False, True):
            table = yield from self._catalog.table(page.name, fresh=fresh, stale=stale)
            index = next((index for index in table.schema.indexes if index.name == name), None)
            if name is None or (index and index.active):
                page.use(table, index)
                return keys.prefix_of(table.schema, index)
        if index:
            raise invalid(f"Cannot read from backfilling global secondary index: {name}")
        raise invalid(f"The table does not have the specified index: {name}")

    def _fill(
        self, call: Invocation, page: ResultPage, span: KeySpan, partition: int
    ) -> Coroutine[bytes]:
        """Read a span into a page. Returns the key after which the next page begins, if any."""
        request, half = page.request, (self._local.now + call.deadline) / 2
        if request.exclusive_start_key is not None:
            span = span.beyond(_start_key(page, request.exclusive_start_key, span))
        self._throttle.take()
        source = self._ranges if request.consistent_read else self._copies
        limit = min(request.limit or config.SCAN_PAGE_MAX, config.SCAN_PAGE_MAX)
        while True:
            found = yield from source.read(span, partition, limit, call.deadline)
            rows = [row for row in found.values.items() if row[1]]
            for start in range(0, len(rows), config.ITEM_GETS_AT_ONCE):
                some = dict(rows[start : start + config.ITEM_GETS_AT_ONCE])
                items = yield from self._items_of(call, page, some)
                for key, item in zip(some, items, strict=True):
                    if page.add(key, item):
                        return key
                if self._local.now >= half:
                    return key
            if not found.end or self._local.now >= half:
                return found.end
            span, limit = span.beyond(found.end), min(4 * limit, config.SCAN_PAGE_MAX)
            yield self._core.sleep(0)

    def _items_of(
        self, call: Invocation, page: ResultPage, rows: dict[bytes, bytes]
    ) -> Coroutine[list[StoredItem]]:
        if page.index is None:
            return list(map(unpack_item, rows.values()))
        yield self._core.sleep(0)  # a page of entries may name 100 MB of items
        strong = bool(page.request.consistent_read)
        named = [keys.item_of_entry(page.table.schema, page.index, entry) for entry in rows]
        reads = [
            read_item(self._copies, key, call.deadline, strong=strong, counts=False)
            for key in named
        ]
        return unless_failed((yield from gather(map(self._core.spawn, reads))))


def _segment_of(request: p.ScanInput) -> tuple[int, int]:
    segment, total = request.segment, request.total_segments
    p.check_range(segment, "segment", 0)
    p.check_range(total, "totalSegments", 1, config.SEGMENTS_MAX)
    missing = "parameter is required but was not present in the request when"
    if total is None and segment is not None:
        raise invalid(f"The TotalSegments {missing} Segment parameter is present")
    if segment is None and total is not None:
        raise invalid(f"The Segment {missing} parameter TotalSegments is present")
    if segment and total and segment >= total:
        raise invalid(
            "The Segment parameter is zero-based and must be less than parameter TotalSegments: "
            f"Segment: {segment} is not less than TotalSegments: {total}"
        )
    return segment or 0, total or 1


def _start_key(page: ResultPage, given: Attributes, span: KeySpan) -> bytes:
    schema, index = page.table.schema, page.index
    needed = schema.key + (index.key if index else ())
    normalize_all(given)
    if given.keys() != dict(needed).keys() or not keys.has_key(needed, given):
        raise invalid(f"The provided starting key is invalid: {keys.MISMATCH}")
    key = keys.entry_key(schema, index, given) if index else keys.item_key(schema, given)
    if not span.low <= key < span.high:
        raise invalid(
            "The provided starting key is outside the key condition or segment (ExclusiveStartKey)"
        )
    return key


def _key_conditions(
    terms: tuple[Term, ...], values: Attributes
) -> dict[Any, tuple[str, list[Any]]]:
    """Attribute -> the operator of its condition, and the values."""
    found = {}
    for term in (term for term in terms if term.op != "AND"):
        op, operands = term.op, term.operands
        if op not in (*MIRRORED, "BETWEEN", "begins_with"):
            raise invalid(f"Invalid operator used in KeyConditionExpression: {op}")
        if op in MIRRORED and operands[0].op == VALUE:
            op, operands = MIRRORED[op], operands[::-1]
        first, *rest = operands
        if first.op != PATH or first.path[1:] or any(other.op != VALUE for other in rest):
            raise invalid(
                "A KeyConditionExpression compares attributes with values, and no nested ones"
            )
        if first.path[0] in found:
            raise invalid("KeyConditionExpressions must only contain one condition per key")
        found[first.path[0]] = op, [values[other.placeholder] for other in rest]
    return found


def _bounds(
    prefix: bytes, key: KeySchema, terms: tuple[Term, ...], values: Attributes
) -> tuple[bytes, bytes]:
    """The span of the stored keys that meet a key condition."""
    conditions = _key_conditions(terms, values)
    for name, kind in key[: len(conditions)]:
        if name not in conditions:
            raise invalid(f"Query condition missed key schema element: {name}")
        if any(kind not in value for value in conditions[name][1]):
            raise bad_value("Condition parameter type does not match schema type")
    op, given = conditions[key[0][0]]
    if op != "=" or len(conditions) > len(key):
        raise invalid("Query key condition not supported")
    low, high, _ = span_under(prefix + keys.encode_key(key[:1], {key[0][0]: given[0]}))
    if len(conditions) == 1:
        return low, high
    op, given = conditions[key[1][0]]
    parts = [low + keys.sort_part(key, value[key[1][1]]) for value in given]
    at, past = parts[0] + keys.END, parts[-1] + keys.PAST_END
    if op == "begins_with":
        return span_under(parts[0])[:2]
    return {"<": (low, at), "<=": (low, past), ">": (past, high), ">=": (at, high)}.get(
        op, (at, past)
    )
