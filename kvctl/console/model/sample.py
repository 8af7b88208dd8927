"""A sample: what one poll of the cluster found. Views are made of samples, and recordings hold them.
Pure functions.

Promises: a sample says what could not be seen, and why. Never: holds a report that makes no sense:
`nonsense` checks each one first.
"""

from __future__ import annotations

from msgspec import Struct

from kvctl.facts.diagnosis.causes import Diagnosis
from kvctl.facts.roots import Outliers
from kvctl.facts.rules import Finding
from kvctl.render.faults import Listed
from kvnode.protocol.reports import ExchangeTrace, NodeReport
from kvnode.protocol.requests import ClusterReport, Event, Outsider
from kvnode.protocol.ring import Q_MAX, Q_MIN, Ring
from kvnode.protocol.types import NodeId

RUNS, GONE, HELD = "runs", "gone", "held"


class NodeProcess(Struct, frozen=True, array_like=True):
    """The process of a node on this machine."""

    node: str
    state: str
    """`runs`, `gone`, or `held` (stopped by SIGSTOP)."""
    pid: int = 0
    cpu_ms: int = 0
    """The time that it has spent on a processor since its start; 0 if that is not known."""
    ended: str = ""
    """Why it is gone, if it stopped by itself."""


class Sample(Struct, frozen=True, kw_only=True):
    """The result of one poll."""

    at_ms: int
    """The console's wall time at the end of the poll."""
    took_ms: int = 0
    asked: NodeId = NodeId("")
    """The node that collected the reports; empty when no node answered."""
    reports: tuple[NodeReport | None, ...] = ()
    """One report for each member of the ring, in its order; None for a silent node."""
    direct: tuple[NodeId, ...] = ()
    """Nodes that answered only the console, and not the node that collected the reports."""
    events: tuple[Event, ...] = ()
    """Events since the last poll."""
    processes: tuple[NodeProcess, ...] = ()
    """The processes of a cluster on this machine; empty for others."""
    faults: tuple[Listed, ...] = ()
    """Faults of processes. Faults inside nodes are in the reports."""
    problem: str = ""
    """Why nothing could be seen; empty when something was."""
    traces: tuple[ExchangeTrace, ...] = ()
    """The newest exchanges that repaired keys since the last poll, or else the last exchange."""
    outside: tuple[Outsider, ...] = ()
    """Nodes that wait outside the ring."""
    scanned: tuple[Finding, ...] = ()
    """Warnings of `kvctl check` that take a scan, as of the last one."""
    diagnosis: Diagnosis | None = None
    """Set if one has ended since the last poll."""
    partition_states: str = ""
    """A state of `kvctl.facts.roots` for each partition; empty if no roots were compared."""
    outliers: Outliers = Outliers()
    """Who stands out in the differing partitions."""
    stale_copies: dict[int, int] = {}
    """Differing partition -> about how many of its copies have to change."""
    unsettled: int = 0
    """How many partitions count as equal only because writes under way may explain their roots."""


def nonsense(answer: ClusterReport) -> str:
    """Return why a report cannot be shown; empty when it can."""
    ring = answer.ring
    members = len(ring.members)
    if not members or not Q_MIN <= ring.q <= Q_MAX or len(ring.owners) != ring.q:
        return (
            f"{answer.asked} reported a ring of {members} members and {len(ring.owners)} partitions, "
            f"not {ring.q}"
        )
    if len({member.id for member in ring.members}) != members:
        return f"{answer.asked} reported a ring that lists a member twice"
    if any(not owners or not all(0 <= o < members for o in owners) for owners in ring.owners):
        return f"{answer.asked} reported a ring with owners that are not members"
    if len(answer.reports) != members:
        return f"{answer.asked} sent {len(answer.reports)} reports for {members} members"
    for member, report in zip(ring.members, answer.reports, strict=True):
        if report is not None and report.id != member.id:
            return f"{answer.asked} sent a report of {report.id} as that of {member.id}"
    return ""


def cluster_report(ring: Ring, sample: Sample) -> ClusterReport:
    """Convert a sample to the report that the functions of `kvctl.facts` expect."""
    return ClusterReport(0, ring, sample.reports, sample.asked, sample.outside)
