"""Pace: how many bytes a second a node asks for.

Promises: over any time it asks for no more than the limit, one burst and one row. Never: stops altogether.
"""

from __future__ import annotations

from kvnode import config
from kvnode.protocol.types import Millis


class Pace:
    """The pace of one node, over all files that it asks for."""

    def __init__(self, limit: int) -> None:
        self.limit = limit
        """Bytes a second; 0 for no limit."""
        self._allowance = 0.0
        self._counted = self._window = 0.0
        self._in_window = 0
        self._file_bytes = config.FILE_BYTES_MIN
        self.bytes = 0
        """Received so far."""
        self.per_s = 0.0
        """Bytes a second, lately."""

    def set_limit(self, limit: int) -> None:
        """Set the limit in bytes a second; 0 for no limit."""
        self.limit, self._allowance = limit, 0.0

    @property
    def throttled(self) -> bool:
        """Whether the operator's limit holds the next file back."""
        return bool(self.limit) and self._allowance < 0

    def on_tick(self, now: Millis) -> None:
        """Time has passed."""
        earned, self._counted = self.limit * (now - self._counted) / 1_000, now
        self._allowance = min(self._allowance + earned, self.limit * config.TRANSFER_BURST_S)
        if now - self._window >= config.TRANSFER_WINDOW_MS:
            self.per_s = self._in_window * 1_000 / (now - self._window)
            self._window, self._in_window = now, 0

    def reserve(self, bytes_max: int = config.FILE_BYTES_MAX) -> int:
        """The size of the next file. It counts against the limit until `settle`."""
        size = min(self._file_bytes, bytes_max)
        if self.limit:
            size = min(size, 1 + int(self.limit * config.TRANSFER_BURST_S))
            self._allowance -= size
        return size

    def settle(self, reserved: int, size: int, took: Millis) -> None:
        """A request has ended after this time, and has brought so many bytes."""
        self.bytes += size
        self._in_window += size
        self._allowance += reserved - size
        late = took > config.TRANSFER_STEP_MS / 2
        self._file_bytes = (
            config.FILE_BYTES_MIN if late else min(self._file_bytes + size, config.FILE_BYTES_MAX)
        )
