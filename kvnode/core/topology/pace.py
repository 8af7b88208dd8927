"""Pace: how many bytes a second a node takes over, and how many it asks for at once.

Promises: never more than the limit over any second. If batches take much longer than they could,
clients' requests are probably waiting as well: the rate is halved, and then grows by a quarter with
each batch. Never: stops altogether.
"""

from __future__ import annotations

from kvnode import config
from kvnode.protocol.types import Millis


class Pace:
    """The pace of one node, over all partitions that it takes."""

    def __init__(self, limit: int) -> None:
        """limit: bytes a second; 0 for no limit."""
        self.limit = limit
        self._rate = self._most
        """Bytes a second that may be asked for now. Invariant: above 0, and within the limit."""
        self._allowance = 0.0
        self._counted: Millis = 0.0
        self._best: Millis = 0.0
        self._window: Millis = 0.0
        self._in_window = 0
        self.batch = config.TRANSFER_BATCH_MIN
        """Bytes to ask for at once."""
        self.bytes = 0
        """Received so far."""
        self.per_s = 0.0
        """Bytes a second, lately."""

    @property
    def _most(self) -> float:
        return float(self.limit) if self.limit else config.TRANSFER_RATE_MAX

    @property
    def throttled(self) -> bool:
        """Whether it is the operator's limit that holds the next batch back."""
        return self._allowance < 0 and self._rate == self.limit

    def set_limit(self, limit: int) -> None:
        """Set the limit in bytes a second; 0 for no limit."""
        self.limit = limit
        self._rate = self._most

    def may(self, now: Millis) -> bool:
        """Whether more may be asked for now."""
        passed = min(now - self._counted, config.TRANSFER_WINDOW_MS)
        self._counted = now
        self._allowance = min(
            self._allowance + self._rate * passed / 1_000, self._rate * config.TRANSFER_BURST_S
        )
        if now - self._window >= config.TRANSFER_WINDOW_MS:
            self.per_s = self._in_window * 1_000 / (now - self._window)
            self._window, self._in_window = now, 0
        return self._allowance >= 0

    def count(self, now: Millis, size: int, took: Millis) -> None:
        """A batch has come. took: how long after it was asked for."""
        self.bytes += size
        self._in_window += size
        self._allowance -= size
        self._best = min(self._best * 1.02 or took, took) or 0.1
        slow = (
            took > config.TRANSFER_SLOW_TIMES * self._best
            and took > self._best + config.TRANSFER_SLOW_MS
        )
        if slow:
            # Half of the rate that was really reached. Half of a limit that never was would change
            # nothing.
            lately = max(
                self.per_s,
                self._in_window * 1_000 / max(now - self._window, config.TRANSFER_WINDOW_MS / 10),
            )
            self._rate = max(min(self._rate, lately) / 2, min(config.TRANSFER_RATE_MIN, self._most))
        else:
            self._rate = min(self._rate * 1.25, self._most)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert 0 < self._rate <= self._most, f"{self._rate} bytes a second of at most {self._most}"

    def durable(self, took: Millis) -> None:
        """A batch is durable. took: how long after it was asked for."""
        if took <= config.TRANSFER_QUICK_MS:
            self.batch = min(2 * self.batch, config.TRANSFER_BATCH_MAX)
        elif took > 2 * config.TRANSFER_QUICK_MS:
            self.batch = max(self.batch // 2, config.TRANSFER_BATCH_MIN)
