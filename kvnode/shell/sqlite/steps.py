"""The steps of a flush: what it does to the table, statement by statement.

Promises: after every statement each key in the index (`places`) has a row, so one without is damage. Each
statement is bounded in rows, bytes and variables. Never: commits, passes over all keys without a chance
to rest, or walks a B-tree twice: each part is written in the order of its table.

    key filter, saved leaves ─► hints ─► places of dropped rows ─► rows, registers ─► places of new rows
    in slot order                        in leaf order             in key order       in leaf order

Leaves and counters are those of the freeze, and are saved before any row. So after a crash a leaf is
either saved, or all its rows are still old, and none has to be computed from rows that may be damaged.
The table's meta says how far it is:

    mark          the last batch of the log that the table holds completely
    target        the last batch of the flush under way, which has saved its counters; 0 between flushes
    saved_slots   that flush has saved the leaves of the slots below this one
    flushing      1 after an interrupted flush of format 4 or older, which saved its leaves last
"""

from __future__ import annotations

import itertools
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, compress, filterfalse, islice
from operator import attrgetter, getitem, itemgetter
from typing import Any

from msgspec import Struct
from msgspec.structs import replace

from kvnode import config
from kvnode.core.values.bulk import (
    CheckedRows,
)
from kvnode.core.values.consensus import AHEAD, PLAIN
from kvnode.core.values.due import DueTime, record_due, register_due
from kvnode.core.values.hashtree import SLOT_LEAVES, HashTree, leaves_of
from kvnode.core.values.marks import counted, counted_in
from kvnode.core.values.store import GONE, HintKey
from kvnode.core.values.versions import Held
from kvnode.shell.disk.format import (
    encode_fact,
    encode_hint,
    encode_meta,
    encode_page,
    encode_register_rows,
    encode_row,
)
from kvnode.shell.disk.memtable import Memtable
from kvnode.shell.sqlite.table import PIECES, in_chunks

UNLESS_ROW_IN = " AND NOT EXISTS (SELECT 1 FROM {0} WHERE {0}.key = places.key)"

UNLESS_SAME = (
    " ON CONFLICT (register, key) DO UPDATE SET dead = excluded.dead, at = excluded.at"
    " WHERE at != excluded.at OR dead != excluded.dead"
)
"""Most writes of a counter keep its expiry."""

LARGE = 1_024
"""Only a row that adds so much to the counters is kept in pieces. So a flush knows which of the rows
that it replaces may have some. This is part of the format."""
LASTING = frozenset({PLAIN, PLAIN | AHEAD})
"""The kinds of registers without a due time."""
DueEntries = dict[bytes, DueTime | None]
"""Key -> its new entry in the index of due rows; None removes one."""
Columns = tuple[list[Any], list[Any], list[Any]]
Rest = Callable[[], None]
"""Called every so many keys of a pass that may make no statement."""


class Statement(Struct, frozen=True):
    """One statement."""

    sql: str
    args: tuple[object, ...]
    removes: int = 0
    """How many records or registers it has to replace or delete."""
    before: tuple[Statement, ...] = ()
    """Statements that have to precede it in the same transaction."""
    inserts: int = 0
    """How many rows it inserts, unless they are there already."""


class Steps:
    """Turns one memtable after another into statements. Only the flusher's thread calls it."""

    def __init__(self, boot: int, compress_min: int, rest: Rest, last_piece: int) -> None:
        self._ids = itertools.count((last_piece // PIECES + 1) * PIECES, PIECES)
        self._rest = rest
        self._boot = boot
        self._compress_min = compress_min

    def of(
        self, memtable: Memtable, tree: HashTree, key_filter: dict[int, bytes]
    ) -> Iterator[Statement]:
        """All statements of a flush, except the marks that begin and end it."""
        yield from leaves_steps(key_filter)
        for rows, saved_slots in saved_leaves(memtable, tree, self._rest):
            yield replace(meta_step("saved_slots", saved_slots), before=tuple(leaves_steps(rows)))
        yield from self._hints(memtable)
        for registers in (False, True):
            yield from due_steps(
                registers, {k: None for of, k in memtable.undue if of == registers}
            )
        yield from _dropped_places(memtable, self._rest)
        records = without(memtable.records, memtable.flushed_records)
        yield from self._rows(records, memtable.replaced)
        kept = without(memtable.registers, memtable.flushed_registers)
        yield from self._registers(kept, memtable.replaced_registers)
        yield from _new_places(memtable, self._rest)

    def of_new(
        self, rows: CheckedRows, leaves: dict[bytes, int], pages: dict[int, bytes]
    ) -> Iterator[Statement]:
        """The statements of an intake, which have to be one transaction."""
        keys, numbers = list(leaves), list(leaves.values())
        for some in slices(sorted(range(len(keys)), key=numbers.__getitem__), self._rest):
            places = [numbers[at] for at in some], [keys[at] for at in some]
            yield from _inserts("INSERT OR IGNORE INTO places", places)
        yield from self._rows(rows.records, {}, "IGNORE", config.INTAKE_STATEMENT_ROWS)
        yield from self._registers(rows.registers, {}, "IGNORE", config.INTAKE_STATEMENT_ROWS)
        for slots in slices(pages, self._rest):
            yield from leaves_steps({slot: encode_page(slot, pages[slot]) for slot in slots})

    def _hints(self, memtable: Memtable) -> Iterator[Statement]:
        for some in in_order(memtable.hints, self._rest):
            kept = {of: hint for of in some if (hint := memtable.hints[of]) is not None}
            rows = [encode_hint(of, hint, self._compress_min) for of, hint in kept.items()]
            owners, keys = [of[0] for of in kept], [of[1] for of in kept]
            yield from _inserts("INSERT OR REPLACE INTO hints", (owners, keys, rows))
            delivered = [of for of in some if of not in kept]
            yield from _deletes("DELETE FROM hints WHERE ", "(owner=? AND key=?)", delivered)

    def _rows(
        self,
        records: dict[bytes, Held],
        replaced: dict[bytes, int],
        conflict: str = "REPLACE",
        count: int = 0,
    ) -> Iterator[Statement]:
        """Write and delete rows."""
        for keys, helds in _by_size(in_order(records, self._rest, count), records, _record_bytes):
            rows = [
                b"" if held is GONE else encode_row(key, held, self._boot, self._compress_min)
                for key, held in zip(keys, helds, strict=True)
            ]
            counts = list(map(counted, keys, helds))
            if not all(counts) or any(map(attrgetter("expires_at"), helds)):
                yield from due_steps(False, _entries(keys, rows, map(record_due, helds)))
            yield from self._changes("kv", (keys, rows, counts), replaced, conflict)

    def _registers(
        self,
        kept: dict[bytes, bytes],
        replaced: dict[bytes, int],
        conflict: str = "REPLACE",
        count: int = 0,
    ) -> Iterator[Statement]:
        """The same for registers."""
        for keys, registers in _by_size(in_order(kept, self._rest, count), kept, _register_bytes):
            rows = list(encode_register_rows(keys, registers))
            if dropped := not all(registers):
                rows = [register and row for register, row in zip(registers, rows, strict=True)]
            if dropped or not LASTING.issuperset(map(itemgetter(0), registers)):
                yield from due_steps(True, _entries(keys, rows, map(register_due, registers)))
            counts = list(map(counted_in, keys, registers))
            yield from self._changes("registers", (keys, rows, counts), replaced, conflict)

    def _changes(
        self,
        table: str,
        columns: Columns,
        replaced: dict[bytes, int],
        conflict: str,
    ) -> Iterator[Statement]:
        """Statements for some keys, their rows (empty to delete one), and what each adds to the counters."""
        keys, rows, counts = columns
        if not all(rows):
            dropped = [key for key, row in zip(keys, rows, strict=True) if not row]
            (step,) = _deletes(f"DELETE FROM {table} WHERE ", "key=?", [(key,) for key in dropped])  # noqa: S608 -- one of two names
            yield _replacing(step, table, dropped, replaced)
            keys, rows, counts = (list(compress(column, rows)) for column in columns)
        end = 0
        for step in _inserts(f"INSERT OR {conflict} INTO {table}", (keys, rows)):
            start, end = end, end + step.inserts
            new = counts[start:end]
            whole = self._in_pieces(step, new) if max(new) >= LARGE else step
            yield _replacing(whole, table, keys[start:end], replaced)

    def _in_pieces(self, insert: Statement, counts: list[int]) -> Statement:
        """An insert of keys and rows, with the large rows kept apart."""
        args: list[Any] = list(insert.args)
        ids: list[int] = []
        pieces: list[bytes] = []
        for place, row in enumerate(args[1::2]):
            if counts[place] >= LARGE and len(row) >= config.LARGE_ROW_BYTES:
                size = config.LARGE_PIECE_BYTES
                starts = range(0, len(row), size if len(row) <= PIECES * size else len(row))
                args[2 * place + 1] = first = next(self._ids)
                ids += range(first, first + len(starts))
                pieces += [row[start : start + starts.step] for start in starts]
        before = tuple(_inserts("INSERT INTO pieces", (ids, pieces)))
        return replace(insert, args=tuple(args), before=before)


def _replacing(
    step: Statement, table: str, keys: list[bytes], replaced: dict[bytes, int]
) -> Statement:
    """A statement that replaces the rows of these keys, and deletes their pieces."""
    old = [size for size in map(replaced.get, keys) if size is not None] if replaced else []
    before = step.before
    if old and max(old) >= LARGE:
        large = tuple(key for key in keys if replaced.get(key, 0) >= LARGE)
        sql = (
            f"DELETE FROM pieces WHERE id IN (SELECT id FROM {table} CROSS JOIN pieces"  # noqa: S608 -- one of two names
            f" ON id >= value AND id < value + {PIECES}"
            f" WHERE key IN ({','.join('?' * len(large))}) AND typeof(value) = 'integer')"
        )
        before = (Statement(sql, large), *before)
    return replace(step, removes=len(old), before=before)


def _entries(keys: list[bytes], rows: list[bytes], dues: Iterable[DueTime | None]) -> DueEntries:
    return {key: due for key, row, due in zip(keys, rows, dues, strict=True) if due or not row}


def due_steps(registers: bool, entries: DueEntries) -> Iterator[Statement]:
    """Change the index of due records, or of due registers."""
    for keys in in_chunks(list(entries)):
        if timed := [(+registers, +due[0], due[1], key) for key in keys if (due := entries[key])]:
            head = "INSERT OR FAIL INTO due (register, dead, at, key)"
            for step in _inserts(head, list(zip(*timed, strict=True))):
                yield replace(step, sql=step.sql + UNLESS_SAME)
        if lasting := [key for key in keys if not entries[key]]:
            sql = f"DELETE FROM due WHERE register=? AND key IN ({','.join('?' * len(lasting))})"  # noqa: S608 -- only marks
            yield Statement(sql, (registers, *lasting))


def meta_step(name: str, number: int) -> Statement:
    """Keep a number in the table's meta."""
    row = encode_meta(name, b"%d" % number)
    return Statement("INSERT OR REPLACE INTO meta VALUES (?, ?)", (name, row), inserts=1)


def without[T](rows: dict[bytes, T], keys: set[bytes]) -> dict[bytes, T]:
    """These rows, less those of some keys."""
    return {key: row for key, row in rows.items() if key not in keys} if keys else rows


def leaves_steps(rows: dict[int, bytes]) -> Iterator[Statement]:
    """Keep rows of leaves, or of the key filter, by slot."""
    return _inserts("INSERT OR REPLACE INTO leaves", (list(rows), list(rows.values())))


def fact_steps(facts: dict[str, bytes]) -> Iterator[Statement]:
    """Keep facts, and delete the empty ones."""
    for name, fact in facts.items():
        if fact:
            yield Statement(
                "INSERT OR REPLACE INTO facts VALUES (?, ?)", (name, encode_fact(name, fact))
            )
        else:
            yield Statement("DELETE FROM facts WHERE name=?", (name,))


def _by_size[T](
    pages: Iterable[list[bytes]], values: dict[bytes, T], size: Callable[[list[T]], int]
) -> Iterator[tuple[list[bytes], list[T]]]:
    """Keys and their values, cut to `FLUSH_BYTES` or to one key: to encode them is to copy them."""
    for keys in pages:
        some = list(map(values.__getitem__, keys))
        if len(keys) > 1 and size(some) > config.FLUSH_BYTES:
            half = len(keys) // 2
            yield from _by_size((keys[:half], keys[half:]), values, size)
        else:
            yield keys, some


def _record_bytes(helds: list[Held]) -> int:
    return sum(map(len, map(attrgetter("blob"), helds)))


def _register_bytes(registers: list[bytes]) -> int:
    return sum(map(len, registers))


def _inserts(head: str, columns: Sequence[Sequence[Any]]) -> Iterator[Statement]:
    """Statements that add rows, each with at most `FLUSH_BYTES` in its last column, or with one row."""
    count, width = len(columns[0]), len(columns)
    too_many = count * width > config.SQL_VARIABLES_MAX
    if too_many or (count > 1 and sum(map(len, columns[-1])) > config.FLUSH_BYTES):
        for half in (slice(count // 2), slice(count // 2, count)):
            yield from _inserts(head, [column[half] for column in columns])
    elif count:
        args: list[object] = [None] * (count * width)
        for place, column in enumerate(columns):
            # sqlite3 binds a bytearray at once, but first looks for an adapter of each `bytes` or `bool`.
            args[place::width] = map(bytearray, column) if type(column[0]) is bytes else column
        row = f"({','.join('?' * width)})"
        yield Statement(f"{head} VALUES {','.join([row] * count)}", tuple(args), inserts=count)


def _deletes(
    head: str, condition: str, rows: Sequence[Sequence[object]], tail: str = ""
) -> Iterator[Statement]:
    """The statement that deletes these rows, if there are any."""
    if rows:
        sql = head + " OR ".join([condition] * len(rows)) + tail
        yield Statement(sql, tuple(chain.from_iterable(rows)))


def _new_places(memtable: Memtable, rest: Rest) -> Iterator[Statement]:
    """Add the places of keys that get a row, record or register, and had none in the table."""
    new: list[bytes] = []
    placed = {} if memtable.resumed else memtable.replaced
    for keys in slices(memtable.records, rest):
        new += [k for k in keys if k not in placed and memtable.records[k] is not GONE]
    placed = {} if memtable.resumed else memtable.replaced_registers
    for keys in slices(memtable.registers, rest):
        new += [k for k in keys if k not in placed and memtable.registers[k]]
    for places in _places(new, rest):
        yield from _inserts("INSERT OR IGNORE INTO places", list(zip(*places, strict=True)))


def _dropped_places(memtable: Memtable, rest: Rest) -> Iterator[Statement]:
    """Delete the places of keys that are about to lose their last row."""
    records: set[bytes] = set()
    registers: set[bytes] = set()
    for keys in slices(memtable.records, rest):
        records.update([key for key in keys if memtable.records[key] is GONE])
    for keys in slices(memtable.registers, rest):
        registers.update(filterfalse(memtable.registers.get, keys))
    for dropped, condition in (
        (records & registers, ""),
        (records - registers, UNLESS_ROW_IN.format("registers")),
        (registers - records, UNLESS_ROW_IN.format("kv")),
    ):
        for places in _places(list(dropped), rest):
            head = "DELETE FROM places WHERE ("
            yield from _deletes(head, "(leaf=? AND key=?)", places, ")" + condition)


def _places(keys: list[bytes], rest: Rest) -> Iterator[list[tuple[int, bytes]]]:
    """Leaf and key of each of these keys, in leaf order, as many at a time as a statement takes."""
    pairs = (zip(leaves_of(some), some, strict=True) for some in slices(keys, rest))
    return in_order(chain.from_iterable(pairs), rest)


def saved_leaves(
    memtable: Memtable, tree: HashTree, rest: Rest
) -> Iterator[tuple[dict[int, bytes], int]]:
    """The rows of the leaves as of the freeze, some slots at a time, each with `saved_slots` after it.

    The loop goes on changing the tree, but copies a page into `pages` before its first change. So
    this reads the tree first: if there is no copy after that, the page had not changed.
    """
    changed = set(memtable.mended)
    for leaves in slices(memtable.leaves, rest):
        changed.update([leaf // SLOT_LEAVES for leaf in leaves])
    slots = sorted(slot for slot in changed if slot >= memtable.saved_slots)
    for start in range(0, len(slots), config.FLUSH_ROWS):
        some = slots[start : start + config.FLUSH_ROWS]
        now = list(map(tree.page, some))
        rows = map(encode_page, some, map(memtable.pages.get, some, now))
        yield dict(zip(some, rows, strict=True)), some[-1] + 1


def slices[T](those: Iterable[T], rest: Rest) -> Iterator[list[T]]:
    """All of these, some at a time, with a chance to rest after each slice."""
    left = iter(those)
    while some := list(islice(left, 4 * config.FLUSH_ROWS)):
        yield some
        rest()


def in_order[Sortable: (bytes, HintKey, tuple[int, bytes])](
    keys: Iterable[Sortable], rest: Rest, count: int = 0
) -> Iterator[list[Sortable]]:
    """Sort keys without holding the interpreter for one long sort, and give them `count` at a time, or
    `FLUSH_ROWS`. Short runs are sorted first. A sample cuts them into short ranges, each sorted by itself.
    """
    count = count or config.FLUSH_ROWS
    runs = list(map(sorted, slices(keys, rest)))
    sample: list[Sortable] = sorted(
        [key for run in runs for key in run[:: config.FLUSH_ROWS // 8 or 1]]
    )
    starts = [0] * len(runs)
    ready: list[Sortable] = []
    for bound in [*sample[32::32], None]:
        ends = [len(run) if bound is None else bisect_left(run, bound) for run in runs]
        ready += sorted(chain.from_iterable(map(getitem, runs, map(slice, starts, ends))))
        starts = ends
        while len(ready) >= count or (ready and bound is None):
            yield ready[:count]
            del ready[:count]
