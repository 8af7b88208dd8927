"""Whether the owners of each partition hold the same, judged by their Merkle roots. Pure.

Promises: a partition is equal only if all its owners had one root when they could last be compared.
Never: takes a write that is under way for a difference.

Owners report at slightly different moments, so unequal roots alone prove nothing.

    the roots of a partition                                    its state
    an owner has reported none                                  unknown
    all equal                                                   equal
    unequal, and a node knows of the difference                 differing
    unequal for `SETTLE_MS`, and hints wait for an owner        differing
    two unequal ones have not changed for `SETTLE_MS`           differing
    unequal otherwise: writes are under way                     as it was; unknown after `VALID_MS`
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from kvnode.protocol.reports import NodeReport
from kvnode.protocol.ring import Ring

EQUAL, DIFFERING, UNKNOWN = "=", "x", "?"
SETTLE_MS = 900
"""A write that takes longer to reach an owner counts as a difference."""
VALID_MS = 30_000
"""How long a state is kept while constant writes prevent another comparison."""


class Mismatch(NamedTuple):
    """The roots of a partition that have been unequal in every report since `since_ms`."""

    since_ms: int
    first_seen_ms: dict[tuple[int, bytes | None], int]
    """The place of each owner and its root -> when it first reported that root."""


class RootComparison:
    """Compares the roots of successive reports."""

    def __init__(self) -> None:
        self._ring: Ring | None = None
        self._states: dict[int, tuple[str, int]] = {}
        """Partition -> its state, and when that was last established."""
        self._mismatches: dict[int, Mismatch] = {}

    def update(self, ring: Ring, reports: Sequence[NodeReport | None], now_ms: int) -> str:
        """Take one report for each member, and return a character for each partition."""
        self._follow(ring)
        roots = [
            {r.partition: r.hash for r in report.roots} if report else {} for report in reports
        ]
        present = [report for report in reports if report is not None]
        noticed = {each.partition for report in present for each in report.differences}
        owed = {hints.owner for report in present for hints in report.hints}
        states = []
        for partition, owners in enumerate(ring.owners):
            hashes = [roots[owner].get(partition) for owner in owners]
            if None in hashes or len(set(hashes)) == 1:
                self._mismatches.pop(partition, None)
                self._states[partition] = UNKNOWN if None in hashes else EQUAL, now_ms
            else:
                is_owed = not owed.isdisjoint(ring.owner_ids(partition))
                if self._persists(partition, hashes, now_ms, is_owed) or partition in noticed:
                    self._states[partition] = DIFFERING, now_ms
            state, at_ms = self._states.get(partition, (UNKNOWN, now_ms))
            states.append(state if now_ms - at_ms <= VALID_MS else UNKNOWN)
        return "".join(states)

    def _persists(
        self, partition: int, hashes: Sequence[bytes | None], now_ms: int, is_owed: bool
    ) -> bool:
        """Record unequal roots, and return whether writes under way cannot explain them."""
        last = self._mismatches.get(partition, Mismatch(now_ms, {}))
        first_seen = {root: last.first_seen_ms.get(root, now_ms) for root in enumerate(hashes)}
        self._mismatches[partition] = Mismatch(last.since_ms, first_seen)
        settled = {root for (_, root), at_ms in first_seen.items() if now_ms - at_ms >= SETTLE_MS}
        return len(settled) > 1 or (is_owed and now_ms - last.since_ms >= SETTLE_MS)

    def _follow(self, ring: Ring) -> None:
        """Forget the partitions whose owners have changed."""
        old, self._ring = self._ring, ring
        if old is None or (old.cluster_id, old.epoch) == (ring.cluster_id, ring.epoch):
            return
        is_same_cluster = (old.cluster_id, old.q) == (ring.cluster_id, ring.q)
        for partition in range(old.q):
            if not is_same_cluster or old.owner_ids(partition) != ring.owner_ids(partition):
                self._states.pop(partition, None)
                self._mismatches.pop(partition, None)
