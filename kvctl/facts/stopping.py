"""Whether nodes can be stopped now: the rule of `kvctl node can-stop`. Pure.

Promises: yes means that each of their partitions keeps a majority of owners that serve every mode, and
that the other nodes use, with sound disks and links. A moving partition keeps one among its old
and among its next owners.
Never: counts a node that has just started before the others have taken it back, or keeps a node
from being restarted whose disk hangs, or whose links are all dead.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Sequence

from kvctl.facts.damage import damage_text
from kvctl.facts.health import DOWN, UP, reports_of, sights, silent, unsure
from kvctl.facts.sickness import ClusterSickness, SickLink, sickness_of
from kvnode.protocol.availability import ReachTable, mask_of_names, set_bits
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.requests import ClusterReport
from kvnode.protocol.ring import Ring


def stop_problem(cluster: ClusterReport, nodes: Sequence[str]) -> str:
    """What a stop of these nodes would cost now, as a sentence. Empty if it costs no quorum."""
    ring, seen = cluster.ring, sights(cluster)
    down = {node for node in silent(cluster) if seen[node].state == DOWN}
    sickness = sickness_of(cluster.reports)
    stopping = set(nodes) - down - _in_no_quorum(cluster, sickness)
    staying = [report for report in reports_of(cluster) if report.id not in nodes]
    excluded = {str(node): "does not answer" for node in silent(cluster)}
    excluded |= {report.id: why for report in staying if (why := _not_counted(report, staying))}
    excluded |= {
        disk.node: f"waits for its disk ({disk.detail})"
        for disk in sickness.disks
        if disk.node not in nodes
    }
    left = {member.id for member in ring.members} - set(nodes) - excluded.keys()
    table = sickness.hinder(ring, ReachTable.among(mask_of_names(ring, left)), also_slow=True)
    partitions, owner_lists = zip(*_owner_lists(ring), strict=True)
    lost, blamed = set(), set()
    needed_links: set[SickLink] = set()
    for partition, state in zip(partitions, table.states(owner_lists), strict=True):
        owners = {str(ring.members[place].id) for place in set_bits(state.owners)}
        if state.is_lost and owners & stopping:
            lost.add(partition)
            blamed |= (owners - stopping) & excluded.keys()
            needed_links.update(link for link in sickness.links if owners & left >= set(link.ends))
    if not lost:
        return ""
    bad = ClusterSickness(tuple(link for link in sickness.links if link in needed_links))
    reasons = "; ".join(
        [
            *(f"{node} {excluded[node]}" for node in sorted(blamed)),
            *(group.headline for group in bad.link_groups),
        ]
    )
    return (
        f"without {' and '.join(nodes)}, {len(lost)} of {ring.q} partitions would have no quorum: "
        f"{reasons or 'they have too few other owners'}"
    )


def _in_no_quorum(cluster: ClusterReport, sickness: ClusterSickness) -> set[str]:
    """The nodes whose disk hangs, and those that reach no other node and are no majority alone."""
    cut = Counter(end for link in sickness.links if not link.is_usable for end in link.ends)
    others = len(reports_of(cluster)) - 1
    ring = cluster.ring
    sole_owners = {ring.members[owners[0]].id for owners in ring.owners if len(owners) == 1}
    return sickness.hanging | {node for node in cut if cut[node] == others} - sole_owners


def without_majority(ring: Ring, reports: Sequence[NodeReport]) -> int:
    """How many partitions lack a majority of reliable owners among the members with these reports."""
    reliable = {report.id for report in reports if not _not_counted(report, reports)}
    table = ReachTable.among(mask_of_names(ring, reliable))
    return sum(state.is_lost for state in table.states(ring.owners))


def _owner_lists(ring: Ring) -> list[tuple[int, tuple[int, ...]]]:
    """Each list of owners in which a partition needs a majority, now or after a step of its move."""
    found = list(enumerate(ring.owners))
    for move in ring.moves:
        gained, lost = ring.step(move)
        after_step = {node for node in (*ring.owner_ids(move.partition), gained) if node} - {lost}
        found.append((move.partition, tuple(set_bits(mask_of_names(ring, after_step)))))
        found.append((move.partition, move.owners))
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
