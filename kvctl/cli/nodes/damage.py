"""`kvctl repair scrub` looks for damage on the nodes' disks, and `kvctl fault bitrot` causes some.

Promises: `scrub` exits 0 only if every node has read all its rows and has no damaged one left.
Never: damages a node that `kvctl up` did not start.
"""

from __future__ import annotations

import random
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes
from kvctl.cli.line.consent import agreed
from kvctl.cli.line.words import Usage, seconds
from kvctl.cli.nodes.localcluster import ClusterName, NodeArg, own_cluster
from kvctl.cli.nodes.nodefault import client_of
from kvctl.client.errors import Indeterminate, Invalid, KvError, Refused

if TYPE_CHECKING:
    from kvctl.client.blocking import Client
    from kvnode.protocol.reports import NodeReport

POLL_S, FLUSH_S = 0.2, 60.0


def scrub(
    ctl: Ctl,
    nodes: Annotated[
        list[str] | None, typer.Argument(metavar="[NODE]...", help="All members by default.")
    ] = None,
    timeout: Annotated[
        str,
        typer.Option(
            "--timeout", metavar="TIME", help="Stop waiting after this time, with exit 4."
        ),
    ] = "1h",
) -> None:
    """Read every row on disk now, and wait until the damaged ones are repaired."""
    from kvctl.facts.damage import damage_text, needs_operator
    from kvctl.render.damage import scrub_view

    client, patience_s = ctl.client(), seconds(timeout)
    members = [member.id for member in client.admin.ring().members]
    if unknown := sorted(set(nodes or ()).difference(members)):
        raise Invalid(f"no member is named {unknown[0]!r}", "kvctl node ls")
    targets = list(dict.fromkeys(nodes or members))
    before = _reports(client)
    _order_scrub(client, targets, ctl.timeout_s)

    def is_over(report: NodeReport) -> bool:
        if report.damage.rebuild_waits:
            return True
        settled = needs_operator(report) or not damage_text(report)
        return settled and not report.damage.scrub_ordered

    after = _wait(client, targets, is_over, patience_s)
    ctl.show(scrub_view(before, after))
    if left := [f"{report.id} {damage_text(report)}" for report in after if damage_text(report)]:
        raise KvError("; ".join(left), "kvctl check")


def bitrot(
    ctl: Ctl,
    target: NodeArg,
    part: Annotated[
        str, typer.Option("--part", metavar="PART", help="What to damage: value, key or page.")
    ] = "value",
    hidden: Annotated[
        bool, typer.Option("--hidden", help="Start no scrub, so that the damage waits to be found.")
    ] = False,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    """Damage a node's table file: flip a bit in a value or a key, or zero half a page.

    The node then scrubs its disk, and repairs the damage from the other replicas.
    """
    from kvctl.local.bitrot import PARTS, rot
    from kvctl.render.damage import bitrot_view

    if part not in PARTS:
        raise Usage(f"--part must be one of {', '.join(PARTS)}, not {part!r}")
    cluster = own_cluster(ctl, name)
    cluster.node(target)
    table = cluster.directory(target) / "data" / "table.db"
    if not table.is_file():
        raise Refused(f"{target} has no {table.name}: bitrot needs the engine sqlite")
    risks = [f"{table} is damaged; a key without another replica is lost for good"]
    what = f"damage a {part} of {target}"
    if not agreed(ctl, "fault.bitrot", what, risks, yes=yes, dry_run=dry_run):
        return
    client = client_of(ctl, name)
    running = target in _reports(client)
    if running:  # a small store has all its rows in memory and in the log
        _order_scrub(client, [target], ctl.timeout_s, leaves=())
        _wait(client, [target], lambda report: not report.counters.get("flushing"), FLUSH_S)
    rotted = rot(table, part, random.Random())
    if running and not hidden:
        _order_scrub(client, [target], ctl.timeout_s)
    ctl.show(bitrot_view(target, part, rotted))


def _order_scrub(
    client: Client, nodes: Collection[str], timeout_s: float, leaves: tuple[int, ...] | None = None
) -> None:
    from kvctl.operate.orders import obeyed
    from kvnode.protocol.requests import RunScrub

    order = obeyed(client.admin.ask_each(lambda rid, _: RunScrub(rid, leaves), nodes, timeout_s))
    problem = order.problem("the scrub", "kvctl status; a scrub needs version 0.4.0 on the node")
    if problem is not None:
        raise problem


def _reports(client: Client) -> dict[str, NodeReport]:
    """The reports of the members that answer."""
    with suppress(KvError):
        return {report.id: report for report in client.admin.status().reports if report}
    return {}


def _wait(
    client: Client, nodes: Collection[str], holds: Callable[[NodeReport], bool], patience_s: float
) -> list[NodeReport]:
    deadline = time.monotonic() + patience_s
    while True:
        reports = _reports(client)
        late = [node for node in nodes if node not in reports or not holds(reports[node])]
        if not late:
            return [reports[node] for node in nodes]
        if time.monotonic() > deadline:
            silent = [node for node in late if node not in reports]
            state = f"no answer from {', '.join(silent)}" if silent else "the work goes on"
            text = f"{', '.join(late)} did not finish within {patience_s:g} s; {state}"
            raise Indeterminate(text, "kvctl check")
        time.sleep(POLL_S)
