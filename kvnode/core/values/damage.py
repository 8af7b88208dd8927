"""What a store and the core tell each other about damage.

Promises: plain values. Never: repairs anything. docs/internals/damage.md has the rules.
"""

from __future__ import annotations

import msgspec
from msgspec import Struct

from kvnode.core.values.leafsets import LeafSet

DAMAGED_LEAVES = "damaged-leaves"
"""The fact that names the leaves with a damaged row. A rebuild adds to it, and the scrubber keeps it."""
LOST_LEAVES = "lost-leaves"
"""The fact that names the leaves which may lack rows that nobody can name. Reads there fail until the
core has removed them from it."""
REBUILD_ID = "rebuild"
"""A fact of a rebuilt table. Once the log has the same, it also has the leaves that this rebuild names."""
REPAIRED_ID = "repaired"
"""The fact with the last rebuild whose damage is all repaired or waived. The core notes it."""
MARKED_RESTORED = "marked-restored"
"""The fact that an operator has put this disk back from a copy, until the core has acted on it."""


class TableHealth(Struct, eq=False):
    """The state of a store's table. Any thread of the engine may report damage; the core only reads."""

    damage: str = ""
    """Why the table is being rebuilt; empty while it is not."""
    percent: int = 0
    """How far that is."""
    waits: str = ""
    """Why the rebuild cannot go on, if it cannot."""
    rebuilds: int = 0
    """How many have ended since the start."""
    outcome: str = ""
    """What the last one has found."""

    def report(self, why: str) -> None:
        """The structure of the table is damaged."""
        self.damage = self.damage or why[:200]


def decode_leaves(fact: bytes) -> LeafSet:
    """The leaves that a fact names."""
    return msgspec.msgpack.decode(fact, type=dict[int, int]) if fact else {}


def encode_leaves(*sets: LeafSet) -> bytes:
    """The fact that names the leaves of all these sets."""
    union: LeafSet = {}
    for leaves in sets:
        union |= {slot: mask | union.get(slot, 0) for slot, mask in leaves.items() if mask}
    return msgspec.msgpack.encode(union) if union else b""
