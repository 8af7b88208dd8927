"""The limits on this node's background work: the orders in force, and which limits hold work back.

Promises: without an order a limit has the value of its setting. Never: outlives the process.
"""

from __future__ import annotations

from kvnode import config
from kvnode.protocol.orders import HELD_MS, LIMITS, ORDERED, WorkLimit
from kvnode.protocol.types import Millis


class WorkLimits:
    """The values of `LIMITS` on one node."""

    def __init__(self, settings: config.Settings) -> None:
        self._settings = {limit.name: limit.setting_in(settings) for limit in LIMITS}
        self._orders: dict[str, int] = {}
        self._held: dict[str, tuple[Millis, Millis]] = {}
        """Limit -> since when it has held work back, and when it did so last."""

    def value(self, limit: WorkLimit) -> int:
        """The value in force."""
        return self._orders.get(limit.name, self._settings[limit.name])

    def order(self, limit: WorkLimit, value: int | None) -> None:
        """Put an order in force. None returns to the setting."""
        before = self.value(limit)
        if value is None:
            self._orders.pop(limit.name, None)
        else:
            self._orders[limit.name] = value
        if self.value(limit) != before:
            self._held.pop(limit.name, None)

    def note_held(self, limit: WorkLimit, now: Millis) -> None:
        """Work is waiting for this limit."""
        since, last = self._held.get(limit.name, (now, now))
        if now - last > config.HELD_GAP_MS:
            since = now
        self._held[limit.name] = since, now

    def counters(self, now: Millis) -> dict[str, int]:
        """All this, for the node's report."""
        found = self._settings | self._orders
        found |= {ORDERED + name: 1 for name in self._orders}
        for name, (since, last) in self._held.items():
            if now - last <= config.HELD_GAP_MS:
                found[HELD_MS + name] = int(last - since)
        return found
