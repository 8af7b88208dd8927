"""`kvctl fault`: kill, stop, restart, pause and wipe nodes of `kvctl up`; list faults of every kind.
`nodefault.py` has the faults inside nodes, and `faultheal.py` what ends faults.

Promises: if a fault destroys data or takes a quorum away, the command asks first (or needs
`--yes`). A fault is listed until it is over. Never: touches a process that `kvctl up` did not
start.
"""

from __future__ import annotations

import time
from typing import Annotated

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes, command, group
from kvctl.cli.line.consent import QuorumRisk, agreed
from kvctl.cli.line.words import seconds, some_seconds
from kvctl.cli.nodes import nodefault
from kvctl.cli.nodes.damage import bitrot
from kvctl.cli.nodes.faultheal import heal
from kvctl.cli.nodes.localcluster import (
    ClusterName,
    NodeArg,
    NodeArgs,
    NodesOrRack,
    WholeRack,
    askable,
    distinct,
    local_cluster,
    loss_of,
    own_cluster,
    quorum_risks,
    with_rack,
)
from kvctl.client.errors import NoEndpoint
from kvctl.effects import Changes, Destroys, Reads

app = group("Inject and heal process, network, disk and clock faults.")


def register(parent: typer.Typer) -> None:
    """Add this group."""
    nodefault.add(app)
    damages = Destroys(
        question="DAMAGE THE TABLE FILE of {0}. It repairs itself from the other replicas.",
        result="the table of {0} was damaged",
        loses_data=True,
    )
    command(app, damages)(bitrot)
    command(app, Changes())(heal)
    parent.add_typer(app, name="fault")


For = Annotated[
    str | None, typer.Option("--for", metavar="TIME", help="Heal it after this time: 10s, 1m.")
]
PAUSE_S = 10.0


def _inflict(
    ctl: Ctl,
    kind: str,
    nodes: list[str],
    for_s: float | None,
    *,
    yes: bool,
    dry_run: bool,
    name: str | None,
) -> None:
    from kvctl.local.procfaults import inflict, must_run
    from kvctl.render.faults import faults_view, of_process

    cluster = own_cluster(ctl, name)
    targets = distinct(cluster, nodes)
    must_run(cluster, targets, kind)  # a word that is wrong breaks nothing
    radius = loss_of(cluster, targets)
    risks = quorum_risks(radius, targets)
    if kind == "wipe":
        for target in targets:
            risks.append(f"the data directory {cluster.directory(target) / 'data'} is deleted")
    if agreed(
        ctl,
        f"fault.{kind}",
        f"{kind} {' '.join(targets)}",
        risks,
        yes=yes,
        dry_run=dry_run,
        radius=radius,
    ):
        faults = [of_process(inflict(cluster, target, kind, for_s)) for target in targets]
        ctl.show(faults_view(f"fault.{kind}", faults, time.time_ns() // 1_000_000))


@command(
    app,
    Destroys(
        question="Kill {0} (SIGKILL). It stops at once and stays down until you heal it.",
        result="{0} was killed; {heal} heals",
    ),
)
def kill(
    ctl: Ctl,
    nodes: NodesOrRack = None,
    rack: WholeRack = None,
    for_: For = None,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Kill nodes (SIGKILL). They stay down until the fault is healed."""
    racks = {node.name: node.rack for node in own_cluster(ctl, name).spec.nodes} if rack else {}
    targets = with_rack(nodes, rack, racks)
    _inflict(ctl, "kill", targets, some_seconds(for_), yes=yes, dry_run=dry_run, name=name)


@command(
    app,
    Destroys(
        question="Stop {0} (SIGTERM). It keeps all acknowledged writes and stays down until you "
        "heal it.",
        result="{0} was stopped; {heal} heals",
    ),
)
def stop(
    ctl: Ctl,
    nodes: NodeArgs,
    for_: For = None,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Stop nodes gracefully (SIGTERM). They stay down until the fault is healed."""
    _inflict(ctl, "stop", nodes, some_seconds(for_), yes=yes, dry_run=dry_run, name=name)


@command(
    app,
    Destroys(
        question="Pause {0} (SIGSTOP). Its process remains, but answers nothing.",
        result="{0} is paused; {heal} heals",
    ),
)
def pause(
    ctl: Ctl,
    nodes: NodeArgs,
    for_: For = None,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Pause nodes (SIGSTOP), for 10 s by default. Their connections stay open."""
    for_s = PAUSE_S if for_ is None else seconds(for_)
    _inflict(ctl, "pause", nodes, for_s, yes=yes, dry_run=dry_run, name=name)


@command(
    app,
    Destroys(
        question="Kill {0} and DELETE ITS DATA DIRECTORY.",
        result="{0} was killed, and its data is gone; {heal} starts it empty",
        loses_data=True,
    ),
)
def wipe(
    ctl: Ctl,
    nodes: NodeArgs,
    for_: For = None,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Kill nodes and delete their data directories. They stay down until the fault is healed."""
    _inflict(ctl, "wipe", nodes, some_seconds(for_), yes=yes, dry_run=dry_run, name=name)


@command(app, Destroys(question="Stop {0} and start it again.", result="{0} runs again"))
def restart(
    ctl: Ctl, target: NodeArg, yes: Yes = False, dry_run: DryRun = False, name: ClusterName = None
) -> None:
    """Restart a node, or start it if it is down."""
    from kvctl.local import procfaults
    from kvctl.render.node import started_view

    cluster = own_cluster(ctl, name)
    cluster.node(target)
    radius = loss_of(cluster, [target])
    risks = [QuorumRisk(f"{risk} for a moment") for risk in quorum_risks(radius, [target])]
    if agreed(ctl, "fault.restart", f"restart {target}", risks, yes=yes, dry_run=dry_run):
        process = procfaults.restart(cluster, target)
        cluster.wait_serves(target, process)
        ctl.show(started_view("fault.restart", cluster.node(target), process.pid))


@command(app, Reads())
def ls(ctl: Ctl, name: ClusterName = None) -> None:
    """List the active faults."""
    from kvctl.operate.nodefaults import gather
    from kvctl.render.faults import faults_view, of_nodes, of_process

    cluster = local_cluster(ctl, name)
    found = [] if cluster is None else [of_process(fault) for fault in cluster.faults().faults]
    try:
        client = nodefault.client_of(ctl, name)
        told = gather(
            client, askable(cluster, [member.id for member in client.admin.ring().members])
        )
    except NoEndpoint:
        if cluster is None:
            raise
        ctl.note("no node answers: only faults of processes are known")
    else:
        found += of_nodes(told)
        if told.failed:
            ctl.note(f"{', '.join(told.failed)} did not answer: their faults are unknown")
    ctl.show(faults_view("fault.ls", found, time.time_ns() // 1_000_000))
