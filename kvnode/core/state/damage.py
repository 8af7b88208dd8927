"""The damaged rows that a node has met, and the proof that a peer's copy is the version that it had.

Promises: `proves` is true only if a leaf adds up with the copies in place of its damaged rows.
Never: stores a row. See docs/internals/damage.md "Repairing a row".
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.values.hashtree import Span, leaf_hash, leaf_of
from kvnode.core.values.marks import LeafRows
from kvnode.core.values.store import Store, Unreadable


class DamagedRows:
    """What the scrubber and the repairs of records and of registers share."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self.noticed: set[int] = set()
        """Leaves in which a request has met damage, until the scrubber takes them over."""
        self._copies: dict[tuple[bytes, bool], bytes] = {}
        """Key, and whether it is the register -> the digest of the last copy that a peer has sent."""

    def notice(self, key: bytes) -> None:
        """A row of this key cannot be read."""
        self.noticed.add(leaf_of(key))

    def rows_in(self, leaf: int) -> LeafRows:
        """The rows of a leaf on disk. Raises `Unreadable`."""
        return LeafRows(self._store.leaf(leaf), self._store.registers_in(leaf))

    def proves(self, key: bytes, digest: bytes, *, register: bool) -> bool:
        """Whether a damaged row had this digest, which is empty for no value. If its leaf has more
        damaged rows, that shows once a copy of each has come.
        """
        if len(self._copies) >= 2 * config.HOLES_MAX:
            self._copies.clear()
        self._copies[key, register] = digest
        leaf = leaf_of(key)
        try:
            rows = self.rows_in(leaf)
        except Unreadable:
            return False
        damaged = rows.damaged()
        copies = [(name[0], self._copies.get(name, b"")) for name in damaged]
        adds_up = leaf_hash(rows.entries() + copies) == self._store.tree.hash(Span(leaf, 1))
        return adds_up and (key, register) in damaged

    def forget(self) -> None:
        """No row is damaged any more."""
        self._copies.clear()
