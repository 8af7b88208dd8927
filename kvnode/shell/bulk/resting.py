"""Rests of a thread that does bulk work beside clients.

Promises: while it is gentle, the thread takes a part of the time that the node's other threads leave,
and at least `BULK_SHARE_MIN`; waiting for the disk counts as work. Never: rests otherwise.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from threading import Event

from kvnode import config


def share_beside(load: float) -> float:
    """The share of the time for bulk work, if the other threads use this share of a core."""
    return max(config.BULK_SHARE_MIN, (1 - max(0.0, load)) * config.BULK_SHARE_OF_IDLE)


def _cpu_of_other_threads_s() -> float:
    return time.process_time() - time.thread_time()


class Resting:
    """The rests of one job. It is made and called on the job's thread."""

    def __init__(self, stopping: Event, gentle: Callable[[], bool]) -> None:
        self._stopping = stopping
        self._gentle = gentle
        self._since = time.monotonic()
        self._load = 0.0
        """A moving average of what the other threads use while this one rests."""

    def __call__(self) -> None:
        """Rest if a burst of work is over."""
        if (worked := time.monotonic() - self._since) >= config.BULK_BURST_S:
            if self._gentle():
                self._rest(min(worked / share_beside(self._load) - worked, config.BULK_REST_S_MAX))
            self._since = time.monotonic()

    def _rest(self, seconds: float) -> None:
        # Only a rest shows the load: during the work, SQLite's thread works for this job.
        began, used = time.monotonic(), _cpu_of_other_threads_s()
        self._stopping.wait(seconds)
        lasted, used = time.monotonic() - began, _cpu_of_other_threads_s() - used
        window = config.BULK_LOAD_WINDOW_S
        self._load = (self._load * window + used) / (window + lasted)
