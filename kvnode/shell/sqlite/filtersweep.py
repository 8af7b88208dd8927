"""The filter sweep: clears the bits that dropped rows have left in the key filter.

Promises: a key keeps its bits while any layer names it. Never: trusts the index alone, because a key
that damage hides there would then read as absent; runs beside an intake, which relies on its copy of
the filter.

A cursor goes round the used bytes of the filter, and each dropped row moves it on by two. So the stale
bits stay in proportion to the live keys, whenever they were set, and nothing has to be saved.
"""

from __future__ import annotations

import random
from contextlib import suppress

from kvnode import config
from kvnode.core.values.hashtree import LEAVES
from kvnode.core.values.store import Unreadable
from kvnode.shell.disk.keyfilter import mask_of
from kvnode.shell.sqlite.layers import Layers


class FilterSweep:
    """The sweep of one store. Only the loop's thread calls it, between two writes."""

    def __init__(self, layers: Layers, boot: int) -> None:
        self._layers = layers
        self._filter = layers.key_filter
        self._cursor = random.Random(boot).randrange(len(self._filter.bits))

    def step(self) -> None:
        """Move on for the rows that were dropped since the last step."""
        rows = min(self._layers.dropped_rows, config.FILTER_SWEEP_ROWS)
        self._layers.dropped_rows = 0
        for _ in range(2 * rows):
            end = min(self._cursor + config.FILTER_SWEEP_BYTES, len(self._filter.bits))
            offset = self._filter.first_used(self._cursor, end)
            if offset is not None:
                end = offset + 1
                with suppress(Unreadable):
                    self._clear_stale_bits(offset)
            self._cursor = end % len(self._filter.bits)

    def _clear_stale_bits(self, offset: int) -> None:
        layers = self._layers
        leaf = offset % LEAVES
        if layers.table.health.damage or layers.is_lost(leaf):
            return
        keys = layers.keys_unless_crowded(leaf)
        if keys is None:
            return
        needed = 0
        for key in keys:
            needed |= mask_of(key)
        if self._filter.bits[offset] & ~needed and layers.adds_up(leaf, keys):
            self._filter.bits[offset] &= needed
