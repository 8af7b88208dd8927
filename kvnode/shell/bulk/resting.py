"""Rests of a thread that does bulk work, by the share that `core/state/budget.py` gives it.

Promises: waiting for the disk counts as work. Never: rests with a share of 1.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from threading import Event

from kvnode import config


class Resting:
    """The rests of one job. It is made and called on the job's thread."""

    def __init__(self, stopping: Event, share: Callable[[], float]) -> None:
        self._stopping = stopping
        self.share = share
        self._since = time.monotonic()

    def __call__(self) -> None:
        """Rest if a burst of work is over."""
        worked = time.monotonic() - self._since
        if worked >= config.BULK_BURST_S:
            share = self.share()
            if share < 1:
                self._stopping.wait(min(worked / share - worked, config.BULK_REST_S_MAX))
            self._since = time.monotonic()
