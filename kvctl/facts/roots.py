"""Whether the owners of each partition hold the same, judged by their Merkle roots. Pure.

Promises: a partition is equal only if all its owners had one root when they could last be compared.
Never: takes a write that is under way for a difference.

Owners report at slightly different moments, so unequal roots alone prove nothing.

    the roots of a partition                                    its state
    an owner has reported none                                  unknown
    it has one owner                                            single
    all equal                                                   equal
    unequal, and a node knows of the difference                 differing
    unequal for `SETTLE_MS`, and hints wait for an owner        differing
    two unequal ones have not changed for `SETTLE_MS`           differing
    unequal for `SETTLE_MS`, and one is the last common root    differing
    unequal otherwise: writes are under way                     as it was; unknown after `VALID_MS`

A root does not say who has more. An owner of a differing partition is known to lack writes if its root
is still the one that all had last, or if no other owner shares its root and it has lost rows or missed
writes. Otherwise such an owner is only known to differ.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kvnode.protocol.reports import NodeReport
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import NodeId

EQUAL, DIFFERING, UNKNOWN, SINGLE = "=", "x", "?", "1"
EMPTY_ROOT = bytes(16)
SETTLE_MS = 900
"""A write that takes longer to reach an owner counts as a difference."""
VALID_MS = 30_000
"""How long a state is kept while constant writes prevent another comparison."""


class Mismatch(NamedTuple):
    """The roots of a partition that have been unequal in every report since `since_ms`."""

    since_ms: int
    first_seen_ms: dict[tuple[int, bytes | None], int]
    """The place of each owner and its root -> when it first reported that root."""
    merged: bytes | None = None
    """The latest root that owners came to share which had had different ones."""


class Outliers(NamedTuple):
    """The owners that stand out in differing partitions."""

    lacking: tuple[NodeId, ...] = ()
    """Those that are known to lack writes."""
    differing: tuple[NodeId, ...] = ()
    """In partitions where none is, those whose root no other owner shares."""


class RootComparison:
    """Compares the roots of successive reports."""

    def __init__(self) -> None:
        self._ring: Ring | None = None
        self._states: dict[int, tuple[str, int]] = {}
        """Partition -> its state, and when that was last established."""
        self._mismatches: dict[int, Mismatch] = {}
        self._shared: dict[int, bytes | None] = {}
        """Partition -> the last root that all its owners had."""
        self.outliers = Outliers()
        self.stale_copies: dict[int, int] = {}
        """Differing partition -> about how many of its copies have to change."""
        self.unsettled = 0
        """How many partitions count as equal while their roots are not. All three as of the last update."""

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
        unequal: dict[int, list[bytes | None]] = {}
        for partition, owners in enumerate(ring.owners):
            hashes = [roots[owner].get(partition) for owner in owners]
            if None in hashes or len(set(hashes)) == 1:
                self._mismatches.pop(partition, None)
                state = UNKNOWN if None in hashes else EQUAL if len(owners) > 1 else SINGLE
                self._states[partition] = state, now_ms
                if state == EQUAL:
                    self._shared[partition] = hashes[0]
            else:
                is_owed = not owed.isdisjoint(ring.owner_ids(partition))
                if self._persists(partition, hashes, now_ms, is_owed) or partition in noticed:
                    self._states[partition] = DIFFERING, now_ms
                    unequal[partition] = hashes
            state, at_ms = self._states.get(partition, (UNKNOWN, now_ms))
            states.append(state if now_ms - at_ms <= VALID_MS else UNKNOWN)
        self.outliers = self._find_outliers(ring, present, unequal)
        self.stale_copies = {
            p: self._count_stale(p, hashes, len(owed.intersection(ring.owner_ids(p))))
            for p, hashes in unequal.items()
        }
        self.unsettled = sum(s == EQUAL and p in self._mismatches for p, s in enumerate(states))
        return "".join(states)

    def _find_outliers(
        self, ring: Ring, reports: Sequence[NodeReport], unequal: Mapping[int, list[bytes | None]]
    ) -> Outliers:
        """Judge the partitions that were just found to differ, by the roots of their owners."""
        damaged = {r.id for r in reports if r.recovering or r.damage.keys or r.damage.rebuilding}
        owed = {hints.owner for report in reports for hints in report.hints}
        lacking: set[NodeId] = set()
        differing: set[NodeId] = set()
        for partition, hashes in unequal.items():
            roots = dict(zip(ring.owner_ids(partition), hashes, strict=True))
            alone = {node for node, root in roots.items() if hashes.count(root) == 1}
            behind = alone & (damaged | owed)
            if damaged.isdisjoint(roots):  # else a root may have changed by a loss
                old = (EMPTY_ROOT, self._shared.get(partition))
                behind |= {node for node, root in roots.items() if root in old}
            lacking |= behind
            if not behind:
                differing |= alone
        return Outliers(tuple(sorted(lacking)), tuple(sorted(differing - lacking)))

    def _count_stale(self, partition: int, hashes: Sequence[bytes | None], owed: int) -> int:
        """Those that lack the result of an exchange; else those that are behind; else the `owed` ones,
        for which hints wait; else all, as after writes on both sides of a split.
        """
        merged = self._mismatches[partition].merged
        if merged in hashes:
            return len(hashes) - hashes.count(merged)
        behind = sum(root in (EMPTY_ROOT, self._shared.get(partition)) for root in hashes)
        return behind or owed or len(hashes)

    def _persists(
        self, partition: int, hashes: Sequence[bytes | None], now_ms: int, is_owed: bool
    ) -> bool:
        """Record unequal roots, and return whether writes under way cannot explain them."""
        last = self._mismatches.get(partition, Mismatch(now_ms, {}))
        first_seen = {root: last.first_seen_ms.get(root, now_ms) for root in enumerate(hashes)}
        origins = {(new, old) for new, (_, old) in zip(hashes, last.first_seen_ms, strict=False)}
        sources = Counter(new for new, _ in origins)
        merged = next((root for root, count in sources.items() if count > 1), last.merged)
        self._mismatches[partition] = Mismatch(last.since_ms, first_seen, merged)
        settled = {root for (_, root), at_ms in first_seen.items() if now_ms - at_ms >= SETTLE_MS}
        if self._shared.get(partition) in settled:  # its owner has got none of the writes since
            return True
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
                self._shared.pop(partition, None)
