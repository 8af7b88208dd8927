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
read (`_replace`); after it the old record is in the memtable.

A flush saves the leaves of the tree, too, as they were at the freeze. The tree goes on changing
meanwhile, so `apply` copies a page of leaves into `frozen.pages` before it changes the page for the
first time.

Warning
-------

- The flusher reads the tree without a lock. `apply` must copy a page before it changes it, and
  `Steps` must read the tree before it looks for a copy.
- The cache stands below `frozen`. Whoever writes a key must take it out of the cache, or the old
  record would be back after the thaw.
- What a damaged row added to its leaf is unknown. A write over it leaves the hash as it is, and the
  leaf is added up again once all its rows can be read (`_settle_doubts`).
"""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from msgspec import Struct

from kvnode import config
from kvnode.core.values.bulk import (
    CheckedRows,
)
from kvnode.core.values.damage import LOST_LEAVES, decode_leaves
from kvnode.core.values.hashtree import (
    SLOT_LEAVES,
    EntryChange,
    HashTree,
    Span,
    Words,
    contribution,
    leaf_hash,
    leaf_of,
    leaves_of,
)
from kvnode.core.values.leafsets import LeafSet, has_leaf
from kvnode.core.values.marks import (
    NOT_LIVE,
    LeafRows,
    counted,
    counted_in,
    terms_of,
    terms_of_one,
    unknown_mark,
)
from kvnode.core.values.order import KeySpan, span_after
from kvnode.core.values.rowpages import RowPage, overlaid, record_page, register_page
from kvnode.core.values.store import GONE, HOLE, Aside, Hint, HintKey, Unreadable
from kvnode.core.values.tombstones import TombstoneCount
from kvnode.core.values.versions import Held, merge_held
from kvnode.protocol.redis.databases import PAGES_HEADER
from kvnode.shell.disk.cache import HotCache
from kvnode.shell.disk.fingerprints import Fingerprints
from kvnode.shell.disk.format import Damaged
from kvnode.shell.disk.keyfilter import RECORDS, REGISTERS, KeyFilter
from kvnode.shell.disk.memtable import EMPTY, Emptied, Memtable
from kvnode.shell.sqlite.table import Table

UNUSABLE = (sqlite3.Error, ValueError, MemoryError, Unreadable)
"""What reading a damaged file raises, and decoding a number that is damaged."""


class Summary(Struct, frozen=True):
    """What a flush saves beside rows and leaves, as of the freeze."""

    counters: dict[str, int]
    facts: dict[str, bytes]
    key_filter: KeyFilter


class Layers:
    """All that one data directory holds. Only the loop's thread calls it."""

    def __init__(self, table: Table, cache_bytes: int, facts: dict[str, bytes]) -> None:
        """Begin with what the table holds. `replay.py` fills the tree. Raises one of `UNUSABLE`."""
        self.table = table
        self.load_counters()
        self.summary: Summary | None = None
        """That of the frozen memtable."""
        self.memtable = Memtable()
        self.frozen = EMPTY
        self.cache = HotCache(cache_bytes)
        self.leaves_rebuilt = 0
        self.tree = HashTree()
        self._held = self.memtable.records
        self._absent: set[bytes] = set()
        self.records_kept = self._has_records()
        """False means that there never was a record, as in a store that only Redis clients use."""
        self.facts: dict[str, bytes] = {}
        self._lost: LeafSet = {}
        self.note_facts(facts)
        self.key_filter = table.key_filter(any_records=self.records_kept)
        """It has the keys of all layers. One that it denies is not looked for in the table."""
        self.records_kept |= self.key_filter.any_records  # damage may hide them all
        self._registers_kept = self.key_filter.any_registers
        self._doubtful: set[int] = set()
        """Leaves whose hash is unknown, because a write replaced a damaged row in them."""
        self._fingerprints = Fingerprints(
            max(cache_bytes // config.CACHE_BYTES_PER_FINGERPRINT, config.VERIFIED_REMEMBERED)
        )
        self._crowded: set[int] = set()
        """Leaves that were found too large to add up, since the last flush."""
        self.dropped_rows = 0
        """Rows that were dropped since the last step of `filtersweep.py`."""

    def load_counters(self) -> None:
        """Take the counters that the last flush has saved."""
        self.keys = self.table.meta("keys")
        self.collection_pages = self.table.meta("collection_pages")
        """How many of the keys are pages of large collections."""
        self.value_bytes = self.table.meta("value_bytes")
        self.register_rows = self.table.meta("registers")
        """How many registers there are, tombstones and bare promises included."""
        self.tombstones = TombstoneCount(
            self.table.meta("tombstones"), self.table.meta("tombstone_key_bytes")
        )
        self.count_doubts = 1 - self.table.meta("counted")
        """How often the counters came into doubt since they were exact (`recount.py`)."""

    @property
    def data_bytes(self) -> int:
        """About what all rows take in a table with full pages, without compression."""
        return self.value_bytes + self.keys * config.LIVE_ROW_BYTES + self.tombstones.size

    def note_facts(self, facts: dict[str, bytes]) -> None:
        """Show these facts from now on."""
        self.facts |= facts
        if LOST_LEAVES in facts:
            self._lost = decode_leaves(facts[LOST_LEAVES])

    def _has_records(self) -> bool:
        with contextlib.suppress(Unreadable):
            return bool(self.table.rows(b"", b"", 1)[0])
        return True

    def read_ahead(self, keys: Iterable[bytes]) -> dict[bytes, Held | None]:
        """Read the records that a replay replaces by one statement, and return them."""
        flushed = [key for key in keys if key not in self.frozen.records]
        found = self.table.records(list(self.key_filter.passing(RECORDS, flushed)))
        for key, held in found.items():
            if held is None:
                self._absent.add(key)
            else:
                self.cache.put(key, held)
        return found

    def read_registers_ahead(self, keys: Sequence[bytes]) -> dict[bytes, bytes]:
        """The same for registers."""
        may_have, frozen = self.key_filter.may_have, self.frozen.registers
        places = zip(keys, leaves_of(keys), strict=True)
        found = self.table.registers(
            [key for key, leaf in places if may_have(REGISTERS, key, leaf) and key not in frozen]
        )
        for key, register in found.items():
            self.cache.put_register(key, register)
        return found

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
            self._verify(key, leaf, self.tree.remember_entry(key, held.digest))
            self.cache.put(key, held)
        else:
            self._verify(key, leaf, None)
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
        if not (unknown := cache.missing(unknown)):
            return
        leaves = self.key_filter.passing(RECORDS, unknown)
        found = self.table.records(list(leaves))
        if len(absent) + len(found) > config.ABSENT_REMEMBERED:
            absent.clear()
        verified = {}
        entry_of = self.tree.remember_entry
        for key, held in found.items():
            try:
                if held is None:
                    self._verify(key, leaves[key], None)
                    absent.add(key)
                else:
                    self._verify(key, leaves[key], entry_of(key, held.digest))
                    verified[key] = held
            except Unreadable:
                continue
        cache.put_all(verified)

    def is_lost(self, leaf: int) -> bool:
        """Whether a leaf may lack rows that nobody can name."""
        return has_leaf(self._lost, leaf)

    def _verify(self, key: bytes, leaf: int, entry: Words | None) -> None:
        """Compare what the table has for a key with the hash tree, because an old version passes its
        checksum. Raises `Unreadable`. docs/internals/damage.md "Verifying a read" has the cases.

        entry: what the row adds to its leaf; None if there is no row.
        """
        if self._lost and self.is_lost(leaf):
            raise Unreadable(key)
        if self.table.checks_pages:
            return
        expected = self.tree.words(leaf)
        found = entry is not None
        entry = entry or (0, 0)
        if entry == expected:
            return
        if not found and not self.key_filter.is_alone(key, leaf):
            return  # the table has asked its index
        if entry[0] and self._fingerprints.prove(leaf, entry[0], expected[0]):
            return
        try:
            keys = self.keys_unless_crowded(leaf)
            if keys is None:
                named = self.table.is_indexed(key, leaf)
            else:
                named = key in keys
                if not self.adds_up(leaf, keys - {key}, entry):
                    self.rows_in(leaf)  # raises, unless a second or a damaged row explains it
        except Unreadable as error:
            raise Unreadable(key) from error
        if found and not named:
            raise self.table.broken(Damaged("a row is missing from the index"), key)

    def keys_unless_crowded(self, leaf: int) -> set[bytes] | None:
        """`keys_in`; None if the keys are too many to read for one request. Raises `Unreadable`."""
        if leaf in self._crowded:
            return None
        keys = set(self.table.keys_in(leaf, config.VERIFY_KEYS_MAX + 1))
        keys.update(self.frozen.keys_in(leaf), self.memtable.keys_in(leaf))
        if len(keys) <= config.VERIFY_KEYS_MAX:
            return keys
        if len(self._crowded) < config.VERIFIED_REMEMBERED:
            self._crowded.add(leaf)
        return None

    def adds_up(self, leaf: int, keys: Iterable[bytes], *known: Words) -> bool:
        """Whether a leaf consists of the rows of these keys, and of the `known` entries."""
        rows = self._read_rows(leaf, keys)
        entries = [contribution(key, held.digest) for key, held in rows.records if held]
        entries += [terms_of_one(key, row)[:2] for key, row in rows.registers if row]
        entries += known
        first, second = self.tree.words(leaf)
        for entry in entries:
            first ^= entry[0]
            second ^= entry[1]
        if rows.damaged() or first or second:
            return False
        self._fingerprints.remember(leaf, [entry[0] for entry in entries])
        return True

    def readable_rows(
        self, after: bytes, *, registers: bool
    ) -> tuple[dict[bytes, Held | bytes], bytes]:
        """The readable rows of the next page, and its last key; none at the end. Raises `Unreadable`."""
        page = self.rows_between(span_after(after, b""), config.RECOUNT_ROWS, registers=registers)
        rows: dict[bytes, Held | bytes] = {}
        for key, row in page.rows.items():
            if row and row != HOLE:
                rows[key] = row if registers else merge_held(None, row)
            elif row and registers:  # damaged, or stored as a hole of which nothing is known
                with contextlib.suppress(Unreadable):
                    rows[key] = self.register(key)
        return rows, page.end

    def rows_in(self, leaf: int) -> LeafRows:
        """The rows of a leaf, read past the cache. Raises `Unreadable` if they may not be all."""
        rows = self._read_leaf(leaf)
        if self.table.checks_pages:
            return rows
        if rows.damaged():
            if self.table.health.damage:
                raise Unreadable
        elif leaf_hash(rows.entries()) != self.tree.hash(Span(leaf, 1)):
            raise self.table.broken(Damaged(f"the rows of leaf {leaf} do not match its hash"))
        return rows

    def _read_leaf(self, leaf: int) -> LeafRows:
        return self._read_rows(leaf, self.keys_in(leaf))

    def _read_rows(self, leaf: int, keys: Iterable[bytes]) -> LeafRows:
        rows, may_have = LeafRows([], []), self.key_filter.may_have
        for key in keys:
            try:
                held = self._held.get(key) or self.frozen.records.get(key)
                if held is None and may_have(RECORDS, key, leaf):
                    held = self.table.get(key)
                if held is not None and held is not GONE:
                    rows.records.append((key, held))
            except Unreadable:
                rows.records.append((key, None))
            try:
                register = self.memtable.registers.get(key, self.frozen.registers.get(key))
                if register is None and may_have(REGISTERS, key, leaf):
                    register = self.table.register(key)
                if register:
                    rows.registers.append((key, register))
            except Unreadable:
                self.cache.take_register(key)  # or it would hide the damage from its repair
                rows.registers.append((key, None))
        return rows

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
        return self.facts.get(name, b"")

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
            found = self._admit_register(key, leaf_of(key), self.table.register(key))
        return found

    def _admit_register(self, key: bytes, leaf: int, register: bytes) -> bytes:
        """Verify what the table has for a key, cache it and return it. Raises `Unreadable`."""
        self._verify(key, leaf, terms_of_one(key, register)[:2] if register else None)
        self.cache.put_register(key, register)
        return register

    def registers_of(self, keys: Sequence[bytes]) -> list[bytes | None]:
        """The register of each key; None for a damaged one."""
        found = self.cache.registers(keys, self.frozen.registers, self.memtable.registers)
        if all(found):
            return found
        places, absent = [place for place, kept in enumerate(found) if kept is None], {}
        if not places:
            return found
        stored = {}
        for at, leaf in enumerate(leaves_of([keys[place] for place in places])):
            key = keys[place := places[at]]
            if self.key_filter.may_have(REGISTERS, key, leaf):
                stored[key] = leaf
            else:
                found[place] = absent[key] = b""
        self.cache.put_absent(absent)  # a write looks several times
        if stored:
            return list(map(self._load_registers(stored).get, keys, found))
        return found

    def _load_registers(self, leaves: dict[bytes, int]) -> dict[bytes, bytes]:
        """Bring the registers of these keys from the table to the cache. Damaged ones are left out."""
        rows = self.table.registers(list(leaves)) if len(leaves) > 2 else {}
        loaded = {}
        for key, leaf in leaves.items():
            try:
                row = rows[key] if key in rows else self.table.register(key)
                loaded[key] = self._admit_register(key, leaf, row)
            except Unreadable:
                continue
        return loaded

    def rows_between(self, span: KeySpan, limit: int, *, registers: bool) -> RowPage:
        """`Store.rows_between`."""
        if registers and not self._registers_kept:
            return RowPage({})
        layers = self.frozen, self.memtable
        replaced = [layer.registers if registers else layer.records for layer in layers]
        page = self.table.checked_rows(span, limit, replaced, registers=registers)
        if registers and HOLE in page.rows.values():
            for key in [key for key, row in page.rows.items() if row == HOLE]:
                self.cache.take_register(key)  # as in `_read_leaf`
        for layer in layers:
            if registers:
                newer = register_page(layer.register_order, layer.registers, span, limit)
            else:
                newer = record_page(layer.order, layer.records, span, limit)
            page = overlaid(page, newer, span)
        return page

    def register_leaves(self, start: int, end: int) -> Iterator[int]:
        """The leaves from `start` to before `end` that may have a register, in order."""
        return self.key_filter.register_leaves(start, end if self._registers_kept else start)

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
            self.note_facts(aside.facts)

    def _change_registers(self, registers: dict[bytes, bytes]) -> None:
        """Put registers in place of the old ones, in memtable, tree and counters."""
        memtable, keys, news = self.memtable, list(registers), list(registers.values())
        leaves = leaves_of(keys)
        olds = self._replace_registers(keys, leaves, news)
        memtable.registers.update(registers)
        memtable.bytes += sum(map(len, news)) - sum(map(len, olds))
        if not (all(olds) and all(news)):
            self.register_rows += olds.count(b"") - news.count(b"")
            self.dropped_rows += news.count(b"")
        flips, from_bytes, grown = [], int.from_bytes, 0
        replaced: list[EntryChange] | None = [] if self._fingerprints.count else None
        for leaf, key, (was_first, was_second, was), (first, second, size) in zip(
            leaves, keys, terms_of(keys, olds), terms_of(keys, news), strict=True
        ):
            if first != was_first:
                flips.append((leaf, first ^ was_first, second ^ was_second))
                if replaced is not None:
                    replaced.append((leaf, was_first, first))
            if size != was:
                if was == NOT_LIVE:
                    self.keys, grown = self.keys + 1, grown + len(key) + from_bytes(size)
                    self.collection_pages += key.startswith(PAGES_HEADER)
                    if was_first:  # `is_tombstone`, by what is at hand
                        self.tombstones.add(key, -1)
                elif size == NOT_LIVE:
                    self.keys, grown = self.keys - 1, grown - len(key) - from_bytes(was)
                    self.collection_pages -= key.startswith(PAGES_HEADER)
                    self.tombstones.add(key, bool(first))
                else:
                    grown += from_bytes(size) - from_bytes(was)
            elif size == NOT_LIVE:
                self.tombstones.add(key, bool(first) - bool(was_first))
        self.value_bytes += grown
        self.tree.flip(flips)
        if replaced:
            self._fingerprints.follow(replaced)

    def _replace_registers(
        self, keys: list[bytes], leaves: list[int], news: list[bytes]
    ) -> list[bytes]:
        """The registers that these replace. Keys that are new to the memtable get their place in it."""
        memtable, frozen, take = self.memtable, self.frozen, self.cache.take_register
        olds: list[Any] = list(map(memtable.registers.get, keys))
        if all(olds):
            return olds
        replaced, fresh = memtable.replaced_registers, memtable.register_order.fresh
        placed = memtable.leaves
        for place, old in enumerate(olds):
            if old is not None:
                continue
            key, leaf = keys[place], leaves[place]
            if frozen is not EMPTY:
                if leaf // SLOT_LEAVES not in frozen.pages:  # as in `apply`
                    frozen.pages[leaf // SLOT_LEAVES] = self.tree.page(leaf // SLOT_LEAVES)
                if (old := frozen.registers.get(key)) is not None:
                    frozen.rewritten_registers.append(key)
            if old is None and (old := take(key)) is None:
                old = self._replaced_row(key, leaf, news[place])
            if old:
                replaced.setdefault(key, counted_in(key, old))
            else:
                self._registers_kept = True
                self.key_filter.add(REGISTERS, key, leaf)
            olds[place] = old
            if leaf in placed:
                memtable.place(key, leaf)
            else:
                placed[leaf] = key
            memtable.bytes += len(key) + len(old) + config.ENTRY_OVERHEAD_BYTES
            fresh.append(key)
        memtable.register_order.seal()
        return olds

    def _replaced_row(self, key: bytes, leaf: int, register: bytes) -> bytes:
        """The register in the table that this one replaces."""
        if not self.key_filter.may_have(REGISTERS, key, leaf):
            return b""
        try:
            return self.table.register(key)
        except Unreadable:
            self._doubtful.add(leaf)  # as in `_replace`
            self.memtable.replaced_registers[key] = 0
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
                if more and old is not GONE:
                    self.tombstones.replace(key, old, held)
                    self.dropped_rows += held is GONE
            elif not live:
                self.dropped_rows += held is GONE
                self.tombstones.replace(key, old, held)
        replaced: list[EntryChange] | None = [] if self._fingerprints.count else None
        self.tree.change_all(changes, replaced)
        if replaced:
            self._fingerprints.follow(replaced)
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
            except Unreadable:
                # Assume that the damaged record was this one, as it is in a repair with proof. Its
                # pieces stay, because their number may be what is damaged.
                self._doubtful.add(leaf)
                self.memtable.replaced[key] = 0
                return held
        if old is None or old is GONE:
            return GONE
        self.memtable.replaced[key] = counted(key, old)
        return old

    def _settle_doubts(self) -> None:
        """Add up the doubtful leaves in which no damaged row is left."""
        for leaf in self._doubtful:
            with contextlib.suppress(Unreadable):
                self.mend_leaf(leaf)
        self.leaves_rebuilt += len(self._doubtful)
        self.count_doubts += 1
        self._doubtful.clear()

    def mend_leaf(self, leaf: int) -> bool:
        """Add up a leaf from what is held, and have the next flush save it. True when it was wrong.

        A leaf with a damaged row stays as it is. Raises `Unreadable` when its keys cannot be told.
        """
        rows = self._read_leaf(leaf)
        if rows.damaged() or self.table.health.damage:
            return False
        wrong = self.tree.replace(leaf, rows.entries())
        if wrong:
            self.memtable.mended.add(leaf // SLOT_LEAVES)
        return wrong

    def add_up(self, leaves: Iterable[int]) -> None:
        """Compute leaves whose hash is unknown. Raises `Unreadable`."""
        for leaf in leaves:
            rows = self._read_leaf(leaf)
            unknown = [(key, unknown_mark(register)) for key, register in rows.damaged()]
            self.tree.replace(leaf, rows.entries() + unknown)
            self.leaves_rebuilt += 1

    def note_added(self, rows: CheckedRows) -> None:
        """An intake has put these rows into the table: forget that their keys were absent."""
        self.records_kept |= bool(rows.records)
        self._registers_kept |= bool(rows.registers)
        self.register_rows += len(rows.registers)
        if self.count_doubts:
            self.count_doubts += 1  # a recount has not seen them
        self._absent.clear()
        self.memtable.undue.clear()
        self.cache.drop_registers(rows.registers.keys())

    # ---- flushes ---------------------------------------------------------------------------

    def freeze(self) -> None:
        """Begin a new memtable. The old one is to be flushed."""
        assert self.frozen is EMPTY
        counters = {
            "keys": self.keys,
            "value_bytes": self.value_bytes,
            "registers": self.register_rows,
            "tombstones": self.tombstones.count,
            "tombstone_key_bytes": self.tombstones.key_bytes,
            "collection_pages": self.collection_pages,
            "counted": int(not self.count_doubts),
        }
        self.facts = {name: fact for name, fact in self.facts.items() if fact}
        self.summary = Summary(counters, dict(self.facts), self.key_filter.copy())
        self.frozen, self.memtable = self.memtable, Memtable()
        self._held = self.memtable.records

    def thaw(self) -> list[Emptied]:
        """Hand the frozen memtable to the cache, once the table shows all that is in it. Returns what
        is to be freed.
        """
        assert self.frozen is not EMPTY
        thawed, self.frozen = self.frozen, EMPTY
        self.summary = None
        self.table.placed_early = ()
        self._crowded.clear()
        return self.cache.inherit(thawed) + thawed.dismantle()

    def close(self) -> None:
        """Close the table."""
        self.table.close()
