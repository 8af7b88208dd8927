"""`kvctl repair scrub` looks for damage on the nodes' disks, and `kvctl fault bitrot` causes some.

Promises: `scrub` exits 0 only if every node has read all its rows and has no damaged one left.
Never: damages a node that `kvctl up` did not start.
"""

from __future__ import annotations

from typing import Annotated

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes
from kvctl.cli.line.consent import agreed
from kvctl.cli.line.words import Usage, seconds
from kvctl.cli.nodes.localcluster import ClusterName, NodeArg, own_cluster
from kvctl.cli.nodes.nodefault import client_of
from kvctl.client.errors import Invalid, KvError
from kvnode.protocol.faultkinds import BITROT, FAULT_KINDS

PARTS = FAULT_KINDS[BITROT].parts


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
    from kvctl.facts.damage import damage_text
    from kvctl.operate import damage
    from kvctl.render.damage import scrub_view

    client, patience_s = ctl.client(), seconds(timeout)
    members = [member.id for member in client.admin.ring().members]
    if unknown := sorted(set(nodes or ()).difference(members)):
        raise Invalid(f"no member is named {unknown[0]!r}", "kvctl node ls")
    targets = list(dict.fromkeys(nodes or members))
    before = damage.reports_by_node(client)
    after = damage.scrub(client, targets, ctl.timeout_s, patience_s)
    ctl.show(scrub_view(before, after))
    if left := [f"{report.id} {damage_text(report)}" for report in after if damage_text(report)]:
        raise KvError("; ".join(left), "kvctl check")


def bitrot(
    ctl: Ctl,
    target: NodeArg,
    part: Annotated[
        str, typer.Option("--part", metavar="PART", help="What to damage: value, key or page.")
    ] = PARTS[0],
    hidden: Annotated[
        bool, typer.Option("--hidden", help="Start no scrub, so that the damage waits to be found.")
    ] = False,
    yes: Yes = False,
    dry_run: DryRun = False,
    name: ClusterName = None,
) -> None:
    from kvctl.operate.damage import rot_table, table_of
    from kvctl.render.damage import bitrot_view

    if part not in PARTS:
        raise Usage(f"--part must be one of {', '.join(PARTS)}, not {part!r}")
    table = table_of(own_cluster(ctl, name), target)
    risks = [f"{table} is damaged; a key without another replica is lost for good"]
    what = f"damage a {part} of {target}"
    if not agreed(ctl, "fault.bitrot", what, risks, yes=yes, dry_run=dry_run):
        return
    rotted = rot_table(client_of(ctl, name), table, target, part, ctl.timeout_s, hidden=hidden)
    ctl.show(bitrot_view(target, part, rotted))
