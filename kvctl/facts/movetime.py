"""How long a node takes to receive partitions. Pure.

Promises: the estimate follows the moves that the members have made since they started, the running
one included; before the first it follows the speed of their processors. Never: less than the throttle allows.

    time = (partitions x PARTITION_S + rows x ROW_S + bytes x BYTE_S) x measured / expected, so far
"""

from __future__ import annotations

from collections.abc import Iterable
from statistics import fmean
from typing import NamedTuple

from kvctl.client.space import stored_rows, stored_tombstones
from kvnode import config
from kvnode.protocol.reports import NodeReport

PARTITION_S, ROW_S, BYTE_S = 0.007, 6e-5, 4.5e-8
"""What a receiver needs for each partition, row and byte on the machine of docs/performance.md. They
weigh the three against each other, and stand in until a move has been measured."""
GENTLE_TIMES = 3.0
"""How many times as long the same takes beside clients that leave most of the time."""
LEAVING_TIMES = 4
"""How many times as long a member takes to compare the same with its new owners, and to drop it. Only
one that leaves is waited for."""
PROBE_US = 340
"""The counter `speed_probe_us` on that machine."""
TRUSTED_S = 1.0
"""The costs, scaled by that counter, count as much as a measured move of this length."""
ROW_BYTES = 45
"""What a row has beside its key and value: its dot, its history and the name of its write."""


class Work(NamedTuple):
    """What a node has to receive."""

    partitions: float = 0
    rows: float = 0
    bytes: float = 0

    def plus(self, other: Work, times: float = 1) -> Work:
        """This and so many times the other."""
        return Work(*(own + times * more for own, more in zip(self, other, strict=True)))

    @property
    def expected_s(self) -> float:
        """How long it takes on the reference machine."""
        return self.partitions * PARTITION_S + self.rows * ROW_S + self.bytes * BYTE_S


class Speed(NamedTuple):
    """How fast a cluster would move partitions now."""

    slowness: float
    """How many times as long as the reference machine it takes."""
    serving: bool
    """Whether it has clients, and they have priority."""

    def receiving_s(self, work: Work, throttle_bytes_per_s: int) -> float:
        """How long a receiver with this throttle takes; 0 is no throttle."""
        throttled_s = work.bytes / throttle_bytes_per_s if throttle_bytes_per_s else 0.0
        return max(self._idle_s(work) * (GENTLE_TIMES if self.serving else 1), throttled_s)

    def dropping_s(self, work: Work) -> float:
        """How long a member that leaves takes to drop what it has given away."""
        return self._idle_s(work) * LEAVING_TIMES

    def _idle_s(self, work: Work) -> float:
        """The cost of a partition is mostly timers, which a faster machine does not shorten."""
        waits_s = Work(work.partitions).expected_s
        return waits_s * max(1, self.slowness) + (work.expected_s - waits_s) * self.slowness


def whole_move_s(receiving_s: float, dropping_s: float) -> float:
    """How long both take: a member drops the first partitions that flip while the others still move."""
    shorter_s, longer_s = sorted((receiving_s, dropping_s))
    return longer_s + min(shorter_s, config.FLIP_GATHER_MS / 1_000)


def mean_partition(report: NodeReport, owned: int) -> Work:
    """One of the partitions that a node owns. Its tombstones travel, too."""
    rows = stored_rows(report)
    size = report.value_bytes + stored_tombstones(report).key_bytes + ROW_BYTES * rows
    return Work(1, rows / owned, size / owned)


def speed_of(reports: Iterable[NodeReport]) -> Speed:
    """The speed of these nodes, by their processors and by the moves to them so far."""
    counters = [report.counters for report in reports]
    probes = [each["speed_probe_us"] / PROBE_US for each in counters if each.get("speed_probe_us")]
    measured_s, expected_s = TRUSTED_S * fmean(probes or [1]), TRUSTED_S
    for each in counters:
        names = ("ms", "gentle_ms", *Work._fields)
        ms, gentle_ms, *amounts = (each.get(f"moved_{name}", 0) for name in names)
        work = Work(*amounts)
        measured_s += (ms + gentle_ms / GENTLE_TIMES) / 1000
        expected_s += work.expected_s
    limited = (each for each in counters if each.get("background_percent") != 100)
    return Speed(measured_s / expected_s, any(each.get("serving_clients") for each in limited))
