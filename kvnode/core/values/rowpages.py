"""Pages of encoded rows, as a store reads them for a span of keys.

Promises: a page has every row from the start of its span to its end. Never: decodes a row, or runs
Python code for each one: most rows of a page may be tombstones.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Mapping
from itertools import accumulate, islice, takewhile
from operator import add
from typing import NamedTuple

from kvnode.core.values.order import KeyOrder, KeySpan
from kvnode.core.values.versions import Held


class RowPage(NamedTuple):
    """The first records, or the first registers, of a span."""

    rows: dict[bytes, bytes]
    """In the span's direction. A dropped row is empty, and a damaged one is `HOLE`."""
    end: bytes = b""
    """The last key that was looked at; empty if the span has no more."""


def register_page(
    order: KeyOrder, registers: Mapping[bytes, bytes], span: KeySpan, limit: int
) -> RowPage:
    """A page of registers that are in memory. A flushed memtable drops the rows that the next one
    replaces, and keeps their keys in its order.
    """
    keys = order.between(span, limit)
    rows = {key: registers[key] for key in keys if key in registers}
    return RowPage(rows, keys[-1] if len(keys) == limit else b"")


def record_page(
    order: KeyOrder, records: Mapping[bytes, Held], span: KeySpan, limit: int
) -> RowPage:
    """The same for records."""
    keys = order.between(span, limit)
    rows = {key: records[key].blob for key in keys if key in records}
    return RowPage(rows, keys[-1] if len(keys) == limit else b"")


def up_to(rows: dict[bytes, bytes], end: bytes, span: KeySpan) -> dict[bytes, bytes]:
    """The rows of a page up to and including a key; all if that is empty."""
    within = end.__le__ if span.reverse else end.__ge__
    if not end or not rows or within(next(reversed(rows))):
        return rows
    return dict(zip(takewhile(within, rows), rows.values(), strict=False))


def overlaid(older: RowPage, newer: RowPage, span: KeySpan) -> RowPage:
    """The page of two layers, in which the newer row of a key counts."""
    end = span.nearest(older.end, newer.end)
    below, above = up_to(older.rows, end, span), up_to(newer.rows, end, span)
    if not below or not above:
        return RowPage(below or above, end)
    rows = below | above
    if len(rows) > len(below):
        keys = sorted(rows, reverse=span.reverse)
        rows = dict(zip(keys, map(rows.__getitem__, keys), strict=True))
    return RowPage(rows, end)


def fitted(page: RowPage, room: int) -> tuple[RowPage, int]:
    """A page that is cut to so many bytes, or to one row; and the bytes that it had."""
    rows = page.rows
    size = sum(map(len, rows)) + sum(map(len, rows.values()))
    if size > room and len(rows) > 1:
        totals = list(accumulate(map(add, map(len, rows), map(len, rows.values()))))
        rows = dict(islice(rows.items(), max(1, bisect_right(totals, room))))
        page = RowPage(rows, next(reversed(rows)))
    return page, size
