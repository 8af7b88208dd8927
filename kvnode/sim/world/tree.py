"""The hash tree of a simulated disk, which remembers its answers until a write changes them.

Promises: answers as `HashTree` does. Never: computes an answer itself.

Owners compare their roots all the time, and most simulated time passes without a write. A world has
few partitions, so a root is made of a thousand slots, where that of a real node has 64.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvnode.core.values.hashtree import SLOT_LEAVES, Flip, HashTree, Span

REMEMBERED_LEAVES_MIN = 256 * SLOT_LEAVES
"""Smaller spans are cheap, and so many that a write could not look through them."""


class RememberingTree(HashTree):
    """A hash tree that computes no large span twice between two writes to it."""

    __slots__ = ("_hashes", "_seconds")

    def __init__(self) -> None:
        super().__init__()
        self._hashes: dict[Span, bytes] = {}
        self._seconds: dict[Span, int] = {}

    def hash(self, span: Span) -> bytes:
        """The hash of a span."""
        if span.size < REMEMBERED_LEAVES_MIN:
            return super().hash(span)
        known = self._hashes.get(span)
        if known is None:
            known = self._hashes[span] = super().hash(span)
        return known

    def changed(self, span: Span) -> int:
        """The second in which a span changed last."""
        if span.size < REMEMBERED_LEAVES_MIN:
            return super().changed(span)
        known = self._seconds.get(span)
        if known is None:
            known = self._seconds[span] = super().changed(span)
        return known

    def flip(self, flips: Iterable[Flip]) -> None:
        """Leaves change."""
        flips = list(flips)
        super().flip(flips)
        for leaf, _, _ in flips:
            self._forget(leaf)

    def load(self, slot: int, saved: bytes) -> None:
        """Bring back the leaves of a slot."""
        super().load(slot, saved)
        self._forget(slot * SLOT_LEAVES)

    def _forget(self, leaf: int) -> None:
        for known in (self._hashes, self._seconds):
            for span in [span for span in known if 0 <= leaf - span.start < span.size]:
                del known[span]
