"""A disk that was restored from a copy discards its cache rows, whose tombstones may be long gone.

Promises: it drops rows only of partitions in which this node has lost its votes, and before it copies
those from the other owners. Never: drops a row outside a cache.
"""

from __future__ import annotations

from collections.abc import Iterator

from kvnode import config
from kvnode.core.state.caches import span_of_database
from kvnode.core.state.local import Local
from kvnode.core.state.spans import read_span
from kvnode.core.values.store import Unreadable, is_hole


def discard_caches(local: Local) -> Iterator[None]:
    """Drops a page of rows at each step, and clears `Caches.restored` once that is durable."""
    outbox, last_turn = local.outbox, 0
    for db in list(local.caches.budgets):
        span = span_of_database(db)
        while True:
            try:
                page = read_span(outbox, span, config.CACHE_SCAN_ROWS, records=False)
            except Unreadable:
                yield  # until the table is rebuilt
                continue
            lost = local.standing.lost_votes
            for key, register in page.registers.items():
                if (
                    local.routes.partition(key) in lost
                    and local.caches.has(key)
                    and not is_hole(register)
                ):
                    outbox.keep_register(key, b"")
                    local.counters["cache_rows_discarded"] += 1
                    last_turn = outbox.number
            if not page.end:
                break
            span = span.beyond(page.end)
            yield
    # The copy leaves out what the store's hash tree still shows.
    while outbox.durable < last_turn:
        yield
    local.caches.set_restored(restored=False)
