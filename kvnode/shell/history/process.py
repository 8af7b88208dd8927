"""Pauses of the process, and the processor time of its loop.

Promises: work of the process, and a thread that waits for a disk, are no pause. A pause is
measured too short by at most the period of the checks. Never: costs the loop anything in a turn.

A thread sleeps for a fixed time. If it wakes late, and the process has used no processor time
meanwhile, the process did not run.
"""

from __future__ import annotations

import math
import os
import threading
import time
from bisect import bisect_left
from collections import deque
from contextlib import suppress
from itertools import pairwise
from operator import attrgetter
from typing import NamedTuple

from kvnode import config
from kvnode.protocol.measurements import Timing
from kvnode.protocol.types import Millis
from kvnode.shell.synctimer import Interval, overlap_ms

SCHEDSTAT = "/proc/thread-self/schedstat"


class CpuReading(NamedTuple):
    """Times since the start of the process, at one moment."""

    at: Millis
    process_ms: float
    loop_ms: float
    loop_wait_ms: float


class ProcessMeter:
    """The pauses and readings of this process. Make it on the loop's thread."""

    def __init__(self) -> None:
        self.period_ms: Millis = config.PAUSE_CHECK_MS
        self._schedstat: int | None = None
        with suppress(OSError):
            self._schedstat = os.open(SCHEDSTAT, os.O_RDONLY)
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self._due: Millis = math.inf
        self._readings = deque([self._read()], config.SPANS_KEPT)
        self._pauses: deque[Interval] = deque(maxlen=config.SPANS_KEPT)
        """Each begins with the last moment at which the process was seen to run."""
        self._lengths: deque[float] = deque(maxlen=config.SPANS_KEPT)

    def start(self) -> None:
        """Begin to look for pauses."""
        threading.Thread(target=self._watch, name="pauses", daemon=True).start()

    def close(self) -> None:
        """End the thread."""
        with self._lock:
            self._closed.set()
            if self._schedstat is not None:
                os.close(self._schedstat)
                self._schedstat = None

    def _watch(self) -> None:
        while not self._closed.is_set():
            period_ms = self.period_ms
            self.check(period_ms)
            self._closed.wait(period_ms / 1000)

    def _read(self) -> CpuReading:
        process_ms = time.process_time() * 1000
        loop_ms = process_ms
        wait_ms = 0.0
        if self._schedstat is not None:
            with suppress(OSError, ValueError):
                ran_ns, waited_ns, _ = os.pread(self._schedstat, 128, 0).split()
                loop_ms = int(ran_ns) / 1e6
                wait_ms = int(waited_ns) / 1e6
        return CpuReading(time.monotonic_ns() / 1e6, process_ms, loop_ms, wait_ms)

    def check(self, next_in_ms: Millis = 0) -> CpuReading:
        """Take a reading. The loop does so too, because it may be the first to wake from a pause."""
        with self._lock:
            last = self._readings[-1]
            now = self._read()
            idle_ms = now.at - last.at - (now.process_ms - last.process_ms)
            paused_ms = min(idle_ms, now.at - self._due)
            if paused_ms >= config.PAUSE_MS:
                self._pauses.append((last.at, now.at))
                self._lengths.append(paused_ms)
            self._due = now.at + next_in_ms if next_in_ms else max(self._due, now.at)
            self._readings.append(now)
        return now

    def pauses(self) -> tuple[Interval, ...]:
        """The last pauses, up to this moment."""
        self.check()
        with self._lock:
            return tuple(self._pauses)

    def take_pauses(self) -> Timing:
        """The pauses since the last call."""
        with self._lock:
            lengths = list(self._lengths)
            self._lengths.clear()
        return Timing.of(len(lengths), sum(lengths), max(lengths, default=0))

    def loop_times(self, began: Millis, ended: Millis) -> tuple[float, float]:
        """About how long the loop ran in this time, and how long it waited for a processor."""
        with self._lock:
            ran_before, waited_before = self._loop_times_at(began)
            ran, waited = self._loop_times_at(ended)
        return ran - ran_before, waited - waited_before

    def blocked_ms(self, began: Millis, ended: Millis) -> Millis:
        """How long the loop has slept in a turn that has just ended, in waits that span two readings.

        A turn waits for nothing but the disk. Many short waits are a busy disk, and do not count.
        """
        pauses = self.pauses()
        with self._lock:
            first = bisect_left(self._readings, began, key=attrgetter("at"))
            readings = list(self._readings)[max(0, first - 1) :]
        still_ms = sum(
            later.at - earlier.at
            for earlier, later in pairwise(readings)
            if earlier.at >= began and later.loop_ms == earlier.loop_ms
        )
        runnable_ms = readings[-1].loop_wait_ms - readings[0].loop_wait_ms
        return max(0.0, still_ms - runnable_ms - overlap_ms(pauses, began, ended))

    def _loop_times_at(self, moment: Millis) -> tuple[float, float]:
        readings = self._readings
        place = bisect_left(readings, moment, key=attrgetter("at"))
        if place in (0, len(readings)):
            nearest = readings[max(0, place - 1)]
            return nearest.loop_ms, nearest.loop_wait_ms
        before = readings[place - 1]
        after = readings[place]
        share = (moment - before.at) / (after.at - before.at)
        return (
            before.loop_ms + (after.loop_ms - before.loop_ms) * share,
            before.loop_wait_ms + (after.loop_wait_ms - before.loop_wait_ms) * share,
        )
