"""Losses that a store reports: rows that a rebuild could not name, and a directory marked as restored.

Promises: the node stops counting and voting there before it acts on another message, and the report
is removed in the commit that records the loss. Never: forgets a loss that no other owner can make up
for, unless an operator waives it. See docs/internals/damage.md "Unidentified loss".
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode.core.state.local import Local
from kvnode.core.state.ringchange import RingChange, RingStage, ring_hook
from kvnode.core.values.damage import LOST_LEAVES, MARKED_RESTORED, decode_leaves, encode_leaves
from kvnode.core.values.leafsets import LeafSet
from kvnode.protocol import events


class Losses:
    """Turns the reports of one store into lost partitions."""

    def __init__(self, local: Local, on_lost: Callable[[set[int] | None], None]) -> None:
        """`on_lost` is told the partitions that may lack rows; None for the whole disk."""
        self._local = local
        self._on_lost = on_lost
        self.rebuilds = -1
        """The number of rebuilds at the last `look`."""

    def look(self) -> None:
        """Act on what the store has found at its start, or in a rebuild."""
        local = self._local
        self.rebuilds = local.store.health.rebuilds
        if self.rebuilds:
            local.event(events.TABLE_REBUILT(outcome=local.store.health.outcome))
            local.standing.lost_at = local.now
            local.promises.on_rebuilt(max(local.wall, local.steady), local.routes)
        if local.outbox.fact(MARKED_RESTORED):
            local.outbox.note(MARKED_RESTORED, b"")
            local.event(events.DISK_RESTORED())
            self._on_lost(None)
        if self._unrecovered():
            self.lose({})

    def lose(self, more: LeafSet) -> None:
        """These leaves, and those that are noted already, may lack rows that nobody can name."""
        local, routes = self._local, self._local.routes
        leaves = decode_leaves(encode_leaves(self._unrecovered(), more))
        alone = {s: mask for s, mask in leaves.items() if self._is_only_owner(s >> routes.shift)}
        local.standing.incomplete = {slot >> routes.shift for slot in alone}
        local.outbox.note(LOST_LEAVES, encode_leaves(alone))
        if alone:
            local.event(events.ROWS_LOST())
        partitions = {slot >> routes.shift for slot in leaves.keys() - alone.keys()}
        if partitions := set(filter(routes.holds, partitions)):
            local.event(events.ROWS_MISSING(partitions=len(partitions)))
            local.standing.lost_at = local.now
            self._on_lost(partitions)

    def _unrecovered(self) -> LeafSet:
        return decode_leaves(self._local.outbox.fact(LOST_LEAVES))

    @ring_hook(RingStage.SETTLED)
    def on_ring(self, change: RingChange) -> None:
        """A move that had copied a partition before its loss may have given it another owner."""
        if any(not self._is_only_owner(partition) for partition in self._local.standing.incomplete):
            self.lose({})

    def _is_only_owner(self, partition: int) -> bool:
        return self._local.routes.owners[partition] == (self._local.me,)

    def waive(self) -> set[int]:
        """An operator gives up the rows that only this node had. Returns their partitions."""
        if partitions := self._local.standing.incomplete:
            self._local.standing.incomplete = set()
            self._local.outbox.note(LOST_LEAVES, b"")
            self._local.event(events.ROWS_WAIVED())
        return partitions
