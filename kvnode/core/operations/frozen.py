"""A frozen view: what a store and the hints held at the end of one turn, while the store goes on.

Promises: a page has every record, hint and register that the selected leaves had then, and nothing
later. Never: leaves out a damaged key without naming it, or keeps an overwritten row outside its
scratch table.

    page = rows of the store, scanned or by listed keys ◄─ old rows in their place ◄─ hints merged in
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import chain
from typing import NamedTuple

from kvnode import config
from kvnode.core.state.outbox import Turn
from kvnode.core.values.hashtree import leaves_of
from kvnode.core.values.leafsets import LeafHashes, LeafSet, each_leaf, leaf_set, short_hashes
from kvnode.core.values.order import span_after
from kvnode.core.values.store import HOLE, Hint, Store, Unreadable, each_row
from kvnode.core.values.versions import merge_held
from kvnode.protocol.backup.snapshots import SnapshotPage

RECORD, REGISTER, LISTED = b"r", b"s", b"t"
"""Prefixes in the scratch table: the two kinds of old rows, and the keys of selected leaves."""
FIRST_PAGE_KEYS = 8


class RowRun(NamedTuple):
    """Rows in byte order. An empty one stands for no row."""

    rows: dict[bytes, bytes]
    end: bytes
    """The last key, if more may follow."""


class FrozenView:
    """One moment of a store. Its methods raise `Unreadable` or `ScratchFailed`."""

    def __init__(self, store: Store, hints: list[dict[bytes, Hint]]) -> None:
        self._store = store
        self._hints = hints
        self._scratch = store.scratch()
        self.hashes: LeafHashes = short_hashes(store.tree)
        self.bytes = 0
        """Of the old rows."""
        self.merged = b""
        """No key up to this one will be read again."""
        self.selected: LeafSet | None = None
        """The leaves that pages show; None for all."""
        self._unlisted: Iterator[int] | None = None
        """Selected leaves whose keys are still to be listed; None if the store is scanned instead."""
        self._ahead: dict[bytes, tuple[bytes, RowRun]] = {}
        """For each kind the run that was scanned last, and the key after which it began."""
        self._limit = FIRST_PAGE_KEYS

    @cached_property
    def _hinted_keys(self) -> list[bytes]:
        return sorted(set(chain.from_iterable(self._hints)))

    @cached_property
    def hinted(self) -> LeafSet:
        """The leaves that have a hint, of which their hashes say nothing."""
        return leaf_set(leaves_of(self._hinted_keys))

    def preserve(self, turn: Turn) -> None:
        """Copy the rows that a turn is about to replace."""
        registers = turn.aside.registers if turn.aside else {}
        old = [
            (kind + key, self._stored(kind, key))
            for kind, keys in ((RECORD, turn.writes), (REGISTER, registers))
            for key in keys
            if key > self.merged and kind + key not in self._scratch
        ]
        if old:
            self._scratch.add(old)
            self.bytes += sum(map(len, chain.from_iterable(old)))

    def _stored(self, kind: bytes, key: bytes) -> bytes:
        """A row of the store. A damaged one of either kind is a `HOLE`."""
        try:
            if kind == REGISTER:
                return self._store.register(key)
            held = self._store.get(key)
        except Unreadable:
            return HOLE
        return b"" if held is None else held.blob

    def select(self, leaves: LeafSet) -> None:
        """Add leaves to the selection. Few are read by the index of leaves, and many by a scan."""
        selected = self.selected or {}
        self.selected = selected | {s: mask | selected.get(s, 0) for s, mask in leaves.items()}
        used = max(len(self.hashes), self._store.tree.leaves_used())
        few = sum(map(int.bit_count, self.selected.values())) * config.SNAPSHOT_LIST_COST < used
        self._unlisted = each_leaf(self.selected) if few else None

    def _list_some(self, leaves: Iterator[int]) -> bool:
        """List the keys of some more leaves. True if all are listed. A key that has gone since the
        moment is among the old rows.
        """
        keys: list[bytes] = []
        done = True
        for count, leaf in enumerate(leaves):
            keys += self._store.keys_in(leaf)
            if max(count, len(keys)) >= config.SNAPSHOT_PAGE_KEYS:
                done = False
                break
        self._scratch.add((LISTED + key, b"") for key in keys)
        return done

    def page(self, after: bytes) -> SnapshotPage:
        """The page above a key. Raises `MsgspecError` for too many siblings."""
        if self._unlisted is not None and not self._list_some(self._unlisted):
            return SnapshotPage(0, {}, {}, b"", again=True)
        read = self._scanned if self._unlisted is None else self._listed
        stored = read(RECORD, after), read(REGISTER, after)
        end = _first_end(stored)
        old = [self._cut(self._scratched(kind, after, end)) for kind in (RECORD, REGISTER)]
        hints = self._cut(self._hinted_rows(after, end))
        end = _first_end((*stored, *old, hints))
        records, registers = stored[0].rows | old[0].rows, stored[1].rows | old[1].rows
        damaged: dict[bytes, bytes] = {}
        for rows in (records, registers):
            damaged |= {key: rows.pop(key) for key in [k for k in rows if rows[k][:1] == HOLE]}
        for key, hint in hints.rows.items():
            own = records.get(key)
            records[key] = merge_held(merge_held(None, hint), own).blob if own else hint
        page = SnapshotPage(
            rid=0,
            records=self._shown(records, end),
            registers=self._shown(registers, end),
            end=end,
            damaged=tuple(self._shown(damaged, end)),
        )
        size = sum(map(len, chain(records.values(), registers.values())))
        fitting = config.SNAPSHOT_PAGE_BYTES * (len(records) + len(registers)) // (size + 1)
        self._limit = max(2, min(fitting, 4 * self._limit, config.SNAPSHOT_PAGE_KEYS))
        return page

    def _scanned(self, kind: bytes, after: bytes) -> RowRun:
        """The next rows of the store. A run that lay wholly beyond the last page is used again."""
        if kind in self._ahead:
            start, run = self._ahead[kind]
            if start <= after and (not run.rows or after < next(iter(run.rows))):
                return run
        span = span_after(after, b"")
        run = self._cut(each_row(self._store, span, self._limit, registers=kind == REGISTER))
        self._ahead[kind] = after, run
        return run

    def restart(self) -> None:
        """Forget what was read ahead from a table that is being rebuilt."""
        self._ahead.clear()
        if self.selected is not None:
            self.select({})

    def _listed(self, kind: bytes, after: bytes) -> RowRun:
        listed = self._scratched(LISTED, after, b"")
        return self._cut((key, self._stored(kind, key)) for key, _ in listed)

    def _scratched(self, kind: bytes, after: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        for name, row in self._scratch.rows(kind + after, self._limit):
            if name[:1] != kind or b"" < end < name[1:]:
                return
            yield name[1:], row

    def _hinted_rows(self, after: bytes, end: bytes) -> Iterator[tuple[bytes, bytes]]:
        start = bisect_right(self._hinted_keys, after)
        for key in self._hinted_keys[start : start + self._limit]:
            if b"" < end < key:
                return
            held, *others = (hints[key].held for hints in self._hints if key in hints)
            for other in others:
                held = merge_held(held, other.blob)
            yield key, held.blob

    def _cut(self, rows: Iterable[tuple[bytes, bytes | None]]) -> RowRun:
        """The first rows, as many as fit a page."""
        page: dict[bytes, bytes] = {}
        size = 0
        for key, row in rows:
            page[key] = HOLE if row is None else row
            size += len(page[key])
            if size >= config.SNAPSHOT_PAGE_BYTES or len(page) == self._limit:
                return RowRun(page, key)
        return RowRun(page, b"")

    def _shown(self, rows: dict[bytes, bytes], end: bytes) -> dict[bytes, bytes]:
        keys = [key for key, row in rows.items() if row and (not end or key <= end)]
        if self.selected is not None:
            mask, placed = self.selected.get, zip(keys, leaves_of(keys), strict=True)
            keys = [key for key, leaf in placed if mask(leaf >> 6, 0) >> (leaf & 63) & 1]
        return {key: rows[key] for key in keys}

    def close(self) -> None:
        """Free the old rows."""
        self._scratch.close()


def _first_end(runs: Iterable[RowRun]) -> bytes:
    return min((run.end for run in runs if run.end), default=b"")
