"""What `kvctl check` would say of this node now, for a sample. Pure.

Promises: it needs no other node, so it also works in a network partition. Never: keeps a text.
"""

from __future__ import annotations

from kvnode import config
from kvnode.config import keystate
from kvnode.protocol.annotations import under_replicated
from kvnode.protocol.measurements import NodeCondition
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.ring import Ring


def conditions_of(
    report: NodeReport, ring: Ring, clocks_apart_ms: int, differing_peers: int
) -> list[str]:
    """The conditions that hold."""
    damage = report.damage
    holds = {
        NodeCondition.DISK_FULL: report.disk_full,
        NodeCondition.NOT_WRITABLE: not (report.writable or report.disk_full),
        NodeCondition.CLOCK_SKEW: clocks_apart_ms > config.CLOCKS_APART_MS,
        NodeCondition.DAMAGE: damage.keys or damage.lost_partitions or damage.rebuilding,
        NodeCondition.WRONG_ADDRESS: report.strangers,
        NodeCondition.RECOVERING: report.recovering,
        NodeCondition.NO_VOTES: report.voteless or report.holes,
        NodeCondition.MALFORMED_MESSAGES: report.nonsense,
        NodeCondition.OVERSIZED_WRITES: report.oversized,
        NodeCondition.OTHER_SETTINGS: differing_peers,
        NodeCondition.CREDENTIALS: _has_bad_credentials(report),
        NodeCondition.REPAIR_PAUSED: report.repair is not None and report.repair.paused,
        NodeCondition.MISSING_COPIES: under_replicated(ring, report.annotations or ()),
    }
    return [condition.value for condition, held in holds.items() if held]


def silent_peers(report: NodeReport) -> list[str]:
    """The members that this node itself suspects, as many as a sample has room for."""
    silent = [str(peer.node) for peer in report.peers if report.id in peer.suspected_by]
    return silent[: config.SAMPLE_LINKS]


def _has_bad_credentials(report: NodeReport) -> bool:
    state = {setting.name: setting.value for setting in report.settings}
    ends = state.get(keystate.CERT_ENDS)
    has_expired = isinstance(ends, int) and ends * 1000 < report.wall_ms
    return has_expired or keystate.RELOAD_PROBLEM in state
