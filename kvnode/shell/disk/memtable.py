"""The memtable: recent writes, and what they replace in the table.

Promises: a read costs one dict lookup. Never: changes during its flush, except for `pages` and
the lists of rewritten keys.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from operator import attrgetter
from typing import Protocol

from kvnode import config
from kvnode.core.values.order import KeyOrder
from kvnode.core.values.store import Aside, Hint, HintKey
from kvnode.core.values.versions import Held
from kvnode.protocol.types import WallMillis

DueBlocks = dict[int, tuple[int, WallMillis]]
"""Where a block of rows begins -> a hash of them, and their earliest due time."""


class Emptied(Protocol):
    """Any dict that is to be emptied."""

    def __len__(self) -> int: ...

    def popitem(self) -> object: ...

    def clear(self) -> None: ...


class Memtable:
    """Records, hints and registers written since the last flush began."""

    __slots__ = (
        "bytes",
        "crowded",
        "due_blocks",
        "flushed_records",
        "flushed_registers",
        "hints",
        "leaves",
        "mended",
        "order",
        "pages",
        "records",
        "register_order",
        "registers",
        "replaced",
        "replaced_registers",
        "resumed",
        "rewritten",
        "rewritten_registers",
        "saved_slots",
        "undue",
    )

    def __init__(self) -> None:
        self.records: dict[bytes, Held] = {}
        """Newest record of each key; `GONE` where the table's row is to be deleted."""
        self.replaced: dict[bytes, int] = {}
        """Key -> what the row that it replaces in the table adds to the counters (`counted`). So the
        flush knows which rows it must find, and which of them may have pieces."""
        self.leaves: dict[int, bytes] = {}
        """Leaf of the hash tree -> one of its keys. Most leaves have only one: a container for each
        would cost memory, and time in the garbage collector."""
        self.crowded: dict[int, list[bytes]] = {}
        """Leaf -> its other keys."""
        self.mended: set[int] = set()
        """Slots whose saved leaves are wrong. The flush saves them though none of their keys is in
        here."""
        self.pages: dict[int, bytes] = {}
        """Slot -> its leaves as they were at the freeze. Filled only for slots that were written to
        since."""
        self.rewritten: list[bytes] = []
        """Keys that were written again since the freeze."""
        self.hints: dict[HintKey, Hint | None] = {}
        self.registers: dict[bytes, bytes] = {}
        """Newest register of each key, encoded; empty where the table's row is to be deleted."""
        self.replaced_registers: dict[bytes, int] = {}
        """The same as `replaced`, for registers."""
        self.rewritten_registers: list[bytes] = []
        """The same as `rewritten`, for registers."""
        self.undue: set[tuple[bool, bytes]] = set()
        """Outdated entries in the index of due rows: whether of a register, and the key."""
        self.due_blocks: tuple[DueBlocks, DueBlocks] = {}, {}
        """What the last pass of the sweep found in the records, and in the registers."""
        self.resumed = False
        """Whether a flush of it was interrupted. Then a row in the table may lack its place."""
        self.saved_slots = 0
        """That flush has saved the leaves of the slots below this one."""
        self.flushed_records: set[bytes] = set()
        self.flushed_registers: set[bytes] = set()
        """The rows that it has written. So a node that is killed again and again still gets on."""
        self.order = KeyOrder(config.SCAN_SORT_MAX)
        self.register_order = KeyOrder(config.SCAN_SORT_MAX)
        self.bytes = 0

    @property
    def contents(self) -> list[Emptied]:
        """The parts that the cache may keep after the flush."""
        return [self.records, self.registers]

    def drop_rewritten(self) -> bool:
        """Once the flush is done, drop a slice of the rows that the next memtable replaces. True if
        none of them is left.
        """
        keys, names = _slice_off(self.rewritten), _slice_off(self.rewritten_registers)
        self.bytes -= _bytes_of(keys, map(attrgetter("blob"), map(self.records.pop, keys)))
        self.bytes -= _bytes_of(names, map(self.registers.pop, names))
        return not (self.rewritten or self.rewritten_registers)

    def dismantle(self) -> list[Emptied]:
        """Give up all other large parts, once the flush is done."""
        self.order = self.register_order = KeyOrder(config.SCAN_SORT_MAX)
        replaced = self.replaced, self.replaced_registers
        return [*replaced, self.leaves, self.crowded, self.pages, self.hints]

    def keys_in(self, leaf: int) -> list[bytes]:
        """The keys of a leaf."""
        first = self.leaves.get(leaf)
        return [first, *self.crowded.get(leaf, ())] if first is not None else []

    def place(self, key: bytes, leaf: int) -> None:
        """Note that this memtable has a key of this leaf."""
        if self.leaves.setdefault(leaf, key) is not key:
            self.crowded.setdefault(leaf, []).append(key)

    def set_aside(self, aside: Aside) -> None:
        """Take in hints. They and facts count towards the size, so that the log of a node that gets
        nothing else is trimmed too.
        """
        self.hints |= aside.hints
        self.bytes += _noted_bytes(aside)


def _slice_off(keys: list[bytes]) -> list[bytes]:
    some = keys[-config.FORGET_ROWS :]
    del keys[-config.FORGET_ROWS :]
    return some


def _bytes_of(keys: Collection[bytes], values: Iterable[bytes]) -> int:
    """The memory that keys take with their encoded records or registers."""
    return sum(map(len, keys)) + sum(map(len, values)) + len(keys) * config.ENTRY_OVERHEAD_BYTES


def aside_bytes(aside: Aside) -> int:
    """About how much memory an aside takes."""
    return _bytes_of(aside.registers, aside.registers.values()) + _noted_bytes(aside)


def _noted_bytes(aside: Aside) -> int:
    """The same of its hints and facts alone."""
    size = (len(aside.hints) + len(aside.facts)) * config.ENTRY_OVERHEAD_BYTES
    for (_, key), hint in aside.hints.items():
        size += len(key) + (len(hint.held.blob) if hint is not None else 0)
    for name, fact in aside.facts.items():
        size += len(name) + len(fact)
    return size


EMPTY = Memtable()
"""Stands for the frozen memtable while there is none."""
