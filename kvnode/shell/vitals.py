"""Vitals: the part of a node's report that describes its process and disk.

Promises: it is cheap enough to ask for once a second. Never: tells what the core knows itself.
"""

from __future__ import annotations

import os
import time
from collections import Counter, deque
from collections.abc import Callable
from contextlib import suppress

import psutil

from kvnode import __version__, config
from kvnode.fronts.common.oversized import OversizedNative
from kvnode.protocol.codec import MEMBER_PROTOCOL, OLDEST_PROTOCOL
from kvnode.protocol.reports import OVERSIZED_NATIVE, NodeReport, Setting, Stranger
from kvnode.protocol.types import NodeId
from kvnode.shell.doors import Doors
from kvnode.shell.store import Engine


class SpeedProbe:
    """The CPU time of a fixed piece of Python. Plans scale the time of a first move by it."""

    def __init__(self) -> None:
        samples = [self._sample() for _ in range(config.SPEED_SAMPLES)]
        self._samples = deque(samples, len(samples))
        self._next_sample = 0.0

    @staticmethod
    def _sample() -> int:
        began = time.thread_time_ns()
        sum([step % 7 for step in range(config.SPEED_STEPS)])
        return time.thread_time_ns() - began

    def microseconds(self) -> int:
        """The mean of the latest samples. Takes a new one if that is due."""
        if (now := time.monotonic()) >= self._next_sample:
            self._next_sample = now + config.SPEED_SAMPLE_S
            self._samples.append(self._sample())
        return sum(self._samples) // len(self._samples) // 1_000


class ProcessVitals:
    """Fills in the part of a report that only the shell can see."""

    def __init__(
        self,
        engine: Engine,
        counters: Counter[str],
        doors: Callable[[], Doors | None] = lambda: None,
        strangers: Callable[[], tuple[Stranger, ...]] = tuple,
        settings: Callable[[], tuple[Setting, ...]] = tuple,
        oversized: OversizedNative | None = None,
    ) -> None:
        self._oversized = oversized or OversizedNative()
        self._engine = engine
        self._transport_counters = counters
        self._doors = doors
        self._strangers = strangers
        self._settings = settings
        self._process = psutil.Process()
        self._rss_bytes = 0
        self._speed = SpeedProbe()

    def _resident_bytes(self) -> int:
        """The last known figure, if no file can be opened to read it."""
        with suppress(OSError):
            self._rss_bytes = self._process.memory_info().rss
        return self._rss_bytes

    def __call__(self) -> NodeReport:
        """A report with process, disk and engine filled in."""
        stats, doors = self._engine.stats(), self._doors()
        full = bool(self._engine.fullness)
        oversized = self._oversized.views(time.time_ns() // 1_000_000)
        return NodeReport(
            id=NodeId(""),
            epoch=0,
            boot=0,
            pid=os.getpid(),
            uptime_ms=0,
            wall_ms=0,
            keys=stats.keys,
            value_bytes=stats.value_bytes,
            disk_bytes=stats.disk_bytes,
            durability=self._engine.durability,
            engine=self._engine.name,
            writable=not full,
            problem="its disk is full: it serves reads and deletes" if full else "",
            disk_full=full,
            disk_headroom_bytes=stats.disk_headroom_bytes,
            p50_ms=None,
            p99_ms=None,
            avoided=(),
            rss_bytes=self._resident_bytes(),
            disk_free_bytes=stats.disk_free_bytes,
            version=__version__,
            doors=doors.views() if doors is not None else (),
            protocols=(OLDEST_PROTOCOL, MEMBER_PROTOCOL),
            strangers=self._strangers(),
            settings=self._settings(),
            oversized=oversized + (doors.oversized.views() if doors is not None else ()),
            counters=stats.counters
            | dict(self._transport_counters)
            | {"speed_probe_us": self._speed.microseconds()}
            | {OVERSIZED_NATIVE: self._oversized.total}
            | (doors.counters() if doors is not None else {}),
        )
