"""How long a node takes to receive partitions. Pure.

Promises: the estimate follows the moves that the members have made since they started, the running
one included; before the first it follows the speed of their processors. Never: less than the throttle allows.

    time = (partitions x PARTITION_S + rows x ROW_S + bytes x BYTE_S) x measured / expected, so far
"""

from __future__ import annotations

from collections.abc import Iterable
from statistics import fmean
from typing import NamedTuple

from kvnode import config
from kvnode.protocol.reports import NodeReport

PARTITION_S, ROW_S, BYTE_S = 0.007, 6e-5, 4.5e-8
"""What a receiver needs for each partition, row and byte on the machine of docs/performance.md. They
weigh the three against each other, and stand in until a move has been measured."""
GENTLE_TIMES, GENTLE_BYTE_TIMES = 9, 22
"""How many times as long its rows take beside clients; and its bytes, which then come in small files."""
SPLIT_TIMES = 30
"""The same for the rows that come to a node with `INTAKE_SPLIT_LEAVES` keys: they are stored few at a time."""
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

    def gentle_s(self, held: float) -> float:
        """The same beside clients, for a node that has so many rows before it."""
        whole = min(self.rows, max(0, config.INTAKE_SPLIT_LEAVES - held))
        rows = whole * GENTLE_TIMES + (self.rows - whole) * SPLIT_TIMES
        return Work(self.partitions, rows, self.bytes * GENTLE_BYTE_TIMES).expected_s


class Speed(NamedTuple):
    """How fast a cluster would move partitions now."""

    slowness: float
    """How many times as long as the reference machine it takes."""
    serving: bool
    """Whether it has clients."""

    def receiving_s(self, work: Work, receiver: NodeReport | None) -> float:
        """How long a receiver takes. One that does not answer counts as empty, and as not throttled."""
        throttle = receiver.moves.throttle_bytes_per_s if receiver and receiver.moves else 0
        held = rows_of(receiver) if receiver else 0
        free_s = (work.gentle_s(held) if self.serving else work.expected_s) * self.slowness
        return max(free_s, work.bytes / throttle if throttle else 0.0)

    def dropping_s(self, work: Work) -> float:
        """How long a member that leaves takes to drop what it has given away."""
        return work.expected_s * self.slowness * LEAVING_TIMES


def rows_of(report: NodeReport) -> int:
    """About how many rows a node has. Tombstones are no keys, but they take leaves of the hash tree."""
    return max(report.keys, report.counters.get("leaves_used", 0))


def mean_partition(report: NodeReport, owned: int) -> Work:
    """One of the partitions that a node owns. Its tombstones travel, too."""
    rows = rows_of(report)
    return Work(1, rows / owned, (report.value_bytes + ROW_BYTES * rows) / owned)


def speed_of(reports: Iterable[NodeReport]) -> Speed:
    """The speed of these nodes, by their processors and by the moves to them so far."""
    reports = list(reports)
    counters = [report.counters for report in reports]
    probes = [each["speed_probe_us"] / PROBE_US for each in counters if each.get("speed_probe_us")]
    measured_s, expected_s = TRUSTED_S * fmean(probes or [1]), TRUSTED_S
    for report in reports:
        names = ("ms", "gentle_ms", *Work._fields)
        ms, gentle_ms, *amounts = (report.counters.get(f"moved_{name}", 0) for name in names)
        work = Work(*amounts)
        held = max(0, rows_of(report) - work.rows)
        idle_share = work.expected_s / work.gentle_s(held) if any(work) else 1 / GENTLE_TIMES
        measured_s += (ms + gentle_ms * idle_share) / 1000
        expected_s += work.expected_s
    return Speed(measured_s / expected_s, any(each.get("serving_clients") for each in counters))
