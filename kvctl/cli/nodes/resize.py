"""`kvctl cluster resize`: grows or shrinks a local cluster, with one plan and one confirmation.

Promises: before the confirmation nothing is started or staged. Never: changes a cluster whose
processes kvctl does not own.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Annotated, Any

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes, command
from kvctl.cli.nodes.localcluster import ClusterName, local_cluster
from kvctl.client.errors import Refused
from kvctl.effects import Db, Destroys
from kvctl.output import Table, View, show

if TYPE_CHECKING:
    from kvctl.client.blocking import Client
    from kvctl.facts.resize import Resize
    from kvctl.output import Object
    from kvnode.protocol.requests import ClusterReport

STEPS = """kvctl did not start these nodes, so it cannot start or stop any. Nothing was changed. The steps are:
  to grow:    on each new host, kvnode run --name NODE --join HOST:PORT; then kvctl cluster join NODE
  to shrink:  kvctl cluster leave NODE for each node that is to go
  then:       kvctl cluster plan, kvctl cluster commit, kvctl wait ring-ready"""


def register(app: typer.Typer) -> None:
    """Add this command to the group `cluster`."""
    effect = Destroys(
        question="Change the number of nodes. The cluster serves while the data moves.",
        result="the cluster has {0} members",
        db=Db.NEEDLESS,
    )
    command(app, effect)(resize)


def resize(
    ctl: Ctl,
    wanted: Annotated[
        int, typer.Argument(metavar="N", show_default=False, help="The number of members.")
    ],
    name: ClusterName = None,
    yes: Yes = False,
    dry_run: DryRun = False,
) -> None:
    """Add or remove local nodes until there are N, and wait until the data has moved.

    It shows the plan and asks first. The members with the highest numbers leave, and their data
    directories are kept. If it is interrupted, run it again.
    """
    from kvctl.operate import resize as steps

    local = local_cluster(ctl, name)
    if local is None:
        raise Refused(STEPS)
    client = ctl.client(",".join(local.addresses))
    planned = steps.prepare(client, local, wanted)
    if dry_run:
        return ctl.show(_preview(planned, wanted))
    with steps.exclusive(local):
        begun, epoch = time.monotonic(), 0
        if planned is None:
            steps.withdraw_own(client)
        else:
            ctl.note("\n".join(_plan_lines(planned)))
            ctl.confirm(_action(planned), yes=yes)
            begun = time.monotonic()
            epoch = steps.commit(client, local, planned, ctl.note).epoch + 1
        cluster = _show_moves(client, epoch)
        stopped = steps.retire(client, local, cluster)
    members = [member.id for member in cluster.ring.members]
    data: dict[str, Any] = _figures(planned) | {"members": members, "stopped": stopped}
    data["took_ms"] = round((time.monotonic() - begun) * 1000)
    row = (
        str(len(members)),
        show(",".join(members)),
        show(",".join(stopped)) or "-",
        str(data["replicas_moved"]),
        str(data["keys_moved"]),
    )
    kept = (f"the directories of stopped nodes stay in {show(str(local.path))}",) * bool(stopped)
    moved = (f"KEYS_MOVED is an estimate, of {data['keys']} keys in all",) * bool(data["keys"])
    columns = ("SIZE", "MEMBERS", "STOPPED", "REPLICAS_MOVED", "KEYS_MOVED")
    ctl.show(View("cluster.resize", data, Table(columns, (row,), below=(*moved, *kept))))
    if len(members) != wanted:
        raise Refused(
            f"the change was cancelled, or another followed: there are {len(members)} members"
        )
    return None


def _action(planned: Resize) -> str:
    from kvnode.protocol.requests import ChangeKind

    nodes = ", ".join(
        f"{node.id} (port {node.address.rpartition(':')[2]})" for node in planned.nodes
    )
    if planned.kind == ChangeKind.JOIN:
        return f"add {nodes}"
    return f"move all data off {nodes}, and then stop {'them' if planned.nodes[1:] else 'it'}"


def _plan_lines(planned: Resize) -> list[str]:
    from kvctl.render.shape import plan_head, staged_text

    _, *details = plan_head(planned.plan, planned.cost)
    warnings = [f"[WARN] {show(warning)}" for warning in planned.cost.warnings]
    return [f"Plan: {staged_text(planned.plan)}", *details, *warnings]


def _figures(planned: Resize | None) -> Object:
    from kvctl.render.shape import change_json

    if planned is None:
        return {"changes": [], "replicas_moved": 0, "keys_moved": 0, "keys": None}
    return {
        "changes": [change_json(change) for change in planned.plan.changes],
        "replicas_moved": planned.cost.replicas_moved,
        "keys_moved": planned.cost.keys_moved,
        "keys": planned.cost.keys,
    }


def _preview(planned: Resize | None, wanted: int) -> View:
    would, lines, risks = f"keep {wanted} members, and finish any moves", [], []
    if planned is not None:
        lines, risks = _plan_lines(planned), list(planned.cost.warnings)
        would = "; ".join([_action(planned), *lines[1:3]])
    data: Object = {"dry_run": True, "would": would, "risks": risks, "quorum_risks": []}
    row = (show(_action(planned) if planned else would),)
    return View(
        "cluster.resize", data | _figures(planned), Table(("WOULD",), (row,), below=(*lines,))
    )


def _show_moves(client: Client, epoch: int) -> ClusterReport:
    """Show the progress until the ring is at rest, and return the last look at it."""
    from kvctl.cli.keys.progressbar import status_bar
    from kvctl.facts.conditions import ring_ready
    from kvctl.operate.resize import follow

    most = 0
    with status_bar() as update:
        for cluster in follow(client, epoch):
            left = len(cluster.ring.moves)
            most = max(most, left)
            if waiting := ring_ready(cluster):
                update(waiting, most - left, most)
    return cluster
