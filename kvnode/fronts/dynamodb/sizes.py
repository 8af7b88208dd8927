"""Estimates of how many items a table and its indexes have, and how many bytes.

Promises: a small table is counted exactly. Counting takes about a twentieth of a node's time, however often
it is asked for. Never: costs a write anything, or counts unasked.

Items are sorted by the hash of their partition key, so the first ones are a random sample of partition keys.
"""

from __future__ import annotations

from collections import Counter

from msgspec import Struct, field

from kvnode import config
from kvnode.core.ranges.majority import Ranges, span_under
from kvnode.core.tasks.api import CoreApi
from kvnode.core.tasks.scheduler import Coroutine, Future
from kvnode.fronts.dynamodb.items.change import entry_of
from kvnode.protocol.dynamodb.keys import TAG_BYTES, TAGS, prefix_of
from kvnode.protocol.dynamodb.messages import EVERY_PARTITION
from kvnode.protocol.dynamodb.stored import StoredItem, StoredTable, TableSchema, unpack_item
from kvnode.protocol.dynamodb.values import normalize_all
from kvnode.protocol.types import Millis


class SizeSample(Struct):
    """Items and bytes by the name of an index; those of the table under the empty name."""

    items: Counter[str] = field(default_factory=Counter)
    bytes: Counter[str] = field(default_factory=Counter)
    share: float = 1.0
    """The part of the table that they are of."""

    def of(self, index: str) -> tuple[int, int]:
        """The estimated items and bytes."""
        return round(self.items[index] / self.share), round(self.bytes[index] / self.share)

    def add(self, schema: TableSchema, item: StoredItem) -> None:
        """Count an item."""
        attributes, sizes = item.attributes if schema.indexes else {}, {"": item.size}
        for index in schema.indexes:
            if entry_of(schema, index, attributes):
                shown = schema.projected(index, attributes)
                sizes[index.name] = item.size if shown is attributes else normalize_all(shown)
        self.items.update(sizes.keys())
        self.bytes.update(sizes)


class Estimate(Struct):
    """The latest sample of a table: the last whole one, or the one under way if that has found more."""

    sample: SizeSample
    counting: Future | None = None
    again_at: Millis = 0


class TableSizes:
    """The estimates of one node."""

    def __init__(self, core: CoreApi, ranges: Ranges) -> None:
        self._core, self._local, self._ranges = core, core.local, ranges
        self._estimates: dict[bytes, Estimate] = {}

    def _refreshed(self, table: StoredTable) -> Estimate:
        estimate = self._estimates.setdefault(table.schema.id, Estimate(SizeSample()))
        if len(self._estimates) > config.TABLES_KEPT:
            del self._estimates[next(iter(self._estimates))]
        idle = estimate.counting is None or estimate.counting.done
        if idle and self._local.now >= estimate.again_at:
            estimate.counting = self._core.spawn(self._count(table.schema, estimate))
        return estimate

    def sample(self, table: StoredTable) -> Coroutine[SizeSample]:
        """The best sample that can be had soon."""
        estimate = self._refreshed(table)
        assert estimate.counting is not None
        yield self._core.within(config.SAMPLE_MS, estimate.counting)
        return estimate.sample

    def gigabytes(self, table: StoredTable) -> float:
        """The whole gigabytes that a table with its indexes stays below, by the latest sample."""
        sample = self._refreshed(table).sample
        return sample.bytes.total() / sample.share // (1 << 30) + 1

    def _count(self, schema: TableSchema, estimate: Estimate) -> Coroutine[None]:
        local, prefix, sample, tags = self._local, prefix_of(schema), SizeSample(), set()
        span, began = span_under(prefix), local.now
        while True:
            asked, deadline = local.now, local.now + config.TABLE_REQUEST_MS
            page = yield from self._ranges.read(
                span, EVERY_PARTITION, config.SCAN_PAGE_MAX, deadline
            )
            for key, value in page.values.items():
                tags.add(int(key[len(prefix) + 1 : len(prefix) + TAG_BYTES - 1], 16))
                if (item := unpack_item(value)).packed:
                    sample.add(schema, item)
            spread = page.end and len(tags) >= config.SAMPLE_KEYS
            sample.share = (max(tags) + 1) / TAGS if spread else 1.0
            if not page.end or (spread and max(sample.items[""], len(tags)) >= config.SAMPLE_ITEMS):
                break
            if sample.of("") > estimate.sample.of(""):
                estimate.sample = sample
            if local.now - began > config.SAMPLE_MS:
                yield from self._core.wait_for_budget()
            span = span.beyond(page.end)
        estimate.sample = sample
        estimate.again_at = local.now + min(asked - began, config.SAMPLE_MS) * config.JOB_REST
