"""The table of operations.

Promises: an operation is declared here alone, by one row. Never: serves one that has no row.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from kvnode import config
from kvnode.auth.roles import Role
from kvnode.core.tasks.scheduler import Coroutine
from kvnode.fronts.dynamodb import parameters as p
from kvnode.fronts.dynamodb.catalog import Invocation
from kvnode.fronts.dynamodb.definitions import Definitions
from kvnode.fronts.dynamodb.queries import Queries
from kvnode.fronts.dynamodb.reads import ItemReader
from kvnode.fronts.dynamodb.writes import ItemWriter

READ, WRITE, ADMIN = Role.READ, Role.WRITE, Role.ADMIN
ITEM, PAGE = config.ITEM_WORK_BYTES, config.PAGE_WORK_BYTES


class Handlers(NamedTuple):
    """The objects of one node whose methods carry operations out."""

    tables: Definitions
    writer: ItemWriter
    reader: ItemReader
    queries: Queries


class Operation(NamedTuple):
    """One row."""

    input: type
    handler: Callable[[Handlers], Callable[[Invocation, Any], Coroutine[object]]]
    role: Role
    work_bytes: int = ITEM
    """The least memory that a request is reckoned to need."""


OPERATIONS = {
    "PutItem": Operation(p.PutItemInput, lambda h: h.writer.write_item, WRITE),
    "UpdateItem": Operation(p.UpdateItemInput, lambda h: h.writer.write_item, WRITE),
    "DeleteItem": Operation(p.DeleteItemInput, lambda h: h.writer.write_item, WRITE),
    "BatchWriteItem": Operation(p.BatchWriteItemInput, lambda h: h.writer.batch, WRITE, PAGE // 2),
    "TransactWriteItems": Operation(
        p.TransactWriteItemsInput, lambda h: h.writer.transact, WRITE, 2 * ITEM
    ),
    "GetItem": Operation(p.GetItemInput, lambda h: h.reader.get_item, READ),
    "BatchGetItem": Operation(p.BatchGetItemInput, lambda h: h.reader.batch, READ, PAGE),
    "TransactGetItems": Operation(p.TransactGetItemsInput, lambda h: h.reader.transact, READ, PAGE),
    "Query": Operation(p.QueryInput, lambda h: h.queries.query, READ, PAGE // 2),
    "Scan": Operation(p.ScanInput, lambda h: h.queries.scan, READ, PAGE),
    "CreateTable": Operation(p.CreateTableInput, lambda h: h.tables.create, ADMIN),
    "DescribeTable": Operation(p.TableInput, lambda h: h.tables.describe, READ),
    "UpdateTable": Operation(p.UpdateTableInput, lambda h: h.tables.update, ADMIN),
    "DeleteTable": Operation(p.TableInput, lambda h: h.tables.delete, ADMIN),
    "ListTables": Operation(p.ListTablesInput, lambda h: h.tables.list_tables, READ),
    "UpdateTimeToLive": Operation(p.UpdateTimeToLiveInput, lambda h: h.tables.update_ttl, ADMIN),
    "DescribeTimeToLive": Operation(p.TableInput, lambda h: h.tables.describe_ttl, READ),
    "TagResource": Operation(p.TagResourceInput, lambda h: h.tables.tag, ADMIN),
    "UntagResource": Operation(p.UntagResourceInput, lambda h: h.tables.untag, ADMIN),
    "ListTagsOfResource": Operation(p.ResourceInput, lambda h: h.tables.list_tags, READ),
    "UpdateContinuousBackups": Operation(
        p.UpdateContinuousBackupsInput, lambda h: h.tables.update_recovery, ADMIN
    ),
    "DescribeContinuousBackups": Operation(
        p.TableInput, lambda h: h.tables.describe_recovery, READ
    ),
    "PutResourcePolicy": Operation(p.PutResourcePolicyInput, lambda h: h.tables.set_policy, ADMIN),
    "GetResourcePolicy": Operation(p.ResourceInput, lambda h: h.tables.get_policy, READ),
    "DeleteResourcePolicy": Operation(
        p.DeleteResourcePolicyInput, lambda h: h.tables.set_policy, ADMIN
    ),
    "DescribeEndpoints": Operation(p.Parameters, lambda h: h.tables.describe_endpoints, READ),
    "DescribeLimits": Operation(p.Parameters, lambda h: h.tables.describe_limits, READ),
}
