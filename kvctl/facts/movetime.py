"""How long a node takes to receive partitions. Pure.

Promises: the estimate follows the moves that the members have made since they started, the running
one included; before the first it follows the speed of their processors. Never: less than the throttle allows.

    time = (partitions x PARTITION_S + rows x ROW_S + bytes x BYTE_S) x measured / expected, so far
"""

from __future__ import annotations

from collections.abc import Iterable
from statistics import fmean
from typing import NamedTuple

from kvnode.protocol.reports import NodeReport

PARTITION_S, ROW_S, BYTE_S = 0.006, 5e-5, 4e-8
"""What a receiver needs for each partition, row and byte on the machine of docs/performance.md. They
weigh the three against each other, and stand in until a move has been measured."""
GENTLE_TIMES = 10
"""How many times as long that takes beside clients."""
LEAVING_TIMES = 2
"""How many times as long a member takes to send the same, and to drop it. Only one that leaves is
waited for."""
PROBE_US = 400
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


def mean_partition(report: NodeReport, owned: int) -> Work:
    """One of the partitions that a node owns. Its tombstones travel, too: they are no keys, but
    they take leaves of the hash tree.
    """
    rows = max(report.keys, report.counters.get("leaves_used", 0))
    return Work(1, rows / owned, (report.value_bytes + ROW_BYTES * rows) / owned)


def slowness(reports: Iterable[NodeReport]) -> float:
    """How many times as long as expected a move would take now, by those to these nodes so far."""
    measured_s, expected_s, serving = 0.0, TRUSTED_S, False
    probes = []
    for report in reports:
        if probe_us := report.counters.get("speed_probe_us"):
            probes.append(probe_us / PROBE_US)
        ms, *work = (report.counters.get(f"moved_{name}", 0) for name in ("ms", *Work._fields))
        ms += report.counters.get("moved_gentle_ms", 0) // GENTLE_TIMES
        serving = serving or bool(report.counters.get("serving_clients"))
        measured_s, expected_s = measured_s + ms / 1000, expected_s + Work(*work).expected_s
    measured_s += TRUSTED_S * fmean(probes or [1])
    return measured_s / expected_s * (GENTLE_TIMES if serving else 1)


def seconds_for(work: Work, slower: float, throttle_bytes_per_s: int) -> float:
    """How long a receiver with this throttle takes; 0 is no throttle."""
    throttled_s = work.bytes / throttle_bytes_per_s if throttle_bytes_per_s else 0.0
    return max(work.expected_s * slower, throttled_s)
