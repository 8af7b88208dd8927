"""Which local cluster a command is about, and what a fault in it would break.

Promises: a node that `kvctl up` did not start is never touched: `Refused`, exit 8. Never: takes a
name for an address, or an address for a name.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl
from kvctl.cli.line.consent import QuorumRisk
from kvctl.client.errors import KvError, Refused
from kvctl.target import Target

if TYPE_CHECKING:
    from kvctl.facts.blast import Blast
    from kvctl.local.cluster import Cluster
    from kvctl.local.faultlog import Fault
    from kvctl.render.cluster import Faults

ClusterName = Annotated[
    str | None,
    typer.Option(
        "--name", metavar="NAME", help="The local cluster; default: the one connected to."
    ),
]
NodeArg = Annotated[str, typer.Argument(metavar="NODE", show_default=False)]
NodeArgs = Annotated[list[str], typer.Argument(metavar="NODE...", show_default=False)]
NodesOrRack = Annotated[list[str] | None, typer.Argument(metavar="[NODE...]", show_default=False)]
WholeRack = Annotated[
    str | None, typer.Option("--rack", metavar="R", help="All nodes of this rack, too.")
]


def with_rack(nodes: list[str] | None, rack: str | None, racks: Mapping[str, str]) -> list[str]:
    """These nodes and those of a rack, each once. `racks` has the rack of each node. Raises `Usage` or
    `NoSuchObject`.
    """
    from kvctl.cli.line.words import Usage
    from kvctl.client.errors import NoSuchObject

    inside = [node for node, its in racks.items() if rack and its == rack]
    if rack is not None and not inside:
        raise NoSuchObject(f"no node is in rack {rack!r}", "kvctl ring show")
    if not (nodes or inside):
        raise Usage("name a NODE, or a rack by --rack")
    return list(dict.fromkeys((*(nodes or ()), *inside)))


def local_cluster(ctl: Ctl, name: str | None = None) -> Cluster | None:
    """The local cluster that was named, or the one that the endpoints belong to.

    None for a remote cluster. Raises `NoEndpoint` or `NoSuchObject`.
    """
    from kvctl.local import cluster as local

    return local_cluster_of(ctl.target) if name is None else local.load(name)


def local_cluster_of(found: Target) -> Cluster | None:
    """The local cluster that a target belongs to; None for a remote one. Raises `NoSuchObject`."""
    from kvctl.local import cluster as local

    kind, _, cluster = found.origin.partition(" ")
    if kind == "cluster":
        return local.load(cluster)
    for candidate in reversed(local.names()):
        with suppress(KvError):
            cluster_here = local.load(candidate)
            if set(cluster_here.addresses) & set(found.addresses):
                return cluster_here
    return None


def own_cluster(ctl: Ctl, name: str | None) -> Cluster:
    """The local cluster, for a command that works on its processes.

    Raises `Refused` for a cluster that is not local.
    """
    cluster = local_cluster(ctl, name)
    if cluster is None:
        raise Refused(
            "these nodes were not started by kvctl up: kvctl does not touch their processes",
            "kvctl fault ... --name CLUSTER for a local one",
        )
    return cluster


def askable(cluster: Cluster | None, nodes: Collection[str]) -> set[str]:
    """The nodes that can answer. If the processes are known, nodes without one are left out."""
    gone = (
        set()
        if cluster is None
        else {node.name for node in cluster.spec.nodes} - set(cluster.running())
    )
    return set(nodes) - gone


def process_faults(ctl: Ctl) -> Faults:
    """The faults of the processes of a local cluster, by node. What is inside a node it reports."""
    found: dict[str, list[Fault]] = {}
    with suppress(KvError):
        cluster = local_cluster(ctl)
        for fault in cluster.faults().faults if cluster is not None else ():
            found.setdefault(fault.target, []).append(fault)
    return found


def ended_nodes(ctl: Ctl) -> dict[str, str]:
    """Why each node of a local cluster has no process. Empty for a cluster elsewhere."""
    from kvctl.local.ends import ended

    with suppress(KvError):
        cluster = local_cluster(ctl)
        return {} if cluster is None else ended(cluster)
    return {}


def distinct(cluster: Cluster, nodes: Iterable[str]) -> list[str]:
    """These nodes, each once, in the order of the words. Raises `NoSuchObject` if one is unknown."""
    names = list(dict.fromkeys(nodes))
    for name in names:
        cluster.node(name)
    return names


def quorum_risks(radius: Blast | None, targets: Sequence[str]) -> list[str]:
    """What is lost without these nodes, as a sentence. Empty if every partition keeps its quorum."""
    risk = "" if radius is None else radius.risk
    return [QuorumRisk(f"without {' and '.join(targets)}, {risk}")] if risk else []


def loss_of(cluster: Cluster, targets: Sequence[str]) -> Blast | None:
    """The blast radius of losing these nodes. None if no node answers."""
    from kvctl.facts.blast import loss
    from kvctl.facts.health import unsure_of
    from kvctl.facts.sickness import sickness_of
    from kvctl.operate.look import look
    from kvctl.operate.nodefaults import gather

    try:
        with cluster.client() as client:
            told = gather(
                client, askable(cluster, [member.id for member in client.admin.ring().members])
            )
            up, there = told.faults.keys(), told.each()
            reports = look(client)
            sickness = sickness_of(reports.reports)
            return loss(client.admin.ring(), up, there, targets, unsure_of(reports), sickness)
    except KvError:
        return None
