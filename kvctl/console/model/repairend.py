"""Who lacks keys while partitions differ, and when their repair ends. Pure functions.

Promises: the overview, its troubles and the screen of Merkle trees give the same time. Never: calls
a node lacking because it differs: it may be the one that has more.
"""

from __future__ import annotations

from kvctl.console.model.progress import RATE_POINTS
from kvctl.console.model.view import ClusterView, node_list
from kvctl.facts.health import span
from kvnode.protocol.types import NodeId

NAMES_MAX = 3


def lacking_nodes(view: ClusterView) -> list[NodeId]:
    """The nodes that their roots show to lack keys, and differing ones to which this repair has
    brought some.
    """
    since_ms = view.convergence.since_ms if view.convergence else view.at_ms
    receivers = {
        seen.trace.peer if key.way == "sent" else seen.trace.node
        for seen in view.traces
        if seen.ended_ms >= since_ms
        for key in seen.trace.keys
        if key.way != "register"
    }
    outliers = view.sample.outliers
    return sorted({*outliers.lacking, *receivers.intersection(outliers.differing)})


def repair_end(view: ClusterView) -> str:
    """About how long the whole repair will still take, or what it waits for."""
    if view.quorums.split:
        return "waits until the split ends"
    if silent := _awaited(view):
        return f"waits for {node_list(silent) if len(silent) <= NAMES_MAX else 'silent nodes'}"
    if view.full_nodes & {*lacking_nodes(view), *(held.hints.owner for held in view.hints)}:
        return "waits for disk space"
    by_roots = view.convergence.left_ms if view.convergence else None
    estimates = [left_ms for left_ms in (by_roots, _hints_left_ms(view)) if left_ms is not None]
    if estimates:
        left = f"about {span(max(1_000, min(estimates) + 999))} left"
        return f"{left}, by hints" if view.is_repair_paused and view.hints else left
    is_delivering = any(held.hints.reachable for held in view.hints)
    return "paused" if view.is_repair_paused and not is_delivering else "no estimate yet"


def _awaited(view: ClusterView) -> set[NodeId]:
    """The silent owners of partitions that have differed."""
    silent = {row.id for row in view.rows if not row.fresh}
    if not silent or view.ring is None or view.convergence is None:
        return set()
    return silent & {node for p in view.convergence.pending for node in view.ring.owner_ids(p)}


def _hints_left_ms(view: ClusterView) -> int | None:
    """The time for all hints, if they go to all nodes that stand out. Hints are delivered in the
    order of their writes, so that most partitions differ until the last ones arrive.
    """
    outliers, owed = view.sample.outliers, {held.hints.owner for held in view.hints}
    if not owed or not owed.issuperset((*outliers.lacking, *outliers.differing)):
        return None
    per_s = hints_per_s(view)
    return int(1_000 * (view.points[-1].hints or 0) / per_s) if per_s else None


def hints_per_s(view: ClusterView) -> float | None:
    """How fast the hints of all nodes have become fewer since their peak."""
    counts = [(point.hints or 0, point.at_ms) for point in view.points[-RATE_POINTS:]]
    # The delivery began at some time after the peak, so its speed shows only from the next sample on.
    after_peak = counts and counts[counts.index(max(counts)) + 1 :]
    if not after_peak:
        return None
    most, then_ms = after_peak[0]
    left, now_ms = counts[-1]
    return 1_000 * (most - left) / (now_ms - then_ms) if most > left and now_ms > then_ms else None
