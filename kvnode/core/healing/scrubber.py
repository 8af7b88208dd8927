"""The scrubber: reads everything that this node holds, slowly, so that no damage stays unseen.

Promises: about once in `scrub_interval_ms` every record is read, and every leaf of the hash tree is
computed anew. Damaged copies are mended from the other owners, and sound ones are shown to the
reapers. Never: looks at more than a few leaves a tick. Input: ticks.
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.values.hashtree import SLOT_LEAVES, Span, leaf_hash
from kvnode.core.values.marks import weigh
from kvnode.core.values.store import Unreadable, is_hole
from kvnode.core.values.versions import Held
from kvnode.protocol.types import Millis, NodeId


class Scrubber:
    """Walks over the leaves of one node's hash tree."""

    def __init__(
        self,
        local: Local,
        heal: Callable[[bytes, tuple[NodeId, ...]], None],
        *,
        on_record: Callable[[bytes, Held], object],
        on_register: Callable[[bytes, bytes], object],
    ) -> None:
        """The last two are shown each sound row. A sweep does not get past a damaged page."""
        self._local = local
        self._heal = heal
        self._on_record = on_record
        self._on_register = on_register
        self._slots: list[int] = []
        """The slots of this round."""
        self._done = 0
        """How many of their leaves were looked at."""
        self._next: Millis = 0.0
        """When the next leaf is looked at. Invariant: at most a `_pause` from now."""
        self._pause = 0.0
        """ms between two leaves, so that all have a turn in `scrub_interval_ms`."""

    def on_tick(self, now: Millis) -> None:
        """Look at the leaves whose turn has come."""
        if now < self._next:
            return
        if self._done == len(self._slots) * SLOT_LEAVES:
            self._slots, self._done = sorted(self._local.store.tree.slots()), 0
        leaves = len(self._slots) * SLOT_LEAVES
        assert self._done <= leaves, "this pass would never end, and no other would begin"
        self._pause = self._local.settings.scrub_interval_ms / max(1, leaves)
        for _ in range(min(config.SCRUB_LEAVES, leaves - self._done)):
            place, leaf = divmod(self._done, SLOT_LEAVES)
            self._done += 1
            self._look(self._slots[place] * SLOT_LEAVES + leaf)
            self._next = max(self._next, now - 1_000) + self._pause
            if self._next > now:
                break

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self._next <= self._local.now + self._pause, f"nothing is read before {self._next}"

    def _look(self, leaf: int) -> None:
        local = self._local
        try:
            entries = local.store.leaf(leaf)
            registers = local.store.registers_in(leaf)
        except Unreadable:
            local.counters["unreadable_leaves"] += 1
            return
        if not entries and not registers and local.store.tree.is_empty(leaf):
            return
        damaged = False
        for key, held in entries:
            if held is None:
                damaged = True
                peers = local.routes.peers[local.routes.partition(key)]
                if peers is not None:
                    self._heal(key, peers)
            else:
                self._on_record(key, held)
        for key, register in registers:
            if register is None or is_hole(register):
                local.outbox.on_hole(key)
            else:
                self._on_register(key, register)
        local.counters["scrubbed_keys"] += len(entries) + len(registers)
        if damaged or any(register is None for _, register in registers):
            return
        hashed = [(key, held.digest) for key, held in entries if held is not None]
        counted = leaf_hash(
            hashed + [(key, weigh(register).mark) for key, register in registers if register]
        )
        if counted != local.store.tree.hash(Span(leaf, 1)):
            local.store.mend_leaf(leaf)
            local.counters["leaves_mended"] += 1
            local.event("scrub", f"leaf {leaf} of the hash tree was wrong, and has been mended")
