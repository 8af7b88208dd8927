"""The replay: brings the layers from what the table holds to the end of the log, at a start.

Promises: the hash tree is exact afterwards, also if a crash has cut a flush or saved leaves are
damaged. Never: writes to the disk.
"""

from __future__ import annotations

from collections.abc import Collection
from itertools import chain

from kvnode.core.values.hashtree import SLOT_LEAVES, leaf_of
from kvnode.core.values.versions import Held
from kvnode.protocol.ring import SLOTS
from kvnode.shell.disk.format import LogRow
from kvnode.shell.sqlite.layers import Layers


class Replay:
    """The start of one store. All of it raises one of `layers.UNUSABLE`."""

    def __init__(self, layers: Layers) -> None:
        """Begin the tree with the saved leaves. Leaves that are damaged or missing are added up
        from the rows.
        """
        self._layers, self._table = layers, layers.table
        self._interrupted = self._table.meta("flushing") != 0
        """Whether a crash interrupted the last flush of an earlier boot."""
        self._added_up: set[int] = set()
        """Leaves that the replay after such a crash has already added up."""
        self._slots_added_up = lost = set(range(SLOTS))
        """Slots that had no saved leaves: all of theirs are added up before the replay."""
        for slot, page in self._table.pages():
            if page is not None:
                lost.discard(slot)
                if page:
                    layers.tree.load(slot, page)
        firsts = sorted(slot * SLOT_LEAVES for slot in lost if slot - 1 not in lost)
        ends = sorted((slot + 1) * SLOT_LEAVES for slot in lost if slot + 1 not in lost)
        leaves = list(chain.from_iterable(map(self._table.leaves, firsts, ends)))
        layers.memtable.mended.update(leaf // SLOT_LEAVES for leaf in leaves)
        self._add_up(leaves)

    def apply(self, batch: LogRow) -> None:
        """Apply a batch of the log."""
        layers = self._layers
        if self._interrupted:
            # The table has some rows of this batch, and its saved leaves know of some of those. So
            # each leaf is added up before the replay first changes it; from then on it is right.
            registers = batch.aside.registers if batch.aside is not None else {}
            changes = {leaf_of(key) for key in chain(batch.writes, registers)} - self._added_up
            self._added_up |= changes
            self._add_up([e for e in changes if e // SLOT_LEAVES not in self._slots_added_up])
        there = layers.read_ahead(batch.writes)
        layers.apply(self._not_flushed(batch.writes, there) if self._interrupted else batch.writes)
        if batch.aside is not None:
            layers.set_aside(batch.aside)

    def _not_flushed(
        self, writes: dict[bytes, Held], there: dict[bytes, Held | None]
    ) -> dict[bytes, Held]:
        """The writes that the cut flush had not brought to the table yet. So the next flush has less to
        do, and a node that is killed again and again gets on with it.
        """
        rest: dict[bytes, Held] = {}
        for key, held in writes.items():
            old = there.get(key)
            if old is None or old.digest != held.digest:
                rest[key] = held
            else:
                # Its leaf may not have been saved yet.
                self._layers.memtable.mended.add(leaf_of(key) // SLOT_LEAVES)
        return rest

    def _add_up(self, leaves: Collection[int]) -> None:
        """Compute leaves from the rows in the table."""
        found = self._table.digests(leaves)
        for leaf in leaves:
            self._layers.tree.replace(leaf, found.get(leaf, ()))
        self._layers.leaves_rebuilt += len(leaves)
