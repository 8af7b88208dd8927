"""`kvctl fault` for faults inside nodes: partition, delay, drop, duplicate, reorder, corrupt, disks
and clocks.

Promises: each fault ends by itself inside the node, after 30 s unless told, even if this process
dies. A fault that takes a quorum away is confirmed first. Never: leaves half a fault behind after
an error.
"""

from __future__ import annotations

import re
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated, Any

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes, command
from kvctl.cli.line.consent import QuorumRisk, agreed
from kvctl.cli.line.words import Usage, seconds, share, signed_seconds
from kvctl.cli.nodes.localcluster import ClusterName, NodeArg
from kvctl.effects import Destroys
from kvctl.output import natural_key, suggest
from kvnode import config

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
ShareArg = Annotated[
    str,
    typer.Argument(
        metavar="SHARE", show_default=False, help="The share of message batches: 30% or 0.3."
    ),
]
TimeArg = Annotated[str, typer.Argument(metavar="TIME", show_default=False)]
NodesArg = Annotated[str, typer.Argument(metavar="NODE,...", show_default=False)]


def _no_jitter(jitter: str | None) -> None:
    if jitter is not None:
        raise Usage("--jitter is for `fault delay` only: it varies the delay")


NoJitter = Annotated[str | None, typer.Option("--jitter", hidden=True, callback=_no_jitter)]
FOR = f"{config.FAULT_FOR_MS // 1000}s"
SIGNED: dict[str, Any] = {"context_settings": {"ignore_unknown_options": True}}
"""Settings that let `-5s` be a time and not an option."""


SHARES = {
    "drop": (
        "Drop a share of the messages that a node sends.",
        "Drop {1} of the messages that {0} sends.",
    ),
    "duplicate": (
        "Send a share of a node's messages twice. Forwarded writes are not affected.",
        "Send {1} of the messages of {0} twice.",
    ),
    "reorder": (
        "Deliver a share of a node's messages out of order.",
        "Deliver {1} of the messages of {0} after later ones.",
    ),
    "corrupt": (
        "Corrupt a share of a node's messages. The receivers drop and count them.",
        "Damage {1} of the messages that {0} sends.",
    ),
}
DISKS = {
    "full-disk": (
        "Simulate a full disk. The next write stops the node.",
        "Fail the next write of {0} as on a full disk. The node then stops.",
    ),
    "fail-fsync": (
        "Make the next fsync of a node fail, which stops the node.",
        "Fail the next fsync of {0}. The node then stops.",
    ),
}


def add(app: typer.Typer) -> None:
    """Add these commands to the group of faults."""
    effect = Destroys(
        question="Cut the network between {0} and {1}.",
        result="{0} is cut off from {1}; {heal} heals",
        omitted="the other nodes",
    )
    command(app, effect)(partition)
    effect = Destroys(
        question="Write test keys that expire, and make {0} miss a few of them without a hint.",
        result="{0} was made to miss a few writes; see Merkle repair",
    )
    command(app, effect)(lose_writes)
    effect = Destroys(question="Delay every message that {0} sends by {1}.")
    command(app, effect)(delay)
    for kind, (about, question) in SHARES.items():
        command(app, Destroys(question=question), kind)(_of_share(kind, about))
    command(app, Destroys(question="Make each commit of {0} take {1} longer."))(slow_disk)
    for kind, (about, question) in DISKS.items():
        command(app, Destroys(question=question), kind)(_of_disk(kind, about))
    command(app, Destroys(question="Shift the clock of {0} by {1}."), **SIGNED)(skew)
    effect = Destroys(question="Make the copies of {0} stale by {1} for DynamoDB clients.")
    command(app, effect)(lag)
    effect = Destroys(question="Let {0} admit only {1} items of DynamoDB clients a second.")
    command(app, effect)(throttle)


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


class Order:
    """A fault as the command line asks for it."""

    def __init__(
        self, kind: str, nodes: tuple[str, ...], peers: tuple[str, ...] = (), **fields: Any
    ) -> None:
        from kvctl.operate.nodefaults import new_id
        from kvnode.protocol.faults import Fault
        from kvnode.protocol.types import NodeId

        named = tuple(map(NodeId, nodes)), tuple(map(NodeId, peers))
        self.fault: Fault = Fault(new_id(), kind, *named, **fields)

    def carry_out(self, ctl: Ctl, for_: str, *, yes: bool, dry_run: bool, name: str | None) -> None:
        """Check what the fault would break, ask, set it, and show it."""
        from kvctl.facts.blast import blast
        from kvctl.facts.health import unsure_of
        from kvctl.operate import nodefaults
        from kvctl.operate.look import look
        from kvctl.render.faults import faults_view, of_nodes, target_of, value_of

        fault, for_ms = self.fault, round(seconds(for_) * 1000)
        client = client_of(ctl, name)
        _check(fault, for_ms, [member.id for member in client.admin.ring().members])
        there = nodefaults.gather(client)
        up, unsure = there.faults.keys(), unsure_of(look(client))
        radius = blast(client.admin.ring(), up, there.each(), fault, unsure)
        kind = "split the network:" if fault.kind == "partition" else fault.kind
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


def partition(
    ctl: Ctl,
    one: NodesArg,
    other: Annotated[
        str | None, typer.Argument(metavar="[NODE,...]", show_default="all other nodes")
    ] = None,
    one_way: Annotated[
        bool, typer.Option("--one-way", help="Cut only what the first group sends.")
    ] = False,
    for_: For = FOR,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Partition the network between two groups of nodes. Clients still reach both groups."""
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
    order = Order("partition", side, peers, one_way=one_way)
    order.carry_out(ctl, for_, yes=yes, dry_run=dry_run, name=name)


def lose_writes(
    ctl: Ctl, node: NodeArg, yes: Yes = False, dry_run: DryRun = False, name: ClusterName = None
) -> None:
    """Make a node miss a few writes, for Merkle repair to find.

    This writes 1,000 test keys to one partition. The node misses three, and no hint is kept. The
    keys have a random prefix and expire after 10 to 20 minutes. No other key is touched.
    """
    from kvctl.operate import lostwrites
    from kvctl.render.faults import lost_writes_view

    client = client_of(ctl, name)
    plan = lostwrites.plan_loss(client, node)
    what = f"write {lostwrites.KEYS:,} test keys, of which {node} misses {lostwrites.LOST_KEYS}"
    if agreed(ctl, "fault.lose-writes", what, (), yes=yes, dry_run=dry_run):
        ctl.show(lost_writes_view(plan, lostwrites.lose_writes(client, plan)))


def delay(
    ctl: Ctl,
    target: LinkArg,
    by: TimeArg,
    jitter: Annotated[
        str, typer.Option("--jitter", metavar="TIME", help="How much the delay may vary.")
    ] = "0s",
    for_: For = FOR,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Delay the messages that a node sends, for example by 100ms. Their order is kept."""
    order = Order(
        "delay", *link(target), amount=seconds(by) * 1000, jitter_ms=seconds(jitter) * 1000
    )
    order.carry_out(ctl, for_, yes=yes, dry_run=dry_run, name=name)


def _of_share(kind: str, about: str) -> Callable[..., None]:
    """Make the command for a fault that concerns a share of what a node sends."""

    def strike(
        ctl: Ctl,
        target: LinkArg,
        part: ShareArg,
        jitter: NoJitter = None,
        for_: For = FOR,
        yes: Yes = False,
        dry_run: DryRun = False,
        name: ClusterName = None,
    ) -> None:
        Order(kind, *link(target), amount=share(part)).carry_out(
            ctl, for_, yes=yes, dry_run=dry_run, name=name
        )

    strike.__doc__ = about
    return strike


def _of_disk(kind: str, about: str) -> Callable[..., None]:
    """Make the command for a fault that stops a node."""

    def strike(
        ctl: Ctl,
        node: NodeArg,
        for_: For = FOR,
        yes: Yes = False,
        dry_run: DryRun = False,
        name: ClusterName = None,
    ) -> None:
        Order(kind, (node,)).carry_out(ctl, for_, yes=yes, dry_run=dry_run, name=name)

    strike.__doc__ = about
    return strike


def slow_disk(
    ctl: Ctl,
    node: NodeArg,
    by: TimeArg,
    for_: For = FOR,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Slow down every disk commit of a node, for example by 200ms."""
    order = Order("slow-disk", (node,), amount=seconds(by) * 1000)
    order.carry_out(ctl, for_, yes=yes, dry_run=dry_run, name=name)


def skew(
    ctl: Ctl,
    node: NodeArg,
    by: TimeArg,
    for_: For = FOR,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Set the wall clock of a node forward (5s) or back (-5s)."""
    order = Order("skew", (node,), amount=signed_seconds(by) * 1000)
    order.carry_out(ctl, for_, yes=yes, dry_run=dry_run, name=name)


def lag(
    ctl: Ctl,
    nodes: NodesArg,
    by: TimeArg,
    for_: For = FOR,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Make DynamoDB reads without ConsistentRead stale, for example by 2s."""
    order = Order("lag", names(nodes), amount=seconds(by) * 1000)
    order.carry_out(ctl, for_, yes=yes, dry_run=dry_run, name=name)


def throttle(
    ctl: Ctl,
    nodes: NodesArg,
    rate: Annotated[int, typer.Argument(metavar="RATE", show_default=False)],
    for_: For = FOR,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Limit how many DynamoDB items per second a node accepts."""
    order = Order("throttle", names(nodes), amount=rate)
    order.carry_out(ctl, for_, yes=yes, dry_run=dry_run, name=name)
