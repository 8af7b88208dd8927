"""The steps of a flush: what it does to the table, statement by statement.

Promises: after every statement the index (`places`) names all rows there are, and maybe some that
are gone; each statement is bounded in rows and bytes; after the last one the saved leaves agree
with the rows. Never: commits, passes over all keys without a chance to rest, or walks a B-tree
twice: each part is written in the order of its table.

    hints, facts ─► places of new rows ─► rows, registers ─► places of dropped rows ─► saved leaves
                    in leaf order         in key order       in leaf order             in slot order

The saved leaves are those of the tree at the freeze: what the table holds once the flush is done. A
crash in between leaves rows, and some saved leaves, newer than the rest. The meta value `flushing`
says so from the first transaction to the last. The next open then adds up each leaf that its replay
touches. No other leaf can be wrong, and the next flush saves these.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from heapq import merge
from itertools import chain, islice
from typing import TypeVar

from msgspec import Struct

from kvnode import config
from kvnode.core.values.hashtree import LEAVES, SLOT_LEAVES, HashTree, leaf_of
from kvnode.core.values.marks import counted
from kvnode.core.values.store import GONE, HintKey
from kvnode.shell.disk.format import (
    encode_fact,
    encode_hint,
    encode_meta,
    encode_page,
    encode_register_row,
    encode_row,
)
from kvnode.shell.disk.memtable import Memtable

PILE_BITS = 13
"""Leaves are sorted in piles of 2**13. A full memtable has about a thousand in each."""

NEITHER = (
    ") AND NOT EXISTS (SELECT 1 FROM kv WHERE kv.key = places.key)"
    " AND NOT EXISTS (SELECT 1 FROM registers WHERE registers.key = places.key)"
)

Sortable = TypeVar("Sortable", bytes, HintKey)
T = TypeVar("T")
Rest = Callable[[], None]
"""Called every so many keys of a pass that may make no statement."""


class Statement(Struct, frozen=True):
    """One statement, and by how much it changes the table's counters."""

    sql: str
    args: tuple[object, ...]
    keys: int = 0
    value_bytes: int = 0


class Steps:
    """Turns one memtable after another into statements. Only the flusher's thread calls it."""

    def __init__(self, boot: int, compress_min: int, rest: Rest) -> None:
        self._rest = rest
        self._boot = boot
        self._compress_min = compress_min

    def of(self, memtable: Memtable, tree: HashTree) -> Iterator[Statement]:
        """All statements of a flush, except the marks that end its last transaction."""
        yield Statement(
            "INSERT OR REPLACE INTO meta VALUES ('flushing', ?)", (encode_meta("flushing", b"1"),)
        )
        yield from self._hints(memtable)
        yield from _facts(memtable)
        gone: list[bytes] = []
        yield from _new_places(memtable, self._rest)
        yield from self._rows(memtable, gone)
        yield from _registers(memtable, gone, self._rest)
        yield from _dropped_places(gone, self._rest)
        yield from _pages(memtable, tree, slots_of(memtable, self._rest))

    def _hints(self, memtable: Memtable) -> Iterator[Statement]:
        kept = Gathered("INSERT OR REPLACE INTO hints VALUES ", "(?,?,?)", ",")
        delivered = Gathered("DELETE FROM hints WHERE ", "(owner=? AND key=?)", " OR ")
        for of in in_order(memtable.hints, self._rest):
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
        for key in in_order(memtable.records, self._rest):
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


def _registers(memtable: Memtable, gone: list[bytes], rest: Rest) -> Iterator[Statement]:
    """Write and delete registers, and collect the deleted keys in `gone`."""
    written = Gathered("INSERT OR REPLACE INTO registers VALUES ", "(?,?)", ",")
    dropped = Gathered("DELETE FROM registers WHERE ", "key=?", " OR ")
    for key in in_order(memtable.registers, rest):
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


def _new_places(memtable: Memtable, rest: Rest) -> Iterator[Statement]:
    """Add the places of keys that get a row, record or register, and have none in the table now."""
    new: list[bytes] = []
    for keys in slices(memtable.records, rest):
        new += [k for k in keys if k not in memtable.replaced and memtable.records[k] is not GONE]
    for keys in slices(memtable.registers, rest):
        new += [k for k in keys if k not in memtable.replaced_registers and memtable.registers[k]]
    return _places(Gathered("INSERT OR IGNORE INTO places VALUES ", "(?,?)", ","), new, rest)


def _dropped_places(gone: list[bytes], rest: Rest) -> Iterator[Statement]:
    """Delete the places of keys that have neither a record nor a register any more."""
    gathered = Gathered("DELETE FROM places WHERE (", "(leaf=? AND key=?)", " OR ", NEITHER)
    return _places(gathered, gone, rest)


def _places(gathered: Gathered, keys: list[bytes], rest: Rest) -> Iterator[Statement]:
    """Statements about the places of these keys, in leaf order. Leaves are spread evenly, so they are
    put in piles first: leaves of two piles need not be compared.
    """
    piles: list[list[tuple[int, bytes]]] = [[] for _ in range(LEAVES >> PILE_BITS)]
    for some in slices(keys, rest):
        for key in some:
            leaf = leaf_of(key)
            piles[leaf >> PILE_BITS].append((leaf, key))
    while piles:
        for leaf, key in sorted(piles.pop(0)):
            gathered.add(leaf, key)
            if gathered.full:
                yield gathered.step()
    yield from gathered.rest()


def slots_of(memtable: Memtable, rest: Rest) -> list[int]:
    """The slots whose leaves a flush saves, in order."""
    slots = set(memtable.mended)
    for leaves in slices(memtable.leaves, rest):
        slots.update([leaf // SLOT_LEAVES for leaf in leaves])
    return sorted(slots)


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
        )
        self._args, self.full = [], False
        self._rows = self._bytes = self.keys = self.value_bytes = 0
        return step


def slices(those: Iterable[T], rest: Rest) -> Iterator[list[T]]:
    """All of these, some at a time, with a chance to rest after each slice."""
    left = iter(those)
    while some := list(islice(left, 4 * config.FLUSH_ROWS)):
        yield some
        rest()


def in_order(keys: Iterable[Sortable], rest: Rest) -> Iterator[Sortable]:
    """Sort keys without holding the interpreter for one long sort."""
    return merge(*map(sorted, slices(keys, rest)))
