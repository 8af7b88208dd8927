"""Hint queues: the hints for one owner, and how their delivery goes.

Promises: `oldest` is right in whatever order hints came. Never: decides when a hint is sent.
"""

from __future__ import annotations

from collections import deque

from msgspec import Struct

from kvnode import config
from kvnode.core.values.store import Hint
from kvnode.protocol.messages import HintsFor
from kvnode.protocol.types import Millis, NodeId, WireKey


class HintQueue(Struct, gc=False):
    """The hints for one owner. Invariant: each key in `hints` is in `queue`, or on its way; else it
    would never be delivered. A key in `queue` may have no hint any more.
    """

    hints: dict[bytes, Hint]
    """Key -> hint, the oldest first if `ordered`."""
    queue: deque[bytes]
    """Keys to be sent."""
    bytes: int = 0
    """Invariant: 0 exactly if there are no hints."""
    in_flight: int = 0
    """How many are on their way."""
    wait_until: Millis = 0
    """Nothing is sent before this time: the owner refused, or could not be reached. Invariant: at
    most `HINT_RETRY_MS` from now."""
    allowance: float = 0.0
    """How many hints the limit allows to be sent now."""
    delivered: int = 0
    window: Millis = 0
    window_count: int = 0
    per_s: float = 0.0
    spread: dict[WireKey, frozenset[NodeId]] = {}
    """Key -> the other owners that hold what is kept here, where this one has been away for long.
    """
    newest: int = 0
    """The latest time of any hint here."""
    ordered: bool = True
    """Whether `hints` is in order. Invariant: then the first one is the oldest."""
    least: int = 0
    """How old the oldest is, while `hints` is not in order; 0 if that is to be found out."""

    @property
    def oldest(self) -> int:
        """When the oldest hint was written. There must be one."""
        if not self.ordered:
            if self.least:
                return self.least
            self.hints = dict(sorted(self.hints.items(), key=lambda item: item[1].since))
            self.ordered = True
        return next(iter(self.hints.values())).since

    def take(self, key: WireKey) -> Hint:
        """Remove a hint."""
        hint = self.hints.pop(key)
        self.spread.pop(key, None)
        if hint.since <= self.least:
            self.least = 0
        return hint

    def measure(self, now: Millis) -> None:
        """Measure how many hints a second are delivered."""
        if now - self.window >= config.HINT_RATE_WINDOW_MS:
            self.per_s = self.window_count * 1_000 / (now - self.window)
            self.window, self.window_count = now, 0

    def check_invariants(self, now: Millis) -> None:
        """What must hold between turns. Raises AssertionError."""
        count = len(self.hints)
        assert len(self.queue) + self.in_flight >= count, (
            f"{count} hints, and only {len(self.queue)} wait and {self.in_flight} are on their way"
        )
        assert bool(self.bytes) == bool(self.hints), f"{count} hints take {self.bytes} bytes"
        assert self.wait_until <= now + config.HINT_RETRY_MS, "hints wait longer than a retry"
        if self.hints and self.ordered:
            first, last = next(iter(self.hints.values())), next(reversed(self.hints.values()))
            assert first.since <= last.since, (
                f"the oldest hint is of {last.since}, not of {first.since}"
            )

    def view(self, owner: NodeId, *, reachable: bool) -> HintsFor:
        """The queue as reports show it."""
        count, per_s = len(self.hints), round(self.per_s, 1)
        return HintsFor(
            owner=owner,
            count=count,
            bytes=self.bytes,
            oldest_ms=self.oldest,
            delivered=self.delivered,
            per_s=per_s,
            reachable=reachable,
        )


def add_to(kept: HintQueue, key: bytes, hint: Hint) -> None:
    """Add a hint. It may be older than those here: by little if another node's clock has dated it,
    by much if another node has kept it.
    """
    if key in kept.spread and kept.hints[key].held.digest != hint.held.digest:
        del kept.spread[key]
    if not kept.hints:
        kept.ordered, kept.least, kept.newest = True, 0, 0
    if key not in kept.hints or hint.since != kept.hints[key].since:
        if kept.ordered and hint.since < kept.newest:
            kept.least, kept.ordered = kept.oldest, False
        if kept.least:
            kept.least = min(kept.least, hint.since)
        kept.newest = max(kept.newest, hint.since)
    kept.hints[key] = hint


class Sent(Struct, frozen=True, gc=False):
    """A hint on its way."""

    owner: NodeId
    to: NodeId
    key: bytes
    digest: bytes
    size: int
    handed: bool = False
    """Whether it goes to another node that will keep it, not to an owner."""
