"""`kvctl hints`: the writes that members keep for owners which could not take them.

Promises: each member is asked directly. One that does not answer is named, and the exit code is not
0. `drop` first says how many hints would be lost, and for whom they are. Never: drops a hint
without a yes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes, command, group
from kvctl.cli.line.consent import agreed
from kvctl.cli.line.watching import EVERY, Every, Watch, shown
from kvctl.cli.line.words import per_second
from kvctl.cli.nodes.limits import DEFAULT, order_limit
from kvctl.effects import Changes, Db, Destroys, Reads

if TYPE_CHECKING:
    from kvctl.client.admin.cluster import Make
    from kvctl.facts.health import Held
    from kvctl.operate.orders import Obeyed
    from kvnode.protocol.requests import ClusterReport

app = group("Manage the writes that are kept for unreachable replicas.")


def register(parent: typer.Typer) -> None:
    """Add this group."""
    parent.add_typer(app, name="hints")


@command(app, Reads())
def ls(ctl: Ctl, watch: Watch = False, every: Every = EVERY) -> None:
    """List the hints on each node, and their delivery rate."""
    from kvctl.render.repair import hints_view

    shown(ctl, lambda: hints_view(ctl.look()), watch, every)


@command(app, Changes(db=Db.NEEDLESS))
def deliver(
    ctl: Ctl,
    owner: Annotated[
        str,
        typer.Argument(metavar="[ID]", show_default=False, help="Only the hints for this node."),
    ] = "",
) -> None:
    """Deliver hints now, as fast as the throttle allows."""
    from kvctl.operate.orders import obeyed_view
    from kvnode.protocol.requests import DeliverHints

    _member(ctl.look(), owner)
    result = _ask(ctl, lambda rid, _: DeliverHints(rid, owner), _holders(ctl, owner))
    if result.total:
        result = _without_stuck(result, ctl.look(), owner)
    ctl.show(obeyed_view("hints.deliver", result, "hints", owner=owner or None))
    _judge(result, "the delivery")


@command(
    app,
    Destroys(
        question="Delete the hints for {0}. ACKNOWLEDGED WRITES MAY BE LOST.",
        result="the hints for {0} were dropped",
        loses_data=True,
    ),
)
def drop(
    ctl: Ctl,
    owner: Annotated[str, typer.Argument(metavar="ID", show_default=False)],
    yes: Yes = False,
    dry_run: DryRun = False,
) -> None:
    """Delete the hints for a node. This can lose acknowledged writes."""
    from kvctl.facts.health import held, silent, uncounted
    from kvctl.operate.orders import obeyed_view
    from kvnode.protocol.requests import DropHints

    told = ctl.look()
    kept = [h for h in held(told) if h.hints.owner == owner]
    if not kept:
        _member(told, owner)
    quiet = [node for node in silent(told) if node != owner]
    what = drop_text(owner, kept)
    # Hints may come until the order arrives, so it is asked also if there are none now.
    risks = ["writes acknowledged through them may be lost"]
    risks += [uncounted(quiet)] * bool(quiet)
    if not agreed(ctl, "hints.drop", what, risks, yes=yes, dry_run=dry_run):
        return
    result = _ask(ctl, lambda rid, _: DropHints(rid, owner), _holders(ctl, owner))
    ctl.show(obeyed_view("hints.drop", result, "hints", owner=owner))
    _judge(result, "the drop")


@command(app, Changes(db=Db.NEEDLESS))
def throttle(
    ctl: Ctl,
    rate: Annotated[
        str,
        typer.Argument(
            metavar="RATE", show_default=False, help="Hints per second: 500 or 500/s; or default."
        ),
    ],
) -> None:
    """Limit how many hints per second a node delivers to each other node.

    The limit lasts until a node restarts, and a node that joins takes it. With default, each node
    returns to its setting hints_per_s.
    """
    from kvnode.protocol.orders import HINTS_THROTTLE
    from kvnode.protocol.requests import ThrottleHints

    per_s = None if rate == DEFAULT else per_second(rate)
    result = order_limit(ctl, HINTS_THROTTLE, ThrottleHints, per_s, field="per_s", outside=False)
    _judge(result, "the throttle")


def drop_text(owner: str, kept: list[Held]) -> str:
    """How many hints would be dropped, and which members keep them."""
    from kvctl.output import tally

    if not kept:
        return f"drop the hints for {owner}: none is known"
    where = ", ".join(f"{h.hints.count} on {h.holder}" for h in kept)
    return f"drop {tally(sum(h.hints.count for h in kept), 'hint')} for {owner} ({where})"


def _member(cluster: ClusterReport, owner: str) -> None:
    """Check that there is a member, or a hint, of this name. Raises `NoSuchObject`."""
    from kvctl.client.errors import NoSuchObject

    if owner and all(member.id != owner for member in cluster.ring.members):
        raise NoSuchObject(
            f"the cluster has no node {owner}, and no hints for it are kept", "kvctl hints ls"
        )


def _without_stuck(result: Obeyed, cluster: ClusterReport, owner: str) -> Obeyed:
    """A member that cannot reach the owner of its hints has taken the order, but delivers nothing."""
    from kvctl.client.errors import Unavailable
    from kvctl.facts.health import held
    from kvctl.operate.orders import Obeyed
    from kvctl.output import natural_list

    stuck = [h for h in held(cluster) if owner in ("", h.hints.owner) and not h.hints.reachable]
    done, failed = dict(result.done), dict(result.failed)
    for holder in result.done:
        if owners := [h.hints.owner for h in stuck if h.holder == holder]:
            del done[holder]
            failed[holder] = Unavailable(
                f"it cannot reach {natural_list(owners)}, and keeps the hints"
            )
    return Obeyed(done, failed)


def _holders(ctl: Ctl, owner: str) -> list[str]:
    """The members that may keep hints for an owner. The owner itself may be down."""
    return [member.id for member in ctl.client().admin.ring().members if member.id != owner]


def _ask(ctl: Ctl, make: Make, nodes: list[str] | None) -> Obeyed:
    from kvctl.operate.orders import obeyed

    return obeyed(ctl.client().admin.ask_each(make, nodes, ctl.timeout_s))


def _judge(result: Obeyed, what: str) -> None:
    problem = result.problem(what, "kvctl hints ls")
    if problem is not None:
        raise problem
