"""How far the repair of the whole cluster has come, and how long it will take. Pure functions.

Promises: the share is measured against the most work that was pending since there was none. Never: a
remaining time while the work does not shrink.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from kvnode.protocol.reports import NodeReport

ROUTINE = 4
"""So many exchanges of a node may wait because of its round in the background. They are no work."""
RATE_POINTS = 6
"""The number of samples over which the speed is measured."""


class RepairProgress(NamedTuple):
    """Exchanges of the present repair."""

    done: int
    left: int
    left_ms: int | None


def exchanges_left(reports: Iterable[NodeReport | None]) -> int:
    """How many exchanges are still needed, at least."""
    left = 0
    for report in reports:
        if report is not None and report.repair is not None:
            queued = report.repair.waiting + len(report.repair.active)
            left += max(queued * (queued > ROUTINE), report.needs_repair, report.recovering)
    return left


def repair_progress(history: Sequence[tuple[int, int]]) -> RepairProgress | None:
    """The progress by the times of samples and their `exchanges_left`; None if nothing is left."""
    if not history or not history[-1][1]:
        return None
    begin = next((i + 1 for i in reversed(range(len(history))) if not history[i][1]), 0)
    peak = max(range(begin, len(history)), key=lambda i: (history[i][1], i))
    (then_ms, then), (now_ms, left) = history[max(peak, len(history) - RATE_POINTS)], history[-1]
    left_ms = left * (now_ms - then_ms) // (then - left) if then > left else None
    return RepairProgress(history[peak][1] - left, left, left_ms)
