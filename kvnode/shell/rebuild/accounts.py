"""Accounts for each leaf of a salvaged table: compares its rows with the index and the saved hash.

Promises: a key that the index names has a row afterwards, good or damaged. A leaf that may lack a key
which nobody names is reported as lost. Never: changes the saved hash of a leaf whose damaged rows are
all known: it proves which versions they were. docs/internals/damage.md "The rebuild" has the cases.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from functools import reduce
from itertools import groupby
from operator import itemgetter, xor

from kvnode.core.values.hashtree import HASH_BYTES, PAGE_BYTES, SLOT_LEAVES, entry_of
from kvnode.core.values.leafsets import LeafSet
from kvnode.core.values.marks import unknown_mark
from kvnode.protocol.ring import SLOTS
from kvnode.shell.disk.format import DAMAGED_ROW, FILTER_SLOT, encode_filter, encode_page
from kvnode.shell.disk.keyfilter import RECORDS, REGISTERS, KeyFilter
from kvnode.shell.rebuild.pages import PageFile
from kvnode.shell.rebuild.salvage import BAD_ROW, PLACE, RECORD, REGISTER, Salvage

FILTER_OF = {RECORD: RECORDS, REGISTER: REGISTERS}
RowName = tuple[int, bytes]
"""Kind and key."""
IN_SLOT = "SELECT leaf, key, kind, entry FROM found WHERE leaf >= ? AND leaf < ? ORDER BY leaf"


class FoundLeaf:
    """What the salvage has found in one leaf."""

    def __init__(self, number: int, found: Iterable[tuple[int, bytes, int, bytes]]) -> None:
        self.number = number
        self.indexed: set[bytes] = set()
        self.bad_keys: set[bytes] = set()
        self.good: dict[RowName, int] = {}
        """Row -> its entry in the hash tree."""
        self.damaged: set[RowName] = set()
        for _, key, kind, entry in found:
            if kind == PLACE:
                self.indexed.add(key)
            elif kind == BAD_ROW:
                self.bad_keys.add(key)
            elif (kind, key) in self.good:
                self.damaged.add((kind, key))  # two versions
            else:
                self.good[kind, key] = int.from_bytes(entry)
        for name in self.damaged:
            del self.good[name]
        self.unindexed = [name for name in self.good if name[1] not in self.indexed]

    def sum(self, names: Iterable[RowName]) -> int:
        """The hash of these good rows."""
        return reduce(xor, map(self.good.__getitem__, names), 0)


class LeafAccounts:
    """Completes the new table: its damaged rows, index, saved leaves and key filter."""

    def __init__(self, salvage: Salvage, source: PageFile) -> None:
        self._salvage = salvage
        self._db = salvage.db
        self._free_pages_known = source.free_pages_known
        self._blank_pages = source.blank_pages
        self._key_filter = KeyFilter()
        self._index_damaged = salvage.marks_lost
        self._doubtful: LeafSet = defaultdict(int)
        """Leaves that are lost if the index turns out to be damaged."""
        self.lost: LeafSet = defaultdict(int)
        self.damaged: LeafSet = defaultdict(int)
        self.good_rows = self.damaged_rows = 0
        self.logged_rows = 0
        """The good rows that were taken from the commit log."""
        self.hashes_lost = False
        """Whether a damaged row is in a leaf without its saved hash, so that no copy can be proved."""

    def run(self, progress: Callable[[float], None]) -> None:
        """Go through all leaves. `progress` is told the share that is done."""
        for slot in range(SLOTS):
            self._slot(slot)
            progress(slot / SLOTS)
        for slot, mask in self._doubtful.items():
            # Row, index entry and saved hash are on three pages. If all are gone, nothing disagrees.
            traceless = self._blank_pages >= 3 and self._salvage.pages.get(slot) is None
            if self._index_damaged or traceless:
                self.lost[slot] |= mask
        if self._salvage.outdated:
            self.lost = dict.fromkeys(range(SLOTS), (1 << SLOT_LEAVES) - 1)
        if self.lost:  # a lost key must not be denied
            self._key_filter.merge(self._salvage.key_filter.changed_since(None))
        for number, chunk in self._key_filter.changed_since(None).items():
            self._save(FILTER_SLOT + number, encode_filter(number, chunk))
        if not self._free_pages_known:
            self._db.execute("DELETE FROM hints")  # a delivered one could undo a delete

    def _save(self, slot: int, row: bytes) -> None:
        self._db.execute("INSERT INTO leaves VALUES (?, ?)", (slot, row))

    def _slot(self, slot: int) -> None:
        first = slot * SLOT_LEAVES
        saved = self._salvage.pages.get(slot)
        unmet = bytearray(saved or PAGE_BYTES)
        page = bytearray(PAGE_BYTES)
        verified = 0 if saved is None else (1 << SLOT_LEAVES) - 1
        found = self._db.execute(IN_SLOT, (first, first + SLOT_LEAVES))
        for number, group in groupby(found, itemgetter(0)):
            part = _part_of(number)
            known = saved is not None and number not in self._salvage.unsaved
            leaf = FoundLeaf(number, group)
            hashed = self._leaf(leaf, int.from_bytes(unmet[part]) if known else None)
            page[part] = hashed.to_bytes(HASH_BYTES)
            unmet[part] = bytes(HASH_BYTES)
            if leaf.damaged or not known:
                verified &= ~(1 << number - first)
        if unmet.count(0) < PAGE_BYTES:
            for number in range(first, first + SLOT_LEAVES):
                if number in self._salvage.unsaved:
                    verified &= ~(1 << number - first)
                elif any(unmet[_part_of(number)]):
                    self._index_damaged = True
                    _add(self.lost, number)
        if doubtful := self._with_other_keys(first) & ~verified:
            self._doubtful[slot] |= doubtful
        used = page.count(0) < PAGE_BYTES
        if used or saved is not None:
            self._save(slot, encode_page(slot, bytes(page) if used else b""))

    def _with_other_keys(self, first: int) -> int:
        """A bit for each leaf of a slot in which the old key filter has more than the keys found."""
        leaves = 0
        for kind in FILTER_OF.values():
            part = slice(kind + first, kind + first + SLOT_LEAVES)
            old, new = self._salvage.key_filter.bits[part], self._key_filter.bits[part]
            if old != new:
                leaves |= sum(1 << at for at in range(SLOT_LEAVES) if old[at] & ~new[at])
        return leaves

    def _leaf(self, leaf: FoundLeaf, saved: int | None) -> int:
        """Settle the rows of a leaf, and return its hash. `saved` is None if that is unknown."""
        total = leaf.sum(leaf.good)
        if total != saved and total ^ leaf.sum(leaf.unindexed) == saved:
            for name in leaf.unindexed:
                total ^= leaf.good.pop(name)
                self._salvage.delete_row(*name)
            leaf.unindexed = []
        adds_up = total == saved
        self._index_damaged |= bool(leaf.unindexed)
        leaf.damaged |= self._missing(leaf, adds_up=adds_up)
        unexplained = saved is not None and not leaf.damaged
        lost = not adds_up and (unexplained or bool(leaf.unindexed))
        if not adds_up and not self._free_pages_known:
            leaf.damaged.update(leaf.good)  # they may be deleted rows on a free page
            leaf.good.clear()
        self._store(leaf)
        if lost:
            _add(self.lost, leaf.number)
        elif saved is not None:
            return saved
        self.hashes_lost |= bool(leaf.damaged)
        unknown = [entry_of(key, unknown_mark(kind == REGISTER)) for kind, key in leaf.damaged]
        return reduce(xor, map(int.from_bytes, unknown), leaf.sum(leaf.good))

    def _missing(self, leaf: FoundLeaf, *, adds_up: bool) -> set[RowName]:
        """The rows that the indexed keys of a leaf may have had. The index does not tell their kind."""
        with_rows = {key for _, key in (*leaf.good, *leaf.damaged)}
        keys = (leaf.indexed - with_rows) | (leaf.indexed & leaf.bad_keys)
        # A register that has only promised is in no hash.
        kinds = (REGISTER,) if adds_up else (RECORD, REGISTER)
        may_have = self._salvage.key_filter.may_have
        return {
            (kind, key)
            for key in keys
            for kind in kinds
            if may_have(FILTER_OF[kind], key, leaf.number)
            and (kind, key) not in leaf.good
            and (kind, key) not in self._salvage.from_log
        }

    def _store(self, leaf: FoundLeaf) -> None:
        for kind, key in leaf.damaged:
            self._salvage.put_row(kind, key, DAMAGED_ROW)
            _add(self.damaged, leaf.number)
        for kind, key in (*leaf.good, *leaf.damaged):
            self._key_filter.add(FILTER_OF[kind], key, leaf.number)
            self._db.execute("INSERT OR IGNORE INTO places VALUES (?, ?)", (leaf.number, key))
        self.good_rows += len(leaf.good)
        self.logged_rows += len(self._salvage.from_log.intersection(leaf.good))
        self.damaged_rows += len(leaf.damaged)


def _part_of(leaf: int) -> slice:
    """Where a leaf is in the page of its slot."""
    start = leaf % SLOT_LEAVES * HASH_BYTES
    return slice(start, start + HASH_BYTES)


def _add(leaves: LeafSet, leaf: int) -> None:
    leaves[leaf // SLOT_LEAVES] |= 1 << leaf % SLOT_LEAVES
