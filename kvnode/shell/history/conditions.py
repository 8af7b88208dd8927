"""What `kvctl check` would say of this node now, for a sample. Pure.

Promises: it needs no other node, so it also works in a network partition. Never: keeps a text.
"""

from __future__ import annotations

from kvnode import config
from kvnode.protocol import checks
from kvnode.protocol.annotations import under_replicated
from kvnode.protocol.measurements import NodeCondition
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.ring import Ring


def ring_conditions(ring: Ring) -> set[str]:
    """The conditions that follow from a ring alone. They cost a pass over all partitions."""
    holds = {
        NodeCondition.RING_CHANGING: not checks.is_at_rest(ring),
        NodeCondition.UNBALANCED: checks.unbalanced_members(ring),
        NodeCondition.RACKS: checks.depends_on_one_rack(ring),
    }
    return {condition.value for condition, held in holds.items() if held}


def conditions_of(
    report: NodeReport, ring: Ring, clocks_apart_ms: int, differing_peers: int
) -> set[str]:
    """The other conditions that hold."""
    member = ring.member(report.id)
    repair_age_ms, _ = checks.repair_age(report)
    is_paused = report.repair is not None and report.repair.paused
    damage = report.damage
    is_rebuilding = damage.rebuilding or damage.rebuild_waits
    holds = {
        NodeCondition.DISK_FULL: report.disk_full,
        NodeCondition.NOT_WRITABLE: not (report.writable or report.disk_full),
        NodeCondition.CLOCK_SKEW: clocks_apart_ms > config.CLOCKS_APART_MS,
        NodeCondition.DAMAGE: damage.keys or damage.lost_partitions or is_rebuilding,
        NodeCondition.WRONG_ADDRESS: report.strangers,
        NodeCondition.RECOVERING: report.recovering,
        NodeCondition.NO_VOTES: report.voteless or report.holes,
        NodeCondition.MALFORMED_MESSAGES: report.nonsense,
        NodeCondition.OVERSIZED_WRITES: checks.refuses_large_writes(report),
        NodeCondition.PINNED_WAL: checks.pinned_wal_bytes(report),
        NodeCondition.OTHER_SETTINGS: differing_peers,
        NodeCondition.CREDENTIALS: list(checks.credential_problems(report)),
        NodeCondition.REPAIR_LATE: member and (is_paused or repair_age_ms >= checks.REPAIR_WARN_MS),
        NodeCondition.RACKS: member and checks.changed_rack(member, report),
        NodeCondition.HINTS: any(hints.count for hints in report.hints),
        NodeCondition.NEEDS_REPAIR: report.needs_repair,
        NodeCondition.MISSING_COPIES: under_replicated(ring, report.annotations or ()),
    }
    return {condition.value for condition, held in holds.items() if held}


def silent_peers(report: NodeReport) -> list[str]:
    """The members that this node itself suspects, as many as a sample has room for."""
    silent = [str(peer.node) for peer in report.peers if report.id in peer.suspected_by]
    return silent[: config.SAMPLE_LINKS]
