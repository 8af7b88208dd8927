"""The progress of hinted handoff to each owner, from successive reports. Pure.

Promises: a hint counts as delivered only if its holder has counted the delivery. Never: takes the
hints of a silent node, or those that were dropped or lost with a disk, for delivered.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from msgspec import Struct
from msgspec.structs import replace

from kvctl.facts.health import held_in
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.types import NodeId

RESULT_MS = 60_000
"""How long a finished handoff is kept."""


class Handoff(Struct, frozen=True, kw_only=True):
    """The hints for one owner, since there last were none."""

    owner: NodeId
    waiting: int = 0
    """Hints on the nodes that answer."""
    unknown: int = 0
    """Hints that silent nodes held when they last answered."""
    delivered: int = 0
    total: int = 0
    """The greatest sum of those three so far."""
    reachable: bool = False
    """Whether a node that holds some can reach the owner."""
    ended_ms: int | None = None


def handoffs_after(
    handoffs: Sequence[Handoff],
    earlier: Mapping[NodeId, NodeReport],
    reports: Mapping[NodeId, NodeReport | None],
    now_ms: int,
) -> tuple[Handoff, ...]:
    """Advance the handoffs by a report of each member; None for a silent one. `earlier` has the
    last report of each before these.
    """
    waiting: Counter[NodeId] = Counter()
    unknown: Counter[NodeId] = Counter()
    delivered: Counter[NodeId] = Counter()
    kept = held_in(list(reports.values()))
    reachable = {held.hints.owner for held in kept if held.hints.reachable}
    for holder, report in reports.items():
        last = earlier.get(holder)
        if report is not None:
            waiting.update({hints.owner: hints.count for hints in report.hints})
            delivered.update(_deliveries(last, report) if last is not None else {})
        elif last is not None:
            unknown.update({hints.owner: hints.count for hints in last.hints})
    found = {handoff.owner: handoff for handoff in handoffs}
    for owner in waiting + unknown:
        if owner not in found or found[owner].ended_ms is not None:
            found[owner] = Handoff(owner=owner)
    for owner, handoff in found.items():
        if handoff.ended_ms is None:
            left, done = waiting[owner] + unknown[owner], handoff.delivered + delivered[owner]
            found[owner] = replace(
                handoff,
                waiting=waiting[owner],
                unknown=unknown[owner],
                delivered=done,
                total=max(handoff.total, done + left),
                reachable=owner in reachable,
                ended_ms=None if left else now_ms,
            )
    return tuple(h for h in found.values() if h.ended_ms is None or now_ms - h.ended_ms < RESULT_MS)


def _deliveries(last: NodeReport, report: NodeReport) -> dict[NodeId, int]:
    """Owner -> the hints that a node has delivered to it between two reports.

    A report leaves out an owner for which nothing waits. The last deliveries to that owner show
    only in the node's counter of all deliveries.
    """
    is_same_boot = (last.boot, last.disk_id) == (report.boot, report.disk_id)
    counted = {hints.owner: hints.delivered for hints in report.hints}
    found = {
        hints.owner: max(0, counted[hints.owner] - (hints.delivered if is_same_boot else 0))
        for hints in last.hints
        if hints.owner in counted
    }
    rest = report.counters.get("hints_delivered", 0) - sum(found.values())
    if is_same_boot:
        rest -= last.counters.get("hints_delivered", 0)
    for hints in last.hints:
        if hints.owner not in counted:
            found[hints.owner] = max(0, min(hints.count, rest))
            rest -= found[hints.owner]
    return found
