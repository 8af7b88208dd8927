"""`kvctl cluster`: changes the members of a cluster. Changes are staged, shown as a plan, and
committed.

Promises: nothing moves before a commit. A commit carries out a plan that was printed, and fails
with exit 7 if the ring has changed since. Never: deletes a copy without a yes.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes, command, group
from kvctl.cli.line.consent import agreed
from kvctl.cli.line.words import byte_rate, percentage
from kvctl.cli.nodes import resize
from kvctl.cli.nodes.limits import DEFAULT, order_limit
from kvctl.client.errors import Conflict, Invalid, KvError
from kvctl.effects import Changes, Db, Destroys, Reads
from kvctl.output import show, suggest

if TYPE_CHECKING:
    from kvctl.output import Object
    from kvnode.protocol.requests import ChangeKind, ClusterReport, Plan, StagedNow
    from kvnode.protocol.ring import Ring

app = group("Add, remove and replace members without downtime.")
resize.register(app)
DECIDE_S = 10.0
"""How long a commit may take at least: a majority has to agree and write that to disk."""

Id = Annotated[str, typer.Argument(metavar="ID", show_default=False)]


def register(parent: typer.Typer) -> None:
    """Add this group."""
    parent.add_typer(app, name="cluster")


# ---- stage ---------------------------------------------------------------------------------


@command(app, Changes(result="the join of {0} is staged; screen 0 shows the plan", db=Db.NEEDLESS))
def join(ctl: Ctl, node: Id, dry_run: DryRun = False) -> None:
    """Stage the addition of a node. It becomes a member when the plan is committed."""
    from kvctl.facts.guards import newcomer_problem
    from kvnode.protocol.requests import ChangeKind

    _raise(newcomer_problem(ctl.look(), node))
    _stage(ctl, ChangeKind.JOIN, node, dry_run=dry_run)


@command(
    app,
    Destroys(
        question="Stage that {0} hands its data to other nodes and leaves. Nothing moves before a "
        "commit.",
        result="the leave of {0} is staged; screen 0 shows the plan",
        db=Db.NEEDLESS,
    ),
)
def leave(ctl: Ctl, node: Id, yes: Yes = False, dry_run: DryRun = False) -> None:
    """Stage the removal of a member. It hands over its data before it leaves."""
    from kvctl.facts.guards import leaving_risk, member_problem
    from kvnode.protocol.requests import ChangeKind

    told = ctl.look()
    _raise(member_problem(told, node))
    risk = leaving_risk(told, node, ctl.client().admin.plan().changes)
    _stage(ctl, ChangeKind.LEAVE, node, risk=risk, yes=yes, dry_run=dry_run)


@command(app, Changes(db=Db.NEEDLESS))
def replace(
    ctl: Ctl,
    old: Annotated[
        str, typer.Argument(metavar="OLD", show_default=False, help="The member to remove.")
    ],
    new: Annotated[
        str,
        typer.Argument(metavar="NEW", show_default=False, help="The node that replaces it."),
    ],
    dry_run: DryRun = False,
) -> None:
    """Stage the replacement of a member by a new node."""
    from kvctl.facts.guards import member_problem, newcomer_problem
    from kvnode.protocol.requests import ChangeKind

    told = ctl.look()
    _raise(member_problem(told, old))
    if old == new:
        raise Invalid(
            f"{old} cannot replace itself",
            suggest("kvctl node add, then kvctl cluster replace {} NEW", old),
        )
    _raise(newcomer_problem(told, new))
    _stage(ctl, ChangeKind.REPLACE, old, new, dry_run=dry_run)


@command(
    app,
    Destroys(
        question="Stage the removal of {0} WITHOUT COPYING ITS DATA. Nothing moves before a "
        "commit.",
        loses_data=True,
    ),
)
def force_remove(ctl: Ctl, node: Id, yes: Yes = False, dry_run: DryRun = False) -> None:
    """Stage the removal of a member that is permanently lost.

    Use this as a last resort, because it can lose writes.
    """
    from kvctl.facts.guards import removal_problem, removal_risk
    from kvnode.protocol.requests import ChangeKind

    told = ctl.look()
    _raise(removal_problem(told, node))
    _stage(
        ctl,
        ChangeKind.FORCE_REMOVE,
        node,
        risk=removal_risk(told, [node]),
        yes=yes,
        dry_run=dry_run,
    )


@command(app, Changes(result="the regrouping is staged; screen 0 shows the plan", db=Db.NEEDLESS))
def regroup(
    ctl: Ctl,
    dry_run: DryRun = False,
    keep: Annotated[
        bool | None,
        typer.Option(
            "--keep/--no-keep",
            show_default=False,
            help="Keep the groups through joins and leaves, or only withdraw that choice.",
        ),
    ] = None,
) -> None:
    """Stage a placement with few replica sets, so that more nodes serve more requests.

    The plan shows how much data moves, and what two lost nodes would cost afterwards.
    """
    from kvctl.render.shape import REGROUP_WORDS

    what = f"stage: {REGROUP_WORDS[keep]}"
    if agreed(ctl, "cluster.regroup", what, [], yes=False, dry_run=dry_run):
        _show_staged(ctl, "cluster.regroup", ctl.client().admin.stage_regroup(keep=keep))


def _show_staged(ctl: Ctl, schema: str, staged: StagedNow) -> None:
    from kvctl.render.shape import staged_view

    regroups, keep = staged.regroup, staged.keep_groups
    ctl.show(staged_view(schema, staged.epoch, staged.changes, regroup=regroups, keep=keep))
    ctl.note("next: kvctl cluster plan")


def _stage(
    ctl: Ctl,
    kind: ChangeKind,
    node: str,
    new: str = "",
    *,
    risk: str = "",
    yes: bool = False,
    dry_run: bool = False,
) -> None:
    from kvctl.render.shape import WORDS

    word = WORDS[kind]
    what = f"stage: {word} {node} {new}".rstrip()
    if agreed(ctl, f"cluster.{word}", what, [risk] * bool(risk), yes=yes, dry_run=dry_run):
        _show_staged(ctl, f"cluster.{word}", ctl.client().admin.stage(kind, node, new))


def _warn(ctl: Ctl, warnings: Iterable[str]) -> None:
    for warning in warnings:
        ctl.note(f"[WARN] {show(warning)}")


def _raise(problem: KvError | None) -> None:
    if problem is not None:
        raise problem


@command(app, Changes(db=Db.NEEDLESS))
def clear(ctl: Ctl) -> None:
    """Discard all staged changes."""
    from kvctl.render.shape import staged_view

    staged = ctl.client().admin.clear_staged()
    ctl.show(staged_view("cluster.clear", staged.epoch, staged.changes))


# ---- plan and commit -------------------------------------------------------------------------


@command(app, Reads())
def plan(
    ctl: Ctl,
    update_racks: Annotated[
        bool,
        typer.Option("--update-racks", help="Give each member the rack that it now runs with."),
    ] = False,
) -> None:
    """Show what the staged changes would move, and how long that would take."""
    from kvctl.cli.nodes import printedplan
    from kvctl.facts.racks import changed_racks
    from kvctl.facts.shape import cost, progress
    from kvctl.render.shape import plan_view

    told = ctl.look()
    racks = changed_racks(told) if update_racks else ()
    found = ctl.client().admin.plan(racks)
    costs = cost(found, told)
    ctl.show(plan_view(found, costs, progress(told)))
    if not (sys.stdout.isatty() and ctl.form in ("table", "wide")):
        _warn(ctl, costs.warnings)
    if not found.problem:
        printedplan.remember(
            found.ring.cluster_id, printedplan.Printed(found.id, found.epoch, racks)
        )
        ctl.note(suggest("next: kvctl cluster commit {}", found.id))
    elif found.staged:
        raise Conflict(f"this plan cannot be committed: {found.problem}", "kvctl cluster clear")
    else:
        ctl.note("next: kvctl cluster join ID, leave ID, or replace OLD NEW")


@command(
    app,
    Destroys(
        question=lambda given: (
            f"Commit the plan {given['wanted'] or 'that was printed last'}. Its replicas begin to move."
        ),
        result="the plan is committed; screen 0 shows the moves",
        db=Db.NEEDLESS,
    ),
)
def commit(
    ctl: Ctl,
    wanted: Annotated[
        str | None,
        typer.Argument(
            metavar="[PLAN]", show_default=False, help="The plan (default: the one printed last)."
        ),
    ] = None,
    yes: Yes = False,
    dry_run: DryRun = False,
    ignore_space: Annotated[
        bool, typer.Option("--ignore-space", help="Commit even if a node seems to lack disk space.")
    ] = False,
) -> None:
    """Apply a plan. This returns when the members have agreed, and the transfers continue."""
    from kvctl.cli.nodes import printedplan
    from kvctl.client.growth import require_no_lone_founder
    from kvctl.client.space import must_fit, require_space
    from kvctl.facts.shape import cost, transfers
    from kvctl.render.shape import staged_text

    begun = time.monotonic()
    client = ctl.client()
    printed = printedplan.last(client.admin.ring().cluster_id)
    racks = printed.racks if printed and wanted in (None, printed.plan) else ()
    found = client.admin.plan(racks)
    check_meant(found, wanted, client.admin.ring())
    moved = sum(t.taker is not None for t in transfers(found.ring))
    changes = staged_text(found) or "balance"
    what = f"commit plan {found.id} ({changes}): {moved} replicas move"
    told = ctl.look()
    risks = _losses(told, found)
    _warn(ctl, cost(found, told).warnings)
    require_no_lone_founder(found, told)
    if must_fit(found) and not ignore_space:  # Here, so that a dry run is refused too.
        require_space(found, told, "--ignore-space")
    if not agreed(ctl, "cluster.commit", what, risks, yes=yes, dry_run=dry_run):
        return
    epoch = client.admin.commit(found, max(DECIDE_S, ctl.timeout_s), racks, ignore_space=True)
    printedplan.forget(found.ring.cluster_id)
    _decided(ctl, "cluster.commit", epoch, begun, plan=found.id, replicas_moved=moved)
    ctl.note("next: kvctl wait ring-ready, or kvctl status --watch")


def check_meant(found: Plan, wanted: str | None, ring: Ring) -> None:
    """Raise `Conflict` unless this is the plan that the user means."""
    from kvctl.cli.nodes import printedplan

    nothing = bool(found.problem) and not found.staged
    if wanted is None:
        if nothing:
            raise Conflict(found.problem, "kvctl cluster join ID, leave ID, or replace OLD NEW")
        printed = printedplan.last(ring.cluster_id)
        if printed is None:
            raise Conflict("no plan was printed since the last commit", "kvctl cluster plan")
        wanted = printed.plan
    if wanted != found.id:
        now = (
            "nothing is staged"
            if nothing
            else f"it would be plan {found.id} of epoch {found.epoch}"
        )
        raise Conflict(
            f"plan {wanted} is stale: since it was printed the ring, or what is staged, has "
            f"changed ({now} now)",
            "kvctl cluster plan",
        )
    if found.problem:
        raise Conflict(
            f"plan {found.id} cannot be committed: {found.problem}", "kvctl cluster plan"
        )


def _losses(cluster: ClusterReport, found: Plan) -> list[str]:
    """What a plan deletes for good."""
    from kvctl.facts.guards import removal_risk
    from kvnode.protocol.requests import ChangeKind

    gone = [change.node for change in found.changes if change.kind == ChangeKind.FORCE_REMOVE]
    return [removal_risk(cluster, gone)] if gone else []


@command(
    app,
    Destroys(
        question="Cancel the pending moves. Partitions that have moved stay where they are.",
        db=Db.NEEDLESS,
    ),
)
def cancel(ctl: Ctl) -> None:
    """Cancel the pending moves. Completed moves are not undone."""
    begun = time.monotonic()
    epoch = ctl.client().admin.cancel(max(DECIDE_S, ctl.timeout_s))
    _decided(ctl, "cluster.cancel", epoch, begun)
    ctl.note("next: kvctl cluster plan shows what would restore the balance")


def _decided(ctl: Ctl, schema: str, epoch: int, begun: float, **more: str | int) -> None:
    from kvctl.output import Table, View

    took_ms = round((time.monotonic() - begun) * 1000)
    data: Object = {"epoch": epoch, "took_ms": took_ms, **more}
    names = ("EPOCH", *(name.upper() for name in more), "TOOK_MS")
    row = (str(epoch), *(show(str(value)) for value in more.values()), str(took_ms))
    ctl.show(View(schema, data, Table(names, (row,))))


@command(app, Changes(result="the limit for moves is {0}", db=Db.NEEDLESS))
def throttle(
    ctl: Ctl,
    rate: Annotated[
        str,
        typer.Argument(
            metavar="RATE",
            show_default=False,
            help="The limit for each node, such as 10MB/s; none for no limit; or default.",
        ),
    ],
) -> None:
    """Limit the transfer rate of each node.

    The limit lasts until a node restarts, and a node that joins takes it. With default, each node
    returns to its setting transfer_bytes_per_s.
    """
    from kvnode.protocol.orders import MOVES_THROTTLE
    from kvnode.protocol.requests import ThrottleMoves

    per_s = None if rate == DEFAULT else byte_rate(rate)
    result = order_limit(
        ctl, MOVES_THROTTLE, ThrottleMoves, per_s, field="bytes_per_s", outside=True
    )
    _raise(result.problem("the throttle", "kvctl status"))


@command(app, Changes(result="the budget for background work is {0}", db=Db.NEEDLESS))
def budget(
    ctl: Ctl,
    percent: Annotated[
        str,
        typer.Argument(
            metavar="PERCENT",
            show_default=False,
            help="The minimum share of each node's time, from 1 to 100, or default. With 100, "
            "clients have no priority.",
        ),
    ],
) -> None:
    """Give moves and repairs more time while clients are served.

    The share lasts until a node restarts. With default, each node returns to its setting
    background_percent.
    """
    from kvnode.protocol.orders import BUDGET
    from kvnode.protocol.requests import SetBudget

    share = None if percent == DEFAULT else percentage(percent, "kvctl cluster budget -h")
    result = order_limit(ctl, BUDGET, SetBudget, share, field="percent", outside=True)
    _raise(result.problem("the change", "kvctl status"))


@command(app, Changes(db=Db.NEEDLESS))
def accept_copies(
    ctl: Ctl,
    undo: Annotated[bool, typer.Option("--undo", help="Warn about missing copies again.")] = False,
) -> None:
    """Accept that a forced removal has left fewer than n copies.

    This ends the warning of kvctl check and the alert, until another copy is lost.
    """
    from kvctl.operate.annotations import annotate
    from kvctl.output import Table, View
    from kvnode.protocol.annotations import accepted_copies_name

    cluster = ctl.look()
    ring = cluster.ring
    copies = ring.n if undo else min(ring.n, len(ring.members))
    annotate(ctl.client(), cluster, {accepted_copies_name(ring): copies})
    table = Table(("ACCEPTED", "N"), ((str(copies), str(ring.n)),))
    ctl.show(View("cluster.accept-copies", {"accepted": copies, "n": ring.n}, table))
