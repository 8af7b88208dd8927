"""The layers of the store: memtable, frozen memtable, cache and table, read and written as one.

Promises: a read sees the newest record of a key and never goes backwards, whatever a flush is
doing; counters and hash tree are exact, also right after a crash.
Never: holds an entry in memory for each stored key, or writes to the disk.

Theory of operation
-------------------

Writes go into the memtable, a dict. When it is full it is frozen, a new one takes its place, and
the flusher copies the frozen one into the table, on its own thread and in many transactions.

              memtable       frozen           table                          a key of the frozen memtable
    before    takes writes   EMPTY            all that was flushed           -
    freeze    a new one      the full one     as before                      is read from `frozen`
    flush     takes writes   does not change  some rows are new, some old    is read from `frozen`
    thaw      takes writes   EMPTY            all rows are new               from the cache, or the table

So a half-written table is never seen: each key that it may be wrong about is in `frozen`. A read
asks the newest layer first, and the first answer counts:

    memtable ─► frozen ─► cache ─► table            `GONE` is an answer, too: there is no such key

Hash tree and counters are not computed from the layers, but changed with each write, by the
difference between the new record and the one it replaces. For the first write of a key that needs a
read (`_replace`); after it the old record is in the memtable. The memtable remembers what it
replaces in the table, so that the flusher's counters agree with its rows after every transaction.

A flush saves the leaves of the tree, too, as they were at the freeze. The tree goes on changing
meanwhile, so `apply` copies a page of leaves into `frozen.pages` before it changes the page for the
first time.

Warning
-------

- The flusher reads the tree without a lock. `apply` must copy a page before it changes it, and
  `Steps` must read the tree before it looks for a copy.
- The cache stands below `frozen`. Whoever writes a key must take it out of the cache, or the old
  record would be back after the thaw.
- What a damaged row added to its leaf is unknown. A write over it makes the leaf doubtful, and the
  leaf is then added up again from all that can be read (`_settle_doubts`).
"""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from typing import Any

from kvnode import config
from kvnode.core.values.bulk import (
    CheckedRows,
)
from kvnode.core.values.hashtree import (
    NOTHING,
    SLOT_LEAVES,
    HashTree,
    Span,
    leaf_of,
    leaves_of,
)
from kvnode.core.values.marks import NOT_LIVE, counted, counted_in, terms_of, weigh
from kvnode.core.values.order import KeySpan
from kvnode.core.values.store import GONE, Aside, Hint, HintKey, Stored, Unreadable
from kvnode.core.values.versions import Held
from kvnode.shell.disk.cache import HotCache
from kvnode.shell.disk.keyfilter import RECORDS, REGISTERS
from kvnode.shell.disk.memtable import EMPTY, Emptied, Memtable
from kvnode.shell.sqlite.table import Table

UNUSABLE = (sqlite3.Error, ValueError, Unreadable)
"""What reading a damaged file raises, and decoding a number that is damaged."""


class Layers:
    """All that one data directory holds. Only the loop's thread calls it."""

    def __init__(self, table: Table, cache_bytes: int) -> None:
        """Begin with what the table holds. `replay.py` fills the tree. Raises one of `UNUSABLE`."""
        self.table = table
        self.keys, self.value_bytes = self.table.meta("keys"), self.table.meta("value_bytes")
        self.memtable = Memtable()
        self.frozen = EMPTY
        self.cache = HotCache(cache_bytes)
        self.leaves_rebuilt = 0
        self.tree = HashTree()
        self._held = self.memtable.records
        self._absent: set[bytes] = set()
        self._nameless: set[bytes] = set()
        """Keys that were asked for and have a place in the index, but no row: the key in the row is
        damaged."""
        self._facts, self.lost_facts = self.table.facts()
        """Facts by name, and the names of damaged facts that nothing has been noted under since."""
        self.register_rows = table.meta("registers")
        """How many registers there are, tombstones and bare promises included."""
        self.records_kept = self._has_records()
        """False means that there never was a record, as in a store that only Redis clients use."""
        self.key_filter = table.key_filter(any_records=self.records_kept)
        """It has the keys of all layers. One that it denies is not looked for in the table."""
        self._registers_kept = self.key_filter.any_registers
        self._doubtful: set[int] = set()
        """Leaves whose hash is unknown, because a write replaced a damaged row in them."""

    def _has_records(self) -> bool:
        with contextlib.suppress(Unreadable):
            return bool(self.table.rows(b"", b"", 1)[0])
        return True

    def read_ahead(self, keys: Iterable[bytes]) -> dict[bytes, Held | None]:
        """Read what a batch replaces by one statement, not by one for each key. What was read."""
        found = self._flushed_records(
            [k for k in keys if k not in self._held and self.cache.get(k) is None]
        )
        for key, held in found.items():
            if held is None:
                self._absent.add(key)
            else:
                self.cache.put(key, held)
        return found

    def _flushed_records(self, keys: list[bytes]) -> dict[bytes, Held | None]:
        """What the table has for those of these keys that may have a record."""
        may_have = self.key_filter.may_have
        return self.table.records(
            [k for k, leaf in zip(keys, leaves_of(keys), strict=True) if may_have(RECORDS, k, leaf)]
        )

    # ---- reading ---------------------------------------------------------------------------

    def get(self, key: bytes) -> Held | None:
        """The record of a key; None where there is none. Raises `Unreadable`."""
        held = self._held.get(key) or self.frozen.records.get(key)
        if held is not None:
            return held if held is not GONE else None
        if not self.records_kept:
            return None
        held = self.cache.get(key)
        if held is not None:
            return held
        if key in self._absent or not self.key_filter.may_have(RECORDS, key, leaf := leaf_of(key)):
            return None
        held = self.table.get(key)
        if held is not None:
            self.cache.put(key, held)
        elif self.tree.hash(Span(leaf, 1)) != NOTHING and self._is_orphan(leaf, key):
            self._nameless.add(key)
            raise Unreadable(key)
        else:
            if len(self._absent) >= config.ABSENT_REMEMBERED:
                self._absent.clear()
            self._absent.add(key)
        return held

    def prefetch(self, keys: Iterable[bytes]) -> None:
        """Read by one statement those of these records that are not in memory."""
        if not self.records_kept:
            return
        newest, frozen, absent, cache = self._held, self.frozen.records, self._absent, self.cache
        unknown = [k for k in keys if k not in newest and k not in frozen and k not in absent]
        if not (unknown := [key for key in unknown if cache.get(key) is None]):
            return
        found = self._flushed_records(unknown)
        if len(absent) + len(found) > config.ABSENT_REMEMBERED:
            absent.clear()
        for key, held in found.items():
            if held is not None:
                cache.put(key, held)
            elif self.tree.is_empty(leaf_of(key)):  # else `get` looks for a row without its name
                absent.add(key)

    def scan(self, after: bytes, prefix: bytes, limit: int) -> Iterator[Stored]:
        """Up to `limit` records above `after` whose key starts with `prefix`, in byte order. Raises
        `Unreadable`.
        """
        pages = self._pages(after, prefix, limit, registers=False)
        return islice((row for page in pages for row in self._newest(*page)), limit)

    def _pages(
        self, after: bytes, prefix: bytes, limit: int, *, registers: bool
    ) -> Iterator[tuple[list[bytes], dict[bytes, bytes]]]:
        """The keys of any layer page by page, dropped ones included, and the table's rows for them."""
        while True:
            rows, end = self.table.rows(after, prefix, limit, registers=registers)
            keys = set(rows)
            for layer in (self.frozen, self.memtable):
                fresh = (layer.register_order if registers else layer.order).page(
                    after, prefix, limit
                )
                keys.update(fresh)
                if fresh and len(fresh) == limit:
                    end = min(end or fresh[-1], fresh[-1])
            yield sorted(filter(end.__ge__, keys) if end else keys), rows
            if not end:
                return
            after, limit = end, config.SCAN_PAGE_MAX

    def _newest(self, keys: list[bytes], rows: dict[bytes, bytes]) -> Iterator[Stored]:
        newest, frozen = self._held, self.frozen.records
        for key in keys:
            held = newest.get(key) or frozen.get(key)
            # The table's row is decoded last: if the key was written since, damage to the row does
            # not matter.
            if held is None:
                held = self.table.decode(key, rows[key])
            if held is not GONE:
                yield Stored(key, held)

    def leaf(self, leaf: int) -> list[tuple[bytes, Held | None]]:
        """The keys and records in a leaf; None for a record that is damaged, or whose row has lost
        its key.

        Raises `Unreadable` when not even the keys can be told.
        """
        found: list[tuple[bytes, Held | None]] = []
        for key in self.keys_in(leaf):
            held = self._held.get(key) or self.frozen.records.get(key)
            if held is None:
                try:
                    held = self.table.get(key)
                except Unreadable:
                    found.append((key, None))
                    continue
                if held is None and self._is_orphan(leaf, key):
                    found.append((key, None))
            if held is not None and held is not GONE:
                found.append((key, held))
        return found

    def _is_orphan(self, leaf: int, key: bytes) -> bool:
        """Whether the index names this key but there is neither a record nor a register: the key in
        its row is damaged.
        """
        if key in self.memtable.registers or key in self.frozen.registers:
            return False
        return self.table.is_orphan(leaf, key)

    def keys_in(self, leaf: int) -> list[bytes]:
        """The keys of a leaf. Some of them may have neither a record nor a register any more."""
        return sorted(
            {*self.table.keys_in(leaf), *self.frozen.keys_in(leaf), *self.memtable.keys_in(leaf)}
        )

    def hints(self) -> dict[HintKey, Hint | None]:
        """Every hint; None for a damaged one. Raises one of `UNUSABLE`."""
        found = self.table.hints()
        for layer in (self.frozen, self.memtable):
            for of, hint in layer.hints.items():
                if hint is not None:
                    found[of] = hint
                else:
                    found.pop(of, None)
        return found

    def fact(self, name: str) -> bytes:
        """The fact last noted under this name; empty when none was."""
        return self._facts.get(name, b"")

    def register(self, key: bytes) -> bytes:
        """The register of a key; empty where there is none. Raises `Unreadable`."""
        found = self.memtable.registers.get(key)
        if found is None:
            found = self.frozen.registers.get(key)
        if found is not None:
            return found
        if not (self._registers_kept and self.key_filter.may_have(REGISTERS, key, leaf_of(key))):
            return b""
        (found,) = self.cache.registers((key,))
        if found is None:
            found = self._flushed_register(key)
            self.cache.put_register(key, found)
        return found

    def registers_of(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """The register of each key; None for a damaged one."""
        found = self.cache.registers(keys, self.frozen.registers, self.memtable.registers)
        if all(found):
            return found
        places, absent = [place for place, kept in enumerate(found) if kept is None], {}
        for at, leaf in enumerate(leaves_of([keys[place] for place in places])) if places else ():
            key = keys[place := places[at]]
            if self.key_filter.may_have(REGISTERS, key, leaf):
                try:
                    found[place] = self.register(key)
                except Unreadable:
                    continue
            else:
                found[place] = absent[key] = b""
        self.cache.put_absent(absent)  # a write looks several times
        return found

    def _flushed_register(self, key: bytes) -> bytes:
        """The register of a key as the table has it. Raises `Unreadable`."""
        found = self.table.register(key)
        fresh = key in self.memtable.records or key in self.frozen.records
        if not found and not fresh and self.table.is_orphan(leaf_of(key), key):
            raise Unreadable(key)
        return found

    def scan_registers(
        self, after: bytes, prefix: bytes, limit: int
    ) -> Iterator[tuple[bytes, bytes | None]]:
        """`scan` for registers; None for a damaged one. Raises `Unreadable` for damaged keys."""
        pages = self._pages(after, prefix, limit, registers=True) if self._registers_kept else ()
        return islice((row for page in pages for row in self._newest_registers(*page)), limit)

    def register_keys_between(self, span: KeySpan, limit: int) -> list[bytes]:
        """The first `limit` keys of registers in a span, of any layer."""
        keys = set(self.table.register_keys_between(span, limit))
        for layer in (self.frozen, self.memtable):
            keys.update(layer.register_order.between(span, limit))
        return sorted(keys, reverse=span.reverse)[:limit]

    def _newest_registers(
        self, keys: list[bytes], rows: dict[bytes, bytes]
    ) -> Iterator[tuple[bytes, bytes | None]]:
        for key in keys:
            register = self.memtable.registers.get(key, self.frozen.registers.get(key))
            if (
                register is None
                and (register := self.table.decode_register(key, rows[key])) is None
            ):
                self.cache.take_register(key)  # as in `registers_in`
            if register != b"":
                yield key, register

    def register_leaves(self, start: int, end: int) -> Iterator[int]:
        """The leaves from `start` to before `end` that may have a register, in order."""
        return self.key_filter.register_leaves(start, end if self._registers_kept else start)

    def registers_in(self, leaf: int) -> list[tuple[bytes, bytes | None]]:
        """The keys and registers in a leaf; None for a damaged register. Raises `Unreadable`."""
        found: list[tuple[bytes, bytes | None]] = []
        for key in self.keys_in(leaf) if self.key_filter.bits[REGISTERS + leaf] else ():
            fresh = key in self.memtable.registers or key in self.frozen.registers
            try:
                register = self.register(key) if fresh else self._flushed_register(key)
            except Unreadable:
                self.cache.take_register(
                    key
                )  # or it would hide the damage from whoever is to mend it
                found.append((key, None))
                continue
            if register:
                found.append((key, register))
        return found

    # ---- writing ---------------------------------------------------------------------------

    def set_aside(self, aside: Aside) -> None:
        """Take in what a turn writes beside records. Hints wait for the flush; facts and registers
        can be read at once.
        """
        if aside.registers:
            self._change_registers(aside.registers)
        if self._doubtful:
            self._settle_doubts()
        if aside.hints or aside.facts:
            self.memtable.set_aside(aside)
            self._facts |= aside.facts
            self.lost_facts -= aside.facts.keys()

    def _change_registers(self, registers: dict[bytes, bytes]) -> None:
        """Put registers in place of the old ones, in memtable, tree and counters."""
        memtable, keys, news = self.memtable, list(registers), list(registers.values())
        leaves = leaves_of(keys)
        olds = self._replace_registers(keys, leaves, news)
        memtable.registers.update(registers)
        memtable.bytes += sum(map(len, news)) - sum(map(len, olds))
        if not (all(olds) and all(news)):
            self.register_rows += olds.count(b"") - news.count(b"")
        flips, from_bytes, grown = [], int.from_bytes, 0
        for leaf, key, (was_first, was_second, was), (first, second, size) in zip(
            leaves, keys, terms_of(keys, olds), terms_of(keys, news), strict=True
        ):
            if first != was_first:
                flips.append((leaf, first ^ was_first, second ^ was_second))
            if size != was:
                if was == NOT_LIVE:
                    self.keys, grown = self.keys + 1, grown + len(key) + from_bytes(size)
                elif size == NOT_LIVE:
                    self.keys, grown = self.keys - 1, grown - len(key) - from_bytes(was)
                else:
                    grown += from_bytes(size) - from_bytes(was)
        self.value_bytes += grown
        self.tree.flip(flips)

    def _replace_registers(
        self, keys: list[bytes], leaves: list[int], news: list[bytes]
    ) -> list[bytes]:
        """The registers that these replace. Keys that are new to the memtable get their place in it."""
        memtable, frozen, take = self.memtable, self.frozen, self.cache.take_register
        olds: list[Any] = list(map(memtable.registers.get, keys))
        if all(olds):
            return olds
        replaced, fresh = memtable.replaced_registers, memtable.register_order.fresh
        for place in [place for place, old in enumerate(olds) if old is None]:
            key, leaf, old = keys[place], leaves[place], None
            if frozen is not EMPTY:
                if leaf // SLOT_LEAVES not in frozen.pages:  # as in `apply`
                    frozen.pages[leaf // SLOT_LEAVES] = self.tree.page(leaf // SLOT_LEAVES)
                if (old := frozen.registers.get(key)) is not None:
                    frozen.rewritten_registers.append(key)
            if old is None and (old := take(key)) is None:
                old = self._replaced_row(key, leaf, news[place])
            if old:
                replaced[key] = counted_in(key, old)
            else:
                self._registers_kept = True
                self.key_filter.add(REGISTERS, key, leaf)
            olds[place] = old
            memtable.place(key, leaf)
            memtable.bytes += len(key) + len(old) + config.ENTRY_OVERHEAD_BYTES
            fresh.append(key)
        memtable.register_order.seal()
        return olds

    def _replaced_row(self, key: bytes, leaf: int, register: bytes) -> bytes:
        """The register in the table that this one replaces."""
        if not self.key_filter.may_have(REGISTERS, key, leaf):
            return b""
        try:
            return self._flushed_register(key)
        except Unreadable:
            self._doubtful.add(leaf)  # as in `_replace`
            return register

    def apply(self, writes: dict[bytes, Held]) -> None:
        """Put records into the memtable, and change tree and counters accordingly."""
        # This is the hottest loop of a write. So it is one function, and stores its sums once.
        held_of_key, fresh, changes = self._held, self.memtable.order.fresh, []
        leaves, pages = self.memtable.leaves, self.frozen.pages
        flushing = self.frozen is not EMPTY
        self.records_kept |= bool(writes)
        overhead = config.ENTRY_OVERHEAD_BYTES
        keys = value_bytes = grown = 0
        for leaf, (key, held) in zip(leaves_of(list(writes)), writes.items(), strict=True):
            live, entry = held.live_bytes, len(held.blob)
            old = held_of_key.get(key)
            if old is None:
                old = self._replace(key, leaf, held)
                if leaves.setdefault(leaf, key) is not key:  # `place`, without the call
                    self.memtable.crowded.setdefault(leaf, []).append(key)
                if flushing and leaf // SLOT_LEAVES not in pages:
                    # During a flush a page is copied before its first change, because the flush
                    # saves it as it was at the freeze. That first change always comes with a key
                    # that is new to this memtable.
                    pages[leaf // SLOT_LEAVES] = self.tree.page(leaf // SLOT_LEAVES)
                fresh.append(key)
                grown += len(key) + entry + overhead
            else:
                grown += entry - len(old.blob)
            held_of_key[key] = held
            changes.append((leaf, key, old.digest, held.digest))
            if live != old.live_bytes:
                more = (not old.live_bytes) - (not live)
                keys += more
                value_bytes += more * len(key) + live - old.live_bytes
        self.tree.change_all(changes)
        self.memtable.order.seal()
        self.memtable.bytes += grown
        self.keys += keys
        self.value_bytes += value_bytes
        if self._doubtful:
            self._settle_doubts()

    def _replace(self, key: bytes, leaf: int, held: Held) -> Held:
        """Remember which record the memtable's first one of this key replaces, and return it;
        `GONE` where there is none.
        """
        old = self.frozen.records.get(key)
        if old is not None:
            self.frozen.rewritten.append(key)
        elif (old := self.cache.take(key)) is None:
            if not self.key_filter.may_have(RECORDS, key, leaf):
                self.key_filter.add(RECORDS, key, leaf)
                self._absent.discard(key)
                return GONE
            if key in self._absent:
                self._absent.discard(key)
                return GONE
            try:
                old = self.table.get(key)
                lost = old is None and key in self._nameless
            except Unreadable:
                lost = True
            if lost:
                # The old record is damaged. It was counted while it could be read, but nobody knows
                # with how many bytes: assume those of the new one. What it added to its leaf is
                # unknown, too, so the leaf is added up once the new record is in.
                self._doubtful.add(leaf)
                self._nameless.discard(key)
                old = held
                self.memtable.replaced[key] = counted(key, old)
                return old
        if old is None or old is GONE:
            return GONE
        self.memtable.replaced[key] = counted(key, old)
        return old

    def _settle_doubts(self) -> None:
        """Add up the doubtful leaves from all that can be read."""
        for leaf in self._doubtful:
            # Not even the keys can be told: the leaf stays as it was.
            with contextlib.suppress(Unreadable):
                self.tree.replace(leaf, self._entries(leaf)[0])
        self.leaves_rebuilt += len(self._doubtful)
        self._doubtful.clear()

    def mend_leaf(self, leaf: int) -> bool:
        """Add up a leaf from what is held, and have the next flush save it. True when it was wrong.

        A leaf with a damaged record stays as it is. Raises `Unreadable` when its keys cannot be
        told.
        """
        entries, damaged = self._entries(leaf)
        if damaged:
            return False
        wrong = self.tree.replace(leaf, entries)
        if wrong:
            self.memtable.mended.add(leaf // SLOT_LEAVES)
        return wrong

    def _entries(self, leaf: int) -> tuple[list[tuple[bytes, bytes]], bool]:
        """The entries of a leaf that can be read, as its hash needs them, and whether there are
        damaged ones. Raises `Unreadable`.
        """
        records, registers = self.leaf(leaf), self.registers_in(leaf)
        entries = [(key, held.digest) for key, held in records if held is not None]
        entries += [
            (key, weigh(register).mark) for key, register in registers if register is not None
        ]
        return entries, len(entries) < len(records) + len(registers)

    def note_added(self, rows: CheckedRows) -> None:
        """An intake has put these rows into the table: forget that their keys were absent."""
        self.records_kept |= bool(rows.records)
        self._registers_kept |= bool(rows.registers)
        self.register_rows += len(rows.registers)
        self._absent.clear()
        self.memtable.undue.clear()
        keys = list(rows.registers)
        for key, cached in zip(keys, self.cache.registers(keys), strict=True):
            if cached is not None:
                self.cache.take_register(key)

    # ---- flushes ---------------------------------------------------------------------------

    def freeze(self) -> None:
        """Begin a new memtable. The old one is to be flushed."""
        assert self.frozen is EMPTY
        self.frozen, self.memtable = self.memtable, Memtable()
        self._held = self.memtable.records

    def thaw(self) -> list[Emptied]:
        """Hand the frozen memtable to the cache, once the table shows all that is in it. Returns what
        is to be freed.
        """
        assert self.frozen is not EMPTY
        thawed, self.frozen = self.frozen, EMPTY
        return self.cache.inherit(thawed) + thawed.dismantle()

    def close(self) -> None:
        """Close the table."""
        self.table.close()
