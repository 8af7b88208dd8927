"""The nodes' stored samples as the points of plots. Pure functions.

Promises: a stretch in which no node has a sample is a point without values, which plots show as a
gap. Never: averages percentiles.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Sequence
from itertools import pairwise
from statistics import median_low

from msgspec.structs import replace

from kvctl.client.admin.history import ClusterHistory
from kvctl.console.model.rates import Rates, percentiles
from kvctl.console.model.view import ClusterView, Point
from kvctl.facts.diagnosis.timeline import per_second
from kvnode.protocol.measurements import NodeSample

CLOCK_ERROR_MS = 3_000
"""A smaller difference between two clocks may be the time that a poll took."""
BREAK_MS = 8_000
"""No poll takes so long."""


def clock_offset_ms(view: ClusterView) -> int:
    """How far the nodes' clocks are ahead of the console's."""
    offsets = [last.report.wall_ms - last.at_ms for last in view.last_reports.values()]
    offset = median_low(offsets) if offsets else 0
    return offset if abs(offset) > CLOCK_ERROR_MS else 0


def within(history: ClusterHistory, since_ms: int, until_ms: int) -> ClusterHistory:
    """Without the samples that only touch an end of this period."""

    def belongs(sample: NodeSample) -> bool:
        shared_ms = min(until_ms, sample.until_ms) - max(since_ms, sample.since_ms)
        return 2 * shared_ms >= min(until_ms - since_ms, sample.until_ms - sample.since_ms)

    nodes = {
        name: replace(node, samples=tuple(filter(belongs, node.samples)))
        for name, node in history.nodes.items()
    }
    return replace(history, nodes=nodes)


def points_of(
    history: ClusterHistory, since_ms: int, until_ms: int, offset_ms: int = 0
) -> list[Point]:
    """A point for each step from the first sample to the last. Times are by the console's clock."""
    step_ms = 1000 * max([1, *(node.step_s for node in history.nodes.values())])
    lowest = (since_ms + offset_ms) // step_ms
    highest = (until_ms + offset_ms) // step_ms
    steps: dict[int, dict[str, list[NodeSample]]] = defaultdict(lambda: defaultdict(list))
    for name, node in history.nodes.items():
        for sample in node.samples:
            first = round(sample.since_ms / step_ms)
            last = round(sample.until_ms / step_ms) - 1
            if last < first:  # a start or a stop has cut it short
                first = last = (sample.since_ms + sample.until_ms) // 2 // step_ms
            for step in range(max(first, lowest), min(last, highest) + 1):
                steps[step][name].append(sample)
    return [
        _point(step * step_ms + step_ms // 2 - offset_ms, steps[step].values())
        for step in range(min(steps, default=0), max(steps, default=-1) + 1)
    ]


def _point(at_ms: int, nodes: Collection[Sequence[NodeSample]]) -> Point:
    if not nodes:
        return Point(at_ms)

    def rate(amount: Callable[[NodeSample], float]) -> float:
        return sum(per_second(samples, amount) for samples in nodes)

    p50, p99, p999 = percentiles([Rates(took=each.took) for samples in nodes for each in samples])
    return Point(
        at_ms=at_ms,
        ops_s=rate(lambda sample: sum(sample.latency.values())),
        gets_s=rate(lambda sample: sample.counters.get("gets", 0)),
        puts_s=rate(lambda sample: sample.counters.get("puts", 0)),
        errors_s=rate(lambda sample: sample.failures),
        p50_ms=p50,
        p99_ms=p99,
        p999_ms=p999,
        hints=sum(samples[-1].hints for samples in nodes),
    )


def breaks(live: Sequence[Point]) -> dict[int, int]:
    """The end of each time in which the console did not poll, as after Ctrl-Z -> its beginning."""
    times = list(pairwise(point.at_ms for point in live))
    usual_ms = median_low([until_ms - since_ms for since_ms, until_ms in times] or [0])
    least_ms = max(BREAK_MS, 3 * usual_ms)
    return {until_ms: since_ms for since_ms, until_ms in times if until_ms - since_ms > least_ms}


def _step_ms(stored: Sequence[Point]) -> int:
    return stored[1].at_ms - stored[0].at_ms if len(stored) > 1 else 0


def with_breaks_filled(stored: Sequence[Point], live: Sequence[Point]) -> list[Point]:
    """The live points, with the stored ones in their breaks, or a gap where those are missing."""
    missed = breaks(live)
    points: list[Point] = []
    for point in live:
        if point.at_ms in missed:
            inside = [each for each in stored if missed[point.at_ms] < each.at_ms < point.at_ms]
            points += inside
            if not inside or point.at_ms - inside[-1].at_ms > 2 * _step_ms(stored) + CLOCK_ERROR_MS:
                points.append(Point(point.at_ms - 1))
        points.append(point)
    return points


def joined(stored: Sequence[Point], live: Sequence[Point]) -> list[Point]:
    """The stored points up to the first live one that has rates, and the live ones from there."""
    live = with_breaks_filled(stored, live)
    start_ms = next((point.at_ms for point in live if point.ops_s is not None), None)
    before = [point for point in stored if start_ms is None or point.at_ms < start_ms]
    if not before:
        return list(live)
    if start_ms is None:
        return [*before, *(point for point in live if point.at_ms > before[-1].at_ms)]
    if start_ms - before[-1].at_ms > 2 * _step_ms(stored) + CLOCK_ERROR_MS:
        before.append(Point(start_ms - 1))
    return [*before, *(point for point in live if point.at_ms >= start_ms)]
