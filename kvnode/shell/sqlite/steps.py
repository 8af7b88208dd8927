"""The steps of a flush: what it does to the table, statement by statement.

Promises: after every statement the index (`places`) names all rows there are, and maybe some that
are gone; each statement is bounded in rows and bytes; after the last one the saved leaves agree
with the rows. Never: commits, or walks a B-tree twice: each part is written in the order of its
table.

    hints, facts ─► places of new rows ─► rows, registers ─► places of dropped rows ─► saved leaves
                    in leaf order         in key order       in leaf order             in slot order

The saved leaves are those of the tree at the freeze: what the table holds once the flush is done. A
crash in between leaves rows, and some saved leaves, newer than the rest. The meta value `flushing`
says so from the first transaction to the last. The next open then adds up each leaf that its replay
touches. No other leaf can be wrong, and the next flush saves these.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from heapq import merge
from itertools import chain
from typing import TypeVar

from msgspec import Struct

from kvnode import config
from kvnode.core.values.hashtree import LEAVES, SLOT_LEAVES, HashTree, leaf_of
from kvnode.core.values.marks import counted
from kvnode.core.values.store import GONE, HintKey
from kvnode.protocol.ring import SLOTS
from kvnode.shell.sqlite.format import (
    encode_fact,
    encode_hint,
    encode_meta,
    encode_page,
    encode_register_row,
    encode_row,
)
from kvnode.shell.sqlite.memtable import Memtable

PILE_BITS = 13
"""Leaves are sorted in piles of 2**13. A full memtable has about a thousand in each."""

NEITHER = (
    ") AND NOT EXISTS (SELECT 1 FROM kv WHERE kv.key = places.key)"
    " AND NOT EXISTS (SELECT 1 FROM registers WHERE registers.key = places.key)"
)

Sortable = TypeVar("Sortable", bytes, HintKey)


class Statement(Struct, frozen=True):
    """One statement, and by how much it changes the table's counters."""

    sql: str
    args: tuple[object, ...]
    keys: int = 0
    value_bytes: int = 0
    rows: int = 0


def rows_of(memtable: Memtable) -> int:
    """About how many rows the flush of a memtable writes; at least one."""
    keys = len(memtable.records) + len(memtable.registers)
    places = keys - len(memtable.replaced) - len(memtable.replaced_registers)
    return 1 + len(memtable.hints) + places + keys + min(len(memtable.leaves), SLOTS)


class Steps:
    """Turns one memtable after another into statements. Only the flusher's thread calls it."""

    def __init__(self, boot: int, compress_min: int) -> None:
        self._boot = boot
        self._compress_min = compress_min

    def of(self, memtable: Memtable, tree: HashTree) -> Iterator[Statement]:
        """All statements of a flush, except the marks that end its last transaction."""
        yield Statement(
            "INSERT OR REPLACE INTO meta VALUES ('flushing', ?)", (encode_meta("flushing", b"1"),)
        )
        yield from self._hints(memtable)
        yield from _facts(memtable)
        leaves = in_leaf_order(memtable.leaves)
        gone: list[bytes] = []
        yield from _new_places(memtable, leaves)
        yield from self._rows(memtable, gone)
        yield from _registers(memtable, gone)
        yield from _dropped_places(gone)
        slots = {leaf // SLOT_LEAVES: None for leaf in leaves}
        yield from _pages(
            memtable, tree, sorted(memtable.mended | slots.keys()) if memtable.mended else slots
        )

    def _hints(self, memtable: Memtable) -> Iterator[Statement]:
        kept = Gathered("INSERT OR REPLACE INTO hints VALUES ", "(?,?,?)", ",")
        delivered = Gathered("DELETE FROM hints WHERE ", "(owner=? AND key=?)", " OR ")
        for of in in_order(memtable.hints):
            hint = memtable.hints[of]
            if hint is None:
                delivered.add(*of)
            else:
                kept.add(*of, encode_hint(of, hint, self._compress_min))
            if kept.full:
                yield kept.step()
            if delivered.full:
                yield delivered.step()
        yield from chain(kept.rest(), delivered.rest())

    def _rows(self, memtable: Memtable, gone: list[bytes]) -> Iterator[Statement]:
        """Write and delete rows, and collect the deleted keys in `gone`."""
        written = Gathered("INSERT OR REPLACE INTO kv VALUES ", "(?,?)", ",")
        dropped = Gathered("DELETE FROM kv WHERE ", "key=?", " OR ")
        for key in in_order(memtable.records):
            held = memtable.records[key]
            if held is GONE:
                gathered = dropped
                gathered.add(key)
                gone.append(key)
            else:
                gathered = written
                gathered.add(key, encode_row(key, held, self._boot, self._compress_min))
            counts, replaced = counted(key, held), memtable.replaced.get(key, 0)
            gathered.keys += bool(counts) - bool(replaced)
            gathered.value_bytes += counts - replaced
            if gathered.full:
                yield gathered.step()
        yield from chain(written.rest(), dropped.rest())


def _facts(memtable: Memtable) -> Iterator[Statement]:
    for name, fact in memtable.facts.items():
        if fact:
            yield Statement(
                "INSERT OR REPLACE INTO facts VALUES (?, ?)", (name, encode_fact(name, fact))
            )
        else:
            yield Statement("DELETE FROM facts WHERE name=?", (name,))


def _registers(memtable: Memtable, gone: list[bytes]) -> Iterator[Statement]:
    """Write and delete registers, and collect the deleted keys in `gone`."""
    written = Gathered("INSERT OR REPLACE INTO registers VALUES ", "(?,?)", ",")
    dropped = Gathered("DELETE FROM registers WHERE ", "key=?", " OR ")
    for key in in_order(memtable.registers):
        register = memtable.registers[key]
        gathered = written if register else dropped
        if register:
            gathered.add(key, encode_register_row(key, register))
        else:
            gathered.add(key)
            gone.append(key)
        counts, replaced = (
            counted(key, memtable.weights[key]),
            memtable.replaced_registers.get(key, 0),
        )
        gathered.keys += bool(counts) - bool(replaced)
        gathered.value_bytes += counts - replaced
        if gathered.full:
            yield gathered.step()
    yield from chain(written.rest(), dropped.rest())


def _new_places(memtable: Memtable, leaves: list[int]) -> Iterator[Statement]:
    gathered = Gathered("INSERT OR IGNORE INTO places VALUES ", "(?,?)", ",")
    for leaf in leaves:
        for key in memtable.keys_in(leaf):
            if memtable.is_new(key):
                gathered.add(leaf, key)
                if gathered.full:
                    yield gathered.step()
    yield from gathered.rest()


def _dropped_places(gone: list[bytes]) -> Iterator[Statement]:
    """Delete the places of keys that have neither a record nor a register any more."""
    gathered = Gathered("DELETE FROM places WHERE (", "(leaf=? AND key=?)", " OR ", NEITHER)
    of_leaf: dict[int, list[bytes]] = {}
    for key in gone:
        of_leaf.setdefault(leaf_of(key), []).append(key)
    for leaf in in_leaf_order(of_leaf):
        for key in of_leaf[leaf]:
            gathered.add(leaf, key)
            if gathered.full:
                yield gathered.step()
    yield from gathered.rest()


def _pages(memtable: Memtable, tree: HashTree, slots: Iterable[int]) -> Iterator[Statement]:
    """Save the leaves of these slots as they were when the memtable was frozen.

    The loop goes on changing the tree, but copies a page into `pages` before its first change. So
    this reads the tree first: if there is no copy after that, the page had not changed.
    """
    gathered = Gathered("INSERT OR REPLACE INTO leaves VALUES ", "(?,?)", ",")
    for slot in slots:
        now = tree.page(slot)
        gathered.add(slot, encode_page(slot, memtable.pages.get(slot, now)))
        if gathered.full:
            yield gathered.step()
    yield from gathered.rest()


class Gathered:
    """Gathers rows for one statement, up to the size that a statement should have."""

    def __init__(self, head: str, row: str, joint: str, tail: str = "") -> None:
        self._head, self._row, self._joint, self._tail = head, row, joint, tail
        self._args: list[object] = []
        self._rows = 0
        self._bytes = 0
        self.full = False
        """Whether the statement is large enough to be sent."""
        self.keys = 0
        self.value_bytes = 0

    def add(self, *args: int | str | bytes) -> None:
        """Add one row."""
        self._args += args
        self._rows += 1
        last = args[-1]
        if isinstance(last, bytes):
            self._bytes += len(last)
        self.full = self._rows >= config.FLUSH_ROWS or self._bytes >= config.FLUSH_BYTES

    def rest(self) -> Iterator[Statement]:
        """The last statement, if any rows are left."""
        if self._rows:
            yield self.step()

    def step(self) -> Statement:
        """The statement for the rows gathered so far. The next rows begin a new one."""
        sql = self._head + self._joint.join([self._row] * self._rows) + self._tail
        step = Statement(
            sql=sql,
            args=tuple(self._args),
            keys=self.keys,
            value_bytes=self.value_bytes,
            rows=self._rows,
        )
        self._args, self.full = [], False
        self._rows = self._bytes = self.keys = self.value_bytes = 0
        return step


def in_order(keys: Collection[Sortable]) -> Iterator[Sortable]:
    """Sort keys without holding the interpreter for one long sort."""
    every = list(keys)
    step = 4 * config.FLUSH_ROWS
    return merge(*(sorted(every[at : at + step]) for at in range(0, len(every), step)))


def in_leaf_order(leaves: Iterable[int]) -> list[int]:
    """Sort leaves. They are spread evenly, so they are put in piles first: leaves of two piles need
    not be compared.
    """
    piles: list[list[int]] = [[] for _ in range(LEAVES >> PILE_BITS)]
    for leaf in leaves:
        piles[leaf >> PILE_BITS].append(leaf)
    return [leaf for pile in piles for leaf in sorted(pile)]
