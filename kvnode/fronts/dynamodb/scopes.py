"""Which DynamoDB calls stay within a scope, by the tables that they name.

Promises: it reads the names as the handlers do. Never: allows an operation without a rule.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Any

from msgspec.structs import astuple

from kvnode.auth.scopes import Scope
from kvnode.fronts.dynamodb import parameters as p
from kvnode.fronts.dynamodb.operations import OPERATIONS


def _of_transaction(request: Any) -> Iterator[str | None]:
    for item in request.transact_items:
        yield from (action.table_name for action in astuple(item) if action is not None)


_NAMED_BY: dict[str, Callable[[Any], Iterable[str | None]]] = {
    """PutItem UpdateItem DeleteItem GetItem Query Scan CreateTable DescribeTable UpdateTable DeleteTable
    UpdateTimeToLive DescribeTimeToLive UpdateContinuousBackups DescribeContinuousBackups
    """: lambda request: [request.table_name],
    """TagResource UntagResource ListTagsOfResource PutResourcePolicy GetResourcePolicy DeleteResourcePolicy
    """: lambda request: [request.resource_arn],
    "BatchWriteItem BatchGetItem": lambda request: request.request_items or (),
    "TransactWriteItems TransactGetItems": _of_transaction,
    # ListTables keeps to `TableRequest.table_prefix`.
    "ListTables DescribeEndpoints DescribeLimits": lambda request: (),
}
TABLES_OF = {name: rule for names, rule in _NAMED_BY.items() for name in names.split()}


def call_in_scope(operation: str, body: bytes, scope: Scope) -> bool:
    """Whether a call names only tables of a scope. Raises `ApiError` if it is malformed."""
    if scope.tables is None or operation not in TABLES_OF:
        return False
    p.count_marks(body)  # refuses a body that would need too much memory
    names = TABLES_OF[operation](p.decode(OPERATIONS[operation].input, body))
    return all(p.checked_name(name).startswith(scope.tables) for name in names)
