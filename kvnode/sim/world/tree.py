"""The hash tree of a simulated disk, which remembers its answers until the next write.

Promises: answers as `HashTree` does. Never: computes an answer itself.

Owners compare their roots all the time, and most simulated time passes without a write. A world has
few partitions, so a root is made of a thousand slots, where that of a real node has 64.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvnode.core.values.hashtree import HashTree, Span


class RememberingTree(HashTree):
    """A hash tree that computes nothing twice between two writes."""

    __slots__ = ("_hashes", "_seconds")

    def __init__(self) -> None:
        super().__init__()
        self._hashes: dict[Span, bytes] = {}
        self._seconds: dict[Span, int] = {}

    def hash(self, span: Span) -> bytes:
        """The hash of a span."""
        known = self._hashes.get(span)
        if known is None:
            known = self._hashes[span] = super().hash(span)
        return known

    def changed(self, span: Span) -> int:
        """The second in which a span changed last."""
        known = self._seconds.get(span)
        if known is None:
            known = self._seconds[span] = super().changed(span)
        return known

    def change(self, key: bytes, old: bytes, new: bytes) -> None:
        """A key went from one digest to another."""
        super().change(key, old, new)
        self._forget()

    def replace(self, leaf: int, entries: Iterable[tuple[bytes, bytes]]) -> bool:
        """Compute a leaf anew. True if it was wrong."""
        wrong = super().replace(leaf, entries)
        self._forget()
        return wrong

    def load(self, slot: int, saved: bytes) -> None:
        """Bring back the leaves of a slot."""
        super().load(slot, saved)
        self._forget()

    def _forget(self) -> None:
        self._hashes.clear()
        self._seconds.clear()
