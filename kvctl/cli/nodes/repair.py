"""`kvctl repair`: shows what anti-entropy does, and orders it to compare copies now.

Promises: `run` exits 0 only if every node took the order and finished it without a failed exchange.
The cost is printed in any case. `waive` first says what may be lost. Never: waits longer than
`--timeout`.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, DryRun, Yes, command, group
from kvctl.cli.line.consent import agreed
from kvctl.cli.line.watching import EVERY, Every, Watch, shown
from kvctl.cli.line.words import seconds
from kvctl.cli.nodes.damage import scrub
from kvctl.client.errors import Indeterminate, Invalid, KvError, Refused
from kvctl.effects import Changes, Db, Destroys, Reads

if TYPE_CHECKING:
    from kvctl.facts.repair import Run
    from kvnode.protocol.requests import ClusterReport

app = group("Compare replicas by Merkle trees, and repair their differences.")
POLL_S = 0.1

Show = Callable[["Run", "ClusterReport"], None]
"""A function that shows a run, and the report in which it was seen last."""


def register(parent: typer.Typer) -> None:
    """Add this group."""
    command(app, Changes(db=Db.NEEDLESS))(scrub)
    parent.add_typer(app, name="repair")


@command(app, Reads())
def status(ctl: Ctl, watch: Watch = False, every: Every = EVERY) -> None:
    """Show the progress of repair on each node."""
    from kvctl.render.repair import repair_view

    shown(ctl, lambda: repair_view(ctl.look()), watch, every)


@command(app, Changes(db=Db.NEEDLESS))
def run(
    ctl: Ctl,
    partition: Annotated[int | None, typer.Option(metavar="P", help="This partition only.")] = None,
    watch: Annotated[bool, typer.Option("--watch", help="Show the progress.")] = False,
    timeout: Annotated[
        str,
        typer.Option("--timeout", metavar="TIME", help="Give up after this time, with exit 4."),
    ] = "10m",
) -> None:
    """Compare all replicas now, and repair their differences."""
    from kvctl.facts.health import reports_of
    from kvctl.facts.repair import Run
    from kvctl.operate.orders import obeyed
    from kvctl.render.repair import run_view
    from kvnode.protocol.requests import RunRepair

    begun = time.monotonic()
    client = ctl.client()
    ring = client.admin.ring()
    if partition is not None and not 0 <= partition < ring.q:
        raise Invalid(f"partition must be 0..{ring.q - 1}, not {partition}")
    wanted = range(ring.q) if partition is None else (partition,)
    owners = {owner for p in wanted for owner in ring.owner_ids(p)}
    before = ctl.look()
    held_up = [
        r.id
        for r in reports_of(before)
        if r.repair is not None and r.repair.paused and r.id in owners
    ]
    if held_up:
        raise Refused(f"repair is paused on {', '.join(held_up)}", "kvctl repair resume")
    which = -1 if partition is None else partition
    order = obeyed(
        client.admin.ask_each(lambda rid, _: RunRepair(rid, which), owners, ctl.timeout_s)
    )
    going = Run(before, order.done)
    with watching(watch) as show:
        timely = _follow(ctl, going, begun + seconds(timeout), show)
    covered = sum(any(owner in order.done for owner in ring.owner_ids(p)) for p in wanted)
    totals = going.totals(covered, round((time.monotonic() - begun) * 1000))
    ctl.show(run_view(totals))
    if not timely:
        raise Indeterminate(
            f"{', '.join(going.open)} did not finish within {timeout}", "kvctl repair status"
        )
    problem = order.problem("the repair", "kvctl status")
    if problem is not None:
        raise problem
    if totals["failed"] or totals["skipped"] or going.lost:
        gone = (
            f"; {', '.join(sorted(going.lost))} went down or restarted meanwhile"
            if going.lost
            else ""
        )
        text = f"{totals['failed']} exchanges failed, {totals['skipped']} were not started{gone}"
        raise KvError(text, "kvctl check, then kvctl repair run")


def _follow(ctl: Ctl, going: Run, deadline: float, show: Show) -> bool:
    """Ask again until the run is done. Returns False if it is not done in time."""
    while going.open:
        if time.monotonic() > deadline:
            return False
        with suppress(KvError):
            told = ctl.look()
            going.see(told)
            show(going, told)
        if going.open:
            time.sleep(POLL_S)
    return True


@contextmanager
def watching(watch: bool) -> Iterator[Show]:
    """Show a run on stderr: one changing picture on a terminal, a line for each change elsewhere."""
    from kvctl.output import plain
    from kvctl.render.repair import walk_lines

    last = ""

    def tell(going: Run, cluster: ClusterReport) -> None:
        nonlocal last
        text = "\n".join(("; ".join(going.progress()), *walk_lines(cluster)))
        if text != last:
            print(text, file=sys.stderr, flush=True)
        last = text

    if not watch:
        yield lambda _, __: None
        return
    if plain(sys.stderr):
        yield tell
        return
    from rich.console import Console
    from rich.live import Live
    from rich.text import Text

    with Live(console=Console(stderr=True), transient=True, auto_refresh=False) as live:
        yield lambda going, told: live.update(
            Text("\n".join((*going.progress(), "", *walk_lines(told)))), refresh=True
        )


@command(app, Changes(db=Db.NEEDLESS))
def pause(ctl: Ctl) -> None:
    """Pause background repair on all nodes."""
    _set(ctl, paused=True)


@command(app, Changes(db=Db.NEEDLESS))
def resume(ctl: Ctl) -> None:
    """Resume background repair on all nodes."""
    _set(ctl, paused=False)


def _set(ctl: Ctl, *, paused: bool) -> None:
    from kvctl.operate.orders import obeyed, obeyed_view
    from kvnode.protocol.requests import PauseRepair

    word = "pause" if paused else "resume"
    result = obeyed(
        ctl.client().admin.ask_each(lambda rid, _: PauseRepair(rid, paused), None, ctl.timeout_s)
    )
    ctl.show(obeyed_view(f"repair.{word}", result, "waiting"))
    problem = result.problem(f"repair {word}", "kvctl repair status")
    if problem is not None:
        raise problem


@command(app, Destroys(question="Give up what lost disks and dead members held.", loses_data=True))
def waive(ctl: Ctl, yes: Yes = False, dry_run: DryRun = False) -> None:
    """Accept the loss of data that only lost disks or dead nodes held.

    The remaining nodes then count towards quorums again.
    """
    from kvctl.facts.health import reports_of, silent, waivable
    from kvctl.operate.orders import obeyed, obeyed_view
    from kvnode.protocol.requests import WaiveVotes

    told = ctl.look()
    lost = {r.id: waivable(r) for r in reports_of(told) if waivable(r)}
    what = (
        f"give up what lost disks held "
        f"({', '.join(f'{some} of {node}' for node, some in lost.items())})"
    )
    if not lost:
        what = (
            "give up nothing: every node that answers already counts for quorums in all its "
            "partitions"
        )
    risks = ["writes that only those disks acknowledged are gone for good"] * bool(lost)
    risks += [
        f"so are those that only {node} holds, which is down" for node in silent(told)
    ] * bool(lost)
    if not agreed(ctl, "repair.waive", what, risks, yes=yes, dry_run=dry_run):
        return
    result = obeyed(
        ctl.client().admin.ask_each(lambda rid, _: WaiveVotes(rid), list(lost), ctl.timeout_s)
    )
    ctl.show(obeyed_view("repair.waive", result, "partitions"))
    problem = result.problem("the waiver", "kvctl check")
    if problem is not None:
        raise problem
