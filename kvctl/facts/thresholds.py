"""Thresholds: from where on a figure in a node's report deserves a warning.

`kvctl check` and the console both ask here, so one of them never warns of a cluster that the other
one calls healthy. Nothing here changes what a node does; those limits are in `kvnode/config`.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable, Iterator

from kvctl.output import show, tally
from kvnode.config import CLOCKS_APART_MS, Settings
from kvnode.protocol.checks import REPAIR_WARN_MS as REPAIR_WARN_MS
from kvnode.protocol.checks import credential_problems, far_from_median
from kvnode.protocol.measurements import NodeSample
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.types import NodeId

CLOCK_WARN_MS = CLOCKS_APART_MS
"""Wall clocks that differ by more are worth a warning. The reports of one look are made up to 1.7 s
apart, so a smaller difference need not come from the clocks."""

DISK_WARN_BYTES = 512 * 1024 * 1024
"""A disk with less free space is worth a warning."""

REPAIR_FAIL_MS = Settings().grace_ms
"""A partition that was not compared for longer is a failure: its tombstones cannot be reaped, and a
copy that missed a delete cannot be trusted."""

PREFIXES_NAMED = 3
RAISE_LIMIT = "raise max_pair_bytes on all nodes, as by kvctl up --max-pair 1MB"


def clock_spread_ms(reports: Iterable[NodeReport]) -> int:
    """The difference between the clock that is furthest ahead and the one that is furthest behind.

    It is 0 when no node has reported.
    """
    walls = [report.wall_ms for report in reports]
    return max(walls) - min(walls) if walls else 0


def wrong_clocks(reports: Iterable[NodeReport]) -> dict[NodeId, int]:
    """Node -> by how many ms its clock is ahead, for those whose clock is known to be wrong."""
    return far_from_median({report.id: report.wall_ms for report in reports})


def clocks_differ(reports: Iterable[NodeReport]) -> bool:
    """Whether the nodes' clocks are too far apart to be healthy."""
    return clock_spread_ms(reports) > CLOCK_WARN_MS


def disk_is_short(report: NodeReport | NodeSample) -> bool:
    """Whether a node has less than twice its headroom free, or no room to grow by a quarter."""
    early = max(DISK_WARN_BYTES, 2 * report.disk_headroom_bytes, report.disk_bytes // 4)
    return report.disk_free_bytes < early


def oversized_text(reports: Iterable[NodeReport]) -> str:
    """How many writes of which keys were refused, as a sentence; empty if none was."""
    counts: Counter[bytes] = Counter()
    for report in reports:
        counts.update({view.prefix: view.count for view in report.oversized})
    if not counts:
        return ""
    named = [
        f"{show(prefix)}* ({count:,})" if prefix else f"from kvctl or the Python client ({count:,})"
        for prefix, count in counts.most_common(PREFIXES_NAMED)
    ]
    more = ", ..." * (len(counts) > PREFIXES_NAMED)
    return f"max_pair_bytes has refused {tally(counts.total(), 'write')}: {', '.join(named)}{more}"


def key_problems(report: NodeReport) -> Iterator[tuple[bool, str]]:
    """Whether clients are locked out by it already, and the problem. Nodes with the same problem
    give the same text.
    """
    for text, date_s, locks_out in credential_problems(report):
        yield locks_out, text if date_s is None else f"{text} {_date(date_s)}"


def _date(seconds: int) -> str:
    return time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(seconds))
