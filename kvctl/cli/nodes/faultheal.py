"""`kvctl fault heal`: end one fault, all that was done to one node, or everything.

Promises: a node that a fault has ended is started again. What could not be healed is said. Never:
starts a node that somebody stopped without a fault.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl
from kvctl.cli.line.words import Usage
from kvctl.cli.nodes import nodefault
from kvctl.cli.nodes.localcluster import ClusterName, local_cluster
from kvctl.client.errors import KvError, NoEndpoint, Refused
from kvctl.output import suggest

if TYPE_CHECKING:
    from kvctl.client.blocking import Client
    from kvctl.local.cluster import Cluster
    from kvctl.render.faults import Listed
    from kvnode.protocol.types import NodeId


def heal(
    ctl: Ctl,
    fault: Annotated[str | None, typer.Argument(metavar="[ID|NODE]", show_default=False)] = None,
    every: Annotated[bool, typer.Option("--all", help="Heal every fault.")] = False,
    name: ClusterName = None,
) -> None:
    """End a fault, or all faults of a node. A killed or stopped node is started again."""
    from kvctl.render.faults import faults_view

    if (fault is None) != every or fault == "":
        raise Usage("name a fault, a node, or --all", "kvctl fault ls")
    cluster = local_cluster(ctl, name)
    # The processes come first, so that a node that was paused hears the second order, too.
    healed = [] if cluster is None else _heal_processes(cluster, fault)
    deaf: dict[NodeId, KvError] = {}
    if not any(each.id == fault for each in healed):
        inside, deaf = _heal_inside(
            ctl, fault or "", name, alone=cluster is None, found=bool(healed)
        )
        healed += inside
    ctl.show(faults_view("fault.heal", healed, time.time_ns() // 1_000_000))
    if cluster is not None and every and not healed:
        _note_ended(ctl, cluster)
    _require_answers(deaf, cluster)


def _require_answers(deaf: dict[NodeId, KvError], cluster: Cluster | None) -> None:
    """Raise the error of the nodes that may still have a fault. A stopped local node has none."""
    from kvctl.operate.orders import worst

    if cluster is not None:
        stopped = {node.name for node in cluster.spec.nodes} - set(cluster.running())
        deaf = {node: error for node, error in deaf.items() if node not in stopped}
    if deaf:
        raise worst(deaf, "faults may still be active", "run this again when those nodes answer")


def _note_ended(ctl: Ctl, cluster: Cluster) -> None:
    """Name the nodes that stay down, because no fault has ended them."""
    from kvctl.local.ends import ended

    for node, why in ended(cluster).items():
        ctl.note(f"{node} stays down: {why} (next: {suggest('kvctl node start {}', node)})")


def _heal_processes(cluster: Cluster, wanted: str | None) -> list[Listed]:
    """End this fault of a process, or those of this node, or all. Returns what was ended."""
    from msgspec.structs import replace

    from kvctl.client.errors import LaunchFailed
    from kvctl.local import procfaults
    from kvctl.local.ends import ending_faults
    from kvctl.render.faults import HEALED, of_process

    healed = [f for f in cluster.faults().faults if wanted in (None, f.id, f.target)]
    for each in healed:
        procfaults.heal(cluster, each.id)
    for each in ending_faults(cluster):
        if wanted in (None, each.target):
            procfaults.start(cluster, each.target)
            healed.append(replace(each, id="-"))
    for each in healed:
        process = cluster.process(each.target)
        if process is None:
            continue
        try:
            cluster.wait_serves(each.target, process)
        except LaunchFailed:
            # A node that has left the cluster meanwhile ends by itself. That is no failure.
            if any(node.name == each.target for node in cluster.spec.nodes):
                raise
    return [of_process(f, HEALED) for f in healed]


def _heal_inside(
    ctl: Ctl, wanted: str, name: str | None, *, alone: bool, found: bool
) -> tuple[list[Listed], dict[NodeId, KvError]]:
    """End this fault inside nodes, or those of this node, or all. Returns what was ended, and the
    error of each node that did not answer.

    `found` says that something was healed already. If nothing is, this raises `NoSuchObject`, or the
    error of a node that may still have the fault.
    """
    from kvctl.client.errors import NoSuchObject
    from kvctl.operate.nodefaults import heal as heal_inside
    from kvctl.operate.orders import worst
    from kvctl.render.faults import HEALED, of_nodes
    from kvnode.protocol.types import NodeId

    try:
        client = nodefault.client_of(ctl, name)
        is_node = client.admin.ring().member(NodeId(wanted)) is not None
        ids = _faults_of(client, wanted) if is_node else [wanted]
        orders = [heal_inside(client, each, ctl.timeout_s) for each in ids]
    except NoEndpoint:
        if (wanted and not found) or alone:
            raise
        return [], {}
    # A node that refuses faults has none, so its refusal is no problem.
    deaf = {
        node: error
        for told in orders
        for node, error in told.failed.items()
        if not isinstance(error, Refused)
    }
    healed = [each for told in orders for each in of_nodes(told, HEALED)]
    if wanted and not healed and not found:
        if is_node:
            raise NoSuchObject(
                f"{wanted} has no fault", suggest("kvctl node start {}, if it is down", wanted)
            )
        if deaf:
            raise worst(
                deaf,
                f"{wanted} was not found, but may be active on a node that did not answer",
                "kvctl fault ls",
            )
        raise NoSuchObject(f"there is no fault and no node {wanted}", "kvctl fault ls")
    return healed, deaf


def _faults_of(client: Client, node: str) -> list[str]:
    """The ids of the faults inside nodes that were made for this node."""
    from kvctl.operate.nodefaults import gather
    from kvnode.protocol.faultkinds import PARTITION

    return [
        fault.id
        for fault in gather(client).each()
        if node in fault.nodes or (fault.kind == PARTITION and node in fault.peers)
    ]
