"""Capacity: what a request would consume in DynamoDB, and the throttling of `fault throttle`.

Promises: units follow the sizes of items as in DynamoDB. An index is charged like its table, whatever it
projects. Never: enforces a table's provisioned capacity.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Any

from kvnode.core.state.local import Local
from kvnode.protocol.dynamodb.errors import OVER_CAPACITY, ApiError
from kvnode.protocol.dynamodb.stored import StoredTable

READ_UNIT_BYTES, WRITE_UNIT_BYTES = 4_096, 1_024
Charge = tuple[StoredTable, str, float]
"""A table, the name of an index or nothing, and units."""


def read_units(size: int, *, strong: bool | None) -> float:
    """The units for reading so many bytes."""
    return max(1, -(-size // READ_UNIT_BYTES)) * (1.0 if strong else 0.5)


def write_units(size: int) -> float:
    """The units for writing so many bytes."""
    return float(max(1, -(-size // WRITE_UNIT_BYTES)))


def consumed(
    wanted: str | None, charges: Iterable[Charge], *, several: bool, also: str = ""
) -> dict[str, Any]:
    """The part of a reply that `ReturnConsumedCapacity` asks for. `several`: as a list by table.

    `also` is `Read` or `Write` for a transaction, which has each figure under a second name.
    """
    if wanted in (None, "NONE"):
        return {}
    names = ("CapacityUnits", f"{also}CapacityUnits")
    tables: dict[str, tuple[StoredTable, Any]] = {}
    for table, name, charged in charges:
        tables.setdefault(table.name, (table, Counter()))[1][name] += charged
    reports = []
    for table, units in tables.values():
        report = {"TableName": table.name, **dict.fromkeys(names, units.total())}
        if wanted == "INDEXES":
            report["Table"] = dict.fromkeys(names, float(units[""]))
            for index in (index for index in table.schema.indexes if index.name in units):
                group = "LocalSecondaryIndexes" if index.local else "GlobalSecondaryIndexes"
                report.setdefault(group, {})[index.name] = dict.fromkeys(names, units[index.name])
        reports.append(report)
    return {"ConsumedCapacity": reports if several else reports[0]}


class ItemThrottle:
    """A token bucket of items, which holds those of one second."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self.per_s = 0.0
        """0 without the fault."""
        self._used = self._at = 0.0

    def take(self, items: int = 1) -> None:
        """Let so many items pass, if there is room for one. Raises `ApiError`."""
        if not self.per_s:
            self._used = 0
            return
        now = self._local.now
        self._used, self._at = max(0, self._used - (now - self._at) * self.per_s / 1_000), now
        if self._used + 1 > self.per_s:
            why = f"{self._local.me} admits {self.per_s:g} items a second (kvctl fault throttle)"
            raise ApiError(OVER_CAPACITY, f"The provisioned throughput was exceeded: {why}")
        self._used += items
