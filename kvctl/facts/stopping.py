"""Whether nodes can be stopped now: the rule of `kvctl node can-stop`. Pure.

Promises: yes means that each of their partitions keeps a majority of owners that serve every mode, and
that the other nodes use. A moving partition keeps one among its old and among its next owners.
Never: counts a node that has just started before the others have taken it back.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from kvctl.facts.damage import damage_text
from kvctl.facts.health import DOWN, UP, reports_of, sights, silent, unsure
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.requests import ClusterReport
from kvnode.protocol.ring import Ring, majority


def stop_problem(cluster: ClusterReport, nodes: Sequence[str]) -> str:
    """What a stop of these nodes would cost now, as a sentence. Empty if it costs no quorum."""
    ring, seen = cluster.ring, sights(cluster)
    down = {node for node in silent(cluster) if seen[node].state == DOWN}
    stopping = set(nodes) - down
    staying = [report for report in reports_of(cluster) if report.id not in nodes]
    excluded = {str(node): "does not answer" for node in silent(cluster)}
    excluded |= {report.id: why for report in staying if (why := _not_counted(report, staying))}
    lost, blamed = set(), set()
    for partition, owners in _owner_sets(ring):
        if owners & stopping and len(owners - stopping - excluded.keys()) < majority(len(owners)):
            lost.add(partition)
            blamed |= (owners - stopping) & excluded.keys()
    if not lost:
        return ""
    reasons = "; ".join(f"{node} {excluded[node]}" for node in sorted(blamed))
    return (
        f"without {' and '.join(nodes)}, {len(lost)} of {ring.q} partitions would have no quorum: "
        f"{reasons or 'they have too few other owners'}"
    )


def without_majority(ring: Ring, reports: Sequence[NodeReport]) -> int:
    """How many partitions lack a majority of reliable owners among the members with these reports."""
    reliable = {report.id for report in reports if not _not_counted(report, reports)}
    owner_sets = (set(ring.owner_ids(p)) for p in range(ring.q))
    return sum(len(owners & reliable) < majority(len(owners)) for owners in owner_sets)


def _owner_sets(ring: Ring) -> list[tuple[int, set[str]]]:
    """Each set of owners in which a partition needs a majority, now or after a step of its move."""
    found = [(p, set(map(str, ring.owner_ids(p)))) for p in range(ring.q)]
    for move in ring.moves:
        gained, lost = ring.step(move)
        after_step = {str(node) for node in (*ring.owner_ids(move.partition), gained) if node}
        found.append((move.partition, after_step - {lost}))
        found.append((move.partition, {ring.members[i].id for i in move.owners}))
    return found


def _not_counted(report: NodeReport, others: Collection[NodeReport]) -> str:
    """Why a node that answers cannot be relied on for a quorum; empty if it can."""
    if report.recovering:
        return f"does not count for quorums yet ({report.unsure or unsure(report)})"
    if report.voteless or report.holes:
        return unsure(report) or f"cannot vote on {report.holes} damaged strong keys"
    if damage := damage_text(report):
        return damage
    if report.problem or not report.writable:
        return f"takes no writes ({report.problem or 'see its log'})"
    doubting = [
        other.id
        for other in others
        if report.id in other.avoided
        or any(peer.node == report.id and peer.state != UP for peer in other.peers)
    ]
    return f"is not reached by {', '.join(doubting)}" if doubting else ""
