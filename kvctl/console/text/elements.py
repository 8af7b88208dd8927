"""The columns and rows of a large collection. Pure functions.

Promises: the key of a row stays while its element moves, unless an equal one is listed too.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from kvctl.console.text.values import cell_text
from kvctl.console.widgets.table import Column, Row
from kvctl.console.widgets.tones import Cell
from kvctl.operate.elements import SeenElement, texts_of
from kvctl.output import utc
from kvnode.protocol.redis.elements import short_digest
from kvnode.protocol.redis.kinds import LIST, SET, STREAM, ZSET
from kvnode.protocol.types import HASH

COLUMNS = {
    LIST: (Column("INDEX", right=True), Column("ELEMENT", flex=True)),
    SET: (Column("#", right=True), Column("MEMBER", flex=True)),
    HASH: (Column("FIELD", is_name=True), Column("VALUE", flex=True)),
    ZSET: (
        Column("RANK", right=True, rank=1),
        Column("MEMBER", is_name=True),
        Column("SCORE", flex=True),
    ),
    STREAM: (
        Column("ID", is_name=True),
        Column("TIME (UTC)", rank=1, rare=True),
        Column("FIELDS", flex=True),
    ),
}
GO_TO = {
    LIST: ("index", "0 is the first element, and -1 the last"),
    SET: ("member", "its exact name"),
    HASH: ("field", "its exact name"),
    ZSET: ("score", "goes to the first member with at least this score"),
    STREAM: ("id", "an id, or a time in milliseconds since 1970"),
}
"""What names a position in each type, and its explanation."""
TIMES_MS = range(10**12, 10**13)
"""The ids of a stream that are taken for times."""


def element_rows(kind: int, listed: Sequence[SeenElement], *, is_excerpt: bool) -> list[Row]:
    """A row for each element."""
    counts = Counter(seen.element.name for seen in listed)
    rows = []
    for seen in listed:
        key = short_digest(seen.element.name).hex()
        if counts[seen.element.name] > 1:
            key += f" {seen.rank}"
        cells = _cells(kind, seen)
        if is_excerpt and kind == ZSET:
            cells = "", *cells[1:]  # these are not the lowest members
        rows.append(Row(key, cells))
    return rows


def _cells(kind: int, seen: SeenElement) -> tuple[Cell, ...]:
    name, value = map(cell_text, texts_of(seen.element))
    if kind == HASH:
        return (name, "accent"), value
    if kind == ZSET:
        return (f"{seen.rank:,}", "dim"), (name, "accent"), value
    if kind == STREAM:
        return (name, "accent"), _time_of(seen.element.name), value
    return (f"{seen.rank:,}", "accent"), name or ("(empty)", "dim")


def _time_of(entry_id: bytes) -> Cell:
    wall_ms = int.from_bytes(entry_id[:8])
    time = utc(wall_ms) if wall_ms in TIMES_MS else None
    return (time[len("1970-") : -len(".000Z")].replace("T", " "), "dim") if time else ""
