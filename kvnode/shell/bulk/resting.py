"""Rests of a thread that does bulk work beside clients.

Promises: while it is gentle, the thread works for a fixed share of the time; waiting for the disk counts
as work. Never: rests otherwise.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from threading import Event

from kvnode import config


class Resting:
    """The rests of one job."""

    def __init__(self, stopping: Event, gentle: Callable[[], bool]) -> None:
        self._stopping = stopping
        self._gentle = gentle
        self._since = time.monotonic()

    def __call__(self) -> None:
        """Rest if a burst of work is over."""
        if (worked := time.monotonic() - self._since) >= config.BULK_BURST_S:
            if self._gentle():
                self._stopping.wait(min(worked * config.BULK_REST_FACTOR, config.BULK_REST_S_MAX))
            self._since = time.monotonic()
