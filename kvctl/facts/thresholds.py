"""Thresholds: from where on a figure in a node's report deserves a warning.

`kvctl check` and the console both ask here, so one of them never warns of a cluster that the other
one calls healthy. Nothing here changes what a node does; those limits are in `kvnode/config`.
"""

from __future__ import annotations

from collections.abc import Iterable

from kvnode.config import Settings
from kvnode.protocol.reports import NodeReport

CLOCK_WARN_MS = 2_000
"""Wall clocks that differ by more are worth a warning. The reports of one look are made up to 1.7 s
apart, so a smaller difference need not come from the clocks."""

DISK_WARN_BYTES = 512 * 1024 * 1024
"""A disk with less free space is worth a warning."""

REPAIR_WARN_MS = 10 * Settings().repair_interval_ms
"""A partition that was not compared for longer is worth a warning: it has missed ten rounds, so
something prevents them."""

REPAIR_FAIL_MS = Settings().grace_ms
"""A partition that was not compared for longer is a failure: its tombstones cannot be reaped, and a
copy that missed a delete cannot be trusted."""


def clock_spread_ms(reports: Iterable[NodeReport]) -> int:
    """The difference between the clock that is furthest ahead and the one that is furthest behind.

    It is 0 when no node has reported.
    """
    walls = [report.wall_ms for report in reports]
    return max(walls) - min(walls) if walls else 0


def clocks_differ(reports: Iterable[NodeReport]) -> bool:
    """Whether the nodes' clocks are too far apart to be healthy."""
    return clock_spread_ms(reports) > CLOCK_WARN_MS


def disk_is_short(report: NodeReport) -> bool:
    """Whether a node has less than twice its headroom free, or no room to grow by a quarter."""
    early = max(DISK_WARN_BYTES, 2 * report.disk_headroom_bytes, report.disk_bytes // 4)
    return report.disk_free_bytes < early
