"""Guards: what must be true before the members of a cluster are changed, and what a change would
cost. Pure.

Promises: a name that cannot be right is refused before anything is staged. If copies or data would
be lost, a sentence says so. Never: decides. The nodes do that when a plan is committed.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvctl.client.errors import Invalid, KvError, NoSuchObject, Refused
from kvctl.facts.health import silent
from kvctl.facts.quorums import of_cluster
from kvctl.output import suggest
from kvnode.protocol import limits
from kvnode.protocol.names import name_problem
from kvnode.protocol.requests import Change, ChangeKind, ClusterReport
from kvnode.protocol.ring import majority


def newcomer_problem(cluster: ClusterReport, node: str) -> KvError | None:
    """Why a node cannot become a member. None if it can, as far as the cluster knows."""
    waits = next((o.member for o in cluster.outside if o.member.id == node), None)
    problem = name_problem(node) or limits.newcomer_problem(
        cluster.ring, node, waits.address if waits is not None else ""
    )
    if problem:
        return Invalid(str(problem), "kvctl node ls")
    if waits is None:
        return NoSuchObject(
            f"no node {node} is waiting to join this cluster",
            suggest(
                "kvctl node add {}, or kvnode run --name {} --join HOST:PORT of a member",
                node,
                node,
            ),
        )
    return None


def member_problem(cluster: ClusterReport, node: str) -> KvError | None:
    """Why a node cannot leave or be replaced: it is no member. None if it is one."""
    if any(member.id == node for member in cluster.ring.members):
        return None
    if any(one.member.id == node for one in cluster.outside):
        return NoSuchObject(
            f"{node} is not a member: it has not joined, and owns no data",
            suggest("kvctl node stop {}", node),
        )
    return NoSuchObject(f"the cluster has no member {node}", "kvctl node ls")


def leaving_risk(cluster: ClusterReport, node: str, staged: Sequence[Change]) -> str:
    """What is lost if this node leaves, too, as a sentence. Empty if every key keeps its copies."""
    joins = sum(c.kind == ChangeKind.JOIN for c in staged)
    goes = {c.node for c in staged if c.kind == ChangeKind.LEAVE} | {*cluster.ring.leaving, node}
    left = len(cluster.ring.members) + joins - len(goes)
    if left >= cluster.ring.n:
        return ""
    return f"{left} members would be left for n={cluster.ring.n}: each key would have {left} copies"


def removal_problem(cluster: ClusterReport, node: str) -> KvError | None:
    """Why a node should not be removed by force: there is a better way. None if there is not."""
    problem = member_problem(cluster, node)
    if problem is not None:
        return problem
    if node not in silent(cluster):
        return Refused(
            f"{node} answers: data that only this node has would be lost",
            suggest("kvctl cluster leave {}", node),
        )
    members = len(cluster.ring.members)
    # Only nodes that reach each other can decide on anything.
    up = max((len(side.nodes) for side in of_cluster(cluster).sides), default=0)
    # Who has nothing left to give cannot be replaced, and never leaves by itself while it is down.
    gave_all = node in cluster.ring.leaving and not cluster.ring.moves
    if up >= majority(members) and not gave_all:
        return Refused(
            f"{up} of {members} members are up, a majority: the node can be removed without force",
            suggest("kvctl cluster replace {} NEW, or kvctl cluster leave {}", node, node),
        )
    return None


def removal_risk(cluster: ClusterReport, nodes: Sequence[str]) -> str:
    """What is lost together with these nodes."""
    ring = cluster.ring
    gone = {i for i, member in enumerate(ring.members) if member.id in nodes}
    nobody = sum(gone.issuperset(owners) for owners in ring.owners)
    short = sum(len(gone.intersection(owners)) >= majority(len(owners)) for owners in ring.owners)
    return (
        f"what only {', '.join(nodes)} had is lost: all copies of {nobody} partitions, "
        f"and writes of {short - nobody} more that had a majority there"
    )
