"""`kvctl fault` for faults inside nodes: the command of each kind is made from its row.

Promises: each fault ends by itself inside the node, after 30 s unless told, even if this process
dies. A fault that takes a quorum away is confirmed first. Never: leaves half a fault behind after
an error.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Collection
from inspect import Parameter, Signature
from typing import TYPE_CHECKING, Annotated

import typer
from msgspec.structs import replace

from kvctl.cli.line.command import Ctl, DryRun, Yes
from kvctl.cli.line.consent import QuorumRisk, agreed
from kvctl.cli.line.words import Usage, seconds, spelt
from kvctl.cli.nodes.localcluster import ClusterName, NodeArg
from kvctl.output import natural_key, suggest, tally
from kvnode import config
from kvnode.protocol.faultkinds import PARTITION, FaultKind, FaultTarget

if TYPE_CHECKING:
    from kvctl.client.blocking import Client
    from kvnode.protocol.faults import Fault

For = Annotated[
    str, typer.Option("--for", metavar="TIME", help="It ends by itself after this time: 10s, 1m.")
]
LinkArg = Annotated[
    str,
    typer.Argument(metavar="NODE[>PEER]", show_default=False, help="The link, in quotes."),
]
NodesArg = Annotated[str, typer.Argument(metavar="NODE,...", show_default=False)]
OtherSide = Annotated[
    str | None, typer.Argument(metavar="[NODE,...]", show_default="all other nodes")
]
OneWay = Annotated[bool, typer.Option("--one-way", help="Cut only what the first group sends.")]
Jitter = Annotated[
    str, typer.Option("--jitter", metavar="TIME", help="How much the delay may vary.")
]


def _no_jitter(jitter: str | None) -> None:
    if jitter is not None:
        raise Usage("--jitter is for `fault delay` only: it varies the delay")


NoJitter = Annotated[str | None, typer.Option("--jitter", hidden=True, callback=_no_jitter)]
FOR = f"{config.FAULT_FOR_MS // 1000}s"
TARGETS = {
    FaultTarget.NODE: NodeArg,
    FaultTarget.NODES: NodesArg,
    FaultTarget.LINK: LinkArg,
    FaultTarget.SIDES: NodesArg,
}


def parameter(name: str, annotation: object, default: object = Parameter.empty) -> Parameter:
    """An argument or a flag of a command."""
    return Parameter(name, Parameter.KEYWORD_ONLY, annotation=annotation, default=default)


def with_parameters(function: Callable[..., None], own: list[Parameter]) -> Callable[..., None]:
    """Give the command of a fault these parameters, and then the flags that all faults have."""
    ctl = Parameter("ctl", Parameter.POSITIONAL_ONLY)
    last = [
        parameter("yes", Yes, default=False),
        parameter("dry_run", DryRun, default=False),
        parameter("name", ClusterName, None),
    ]
    function.__signature__ = Signature([ctl, *own, *last])  # type: ignore[attr-defined]
    return function


def command_of(kind: FaultKind) -> Callable[..., None]:
    """Make the command of a fault that a node carries out for a time."""

    def inject(
        ctl: Ctl,
        *,
        target: str,
        other: str | None = None,
        amount: str = "",
        one_way: bool = False,
        jitter: str | None = None,
        for_: str,
        yes: bool,
        dry_run: bool,
        name: str | None,
    ) -> None:
        if kind.target is FaultTarget.SIDES:
            fault = _between_sides(ctl, kind, target, other, one_way=one_way, name=name)
        else:
            fault = _new_fault(kind, *_nodes_and_peers(kind, target))
        if kind.amount is not None:
            fault = replace(fault, amount=spelt(kind.amount.unit.read, amount))
        if jitter is not None:
            fault = replace(fault, jitter_ms=seconds(jitter) * 1000)
        _carry_out(ctl, fault, for_, yes=yes, dry_run=dry_run, name=name)

    own = [parameter("target", TARGETS[kind.target])]
    if kind.target is FaultTarget.SIDES:
        own += [parameter("other", OtherSide, None), parameter("one_way", OneWay, default=False)]
    if kind.amount is not None:
        about = f"{kind.amount.about.capitalize()}: {kind.amount.example}."
        argument = typer.Argument(
            metavar=kind.amount.unit.placeholder, show_default=False, help=about
        )
        own.append(parameter("amount", Annotated[str, argument]))
        if kind.amount.jitter:
            own.append(parameter("jitter", Jitter, "0s"))
        elif kind.target is FaultTarget.LINK:
            own.append(parameter("jitter", NoJitter, None))
    return with_parameters(inject, [*own, parameter("for_", For, FOR)])


def client_of(ctl: Ctl, name: str | None) -> Client:
    """A client of the named cluster, or of the one that is connected to.

    Raises `NoEndpoint` or `NoSuchObject`.
    """
    if name is None or ctl.connect is not None:
        return ctl.client()
    from kvctl.local.cluster import load

    return ctl.client(",".join(load(name).addresses))


def names(text: str) -> tuple[str, ...]:
    """Read a list of nodes: `n1,n2`. Raises `Usage`."""
    found = tuple(dict.fromkeys(word.strip() for word in text.split(",")))
    if not all(found):
        raise Usage(f"{text!r} names no nodes: write n1,n2")
    return found


def link(text: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Read a link: `n1` or `n1>n2`. Raises `Usage`."""
    node, arrow, peer = text.partition(">")
    if not node or (arrow and not peer) or "," in text or ">" in peer:
        raise Usage(f"{text!r} is not a link: write NODE or 'NODE>PEER', quoted")
    return (node,), (peer,) if peer else ()


def _nodes_and_peers(kind: FaultKind, target: str) -> tuple[tuple[str, ...], tuple[str, ...]]:
    if kind.target is FaultTarget.LINK:
        return link(target)
    return names(target) if kind.target is FaultTarget.NODES else (target,), ()


def _between_sides(
    ctl: Ctl, kind: FaultKind, one: str, other: str | None, *, one_way: bool, name: str | None
) -> Fault:
    if other is None and (printed := re.fullmatch(r"(.+)([|>])(.+)", one)):  # as `fault ls` has it
        one, joint, other = printed.groups()
        one_way = one_way or joint == ">"
    side = names(one)
    if other is None:
        members = client_of(ctl, name).admin.ring().members
        peers: tuple[str, ...] = tuple(
            sorted((m.id for m in members if m.id not in side), key=natural_key)
        )
    else:
        peers = names(other)
    return replace(_new_fault(kind, side, peers), one_way=one_way)


def _new_fault(kind: FaultKind, nodes: tuple[str, ...], peers: tuple[str, ...]) -> Fault:
    from kvctl.operate.nodefaults import new_id
    from kvnode.protocol.faults import Fault
    from kvnode.protocol.types import NodeId

    return Fault(new_id(), kind.name, tuple(map(NodeId, nodes)), tuple(map(NodeId, peers)))


def _carry_out(
    ctl: Ctl, fault: Fault, for_: str, *, yes: bool, dry_run: bool, name: str | None
) -> None:
    """Check what the fault would break, ask, set it, and show it."""
    from kvctl.facts.blast import blast
    from kvctl.facts.health import unsure_of
    from kvctl.facts.sickness import sickness_of
    from kvctl.operate import nodefaults
    from kvctl.operate.look import look
    from kvctl.render.faults import faults_view, of_nodes, target_of, value_of

    for_ms = round(seconds(for_) * 1000)
    client = client_of(ctl, name)
    _check(fault, for_ms, [member.id for member in client.admin.ring().members])
    there = nodefaults.gather(client)
    if dry_run:
        _refuse_unpermitted(client, [node for node in there.faults if fault.concerns(node)])
    up, cluster = there.faults.keys(), look(client)
    unsure, sickness = unsure_of(cluster), sickness_of(cluster.reports)
    radius = blast(client.admin.ring(), up, there.each(), fault, unsure, sickness)
    kind = "split the network:" if fault.kind == PARTITION else fault.kind
    what = " ".join(
        word for word in (kind, target_of(fault), value_of(fault), f"for {for_}") if word
    )
    risks = [QuorumRisk(radius.risk)] if radius.risk else []
    schema = f"fault.{fault.kind}"
    if not agreed(ctl, schema, what, risks, yes=yes, dry_run=dry_run, radius=radius):
        return
    told = nodefaults.inflict(client, fault, for_ms, ctl.timeout_s)
    for node in told.failed:
        ctl.note(f"{node} did not answer, but the other nodes keep the link cut")
    ctl.show(faults_view(schema, of_nodes(told), time.time_ns() // 1_000_000))


def _check(fault: Fault, for_ms: int, members: list[str]) -> None:
    """Refuse early what a node would refuse. Raises `NoSuchObject` or `Invalid`."""
    from kvctl.client.errors import Invalid, NoSuchObject
    from kvnode.protocol.faults import problem_of, time_problem

    for node in (*fault.nodes, *fault.peers):
        if node not in members:
            raise NoSuchObject(
                f"the cluster has no node {node}: it has {', '.join(sorted(members, key=natural_key))}",
                "kvctl node ls",
            )
    problem = problem_of(fault, members) or time_problem(for_ms)
    if problem:
        raise Invalid(problem, suggest("kvctl fault {} --help", fault.kind))


def _refuse_unpermitted(client: Client, nodes: Collection[str]) -> None:
    """Raise `Refused` in a dry run, if these nodes would refuse the fault itself."""
    from kvctl.client.errors import Refused
    from kvctl.operate.permissions import permissions_of

    permissions = permissions_of(client, nodes)
    if permissions is not None and (problem := permissions.fault_problem(nodes)):
        raise Refused(problem)


LostKeys = Annotated[
    int | None,
    typer.Option(
        "--keys",
        metavar="N",
        show_default=False,
        help=f"Miss N keys across the node's partitions, at most {config.FAULT_LOST_KEYS_MAX:,}.",
    ),
]


def lose_writes(
    ctl: Ctl,
    node: NodeArg,
    keys: LostKeys = None,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    from kvctl.operate import lostwrites
    from kvctl.render.faults import lost_writes_view

    client = client_of(ctl, name)
    plan = lostwrites.plan_loss(client, node, keys)
    what = f"write {lostwrites.KEYS:,} test keys, of which {node} misses {lostwrites.LOST_KEYS}"
    if keys is not None:
        partitions = tally(len(plan.coordinators), "partition")
        what = f"write {tally(keys, 'test key')} to {partitions}, and {node} misses all of them"
    if dry_run:
        _refuse_unpermitted(client, lostwrites.owners_concerned(client, plan))
    if agreed(ctl, "fault.lose-writes", what, (), yes=yes, dry_run=dry_run):
        ctl.show(lost_writes_view(plan, lostwrites.lose_writes(client, plan)))
