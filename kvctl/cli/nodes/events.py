"""`kvctl events`: what happened on the nodes, in the order of time.

Promises: what several nodes noticed is one line, which names them. With `--watch` every event is
shown once, even if a node restarts. Events of a node that does not answer are shown when it answers
again.
"""

from __future__ import annotations

import sys
import time
from contextlib import suppress
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import command
from kvctl.cli.line.running import Ctl
from kvctl.cli.line.watching import Every
from kvctl.cli.line.words import Usage, seconds, some_seconds
from kvctl.client.errors import KvError
from kvctl.effects import Reads

if TYPE_CHECKING:
    from kvctl.facts.happenings import Filter
    from kvnode.protocol.requests import Event

FOLLOW = "1s"
"""How often new events are asked for. What nodes notice together is one line if it comes together."""


def register(app: typer.Typer) -> None:
    """Add this command."""
    command(app, Reads())(events)


def events(
    ctl: Ctl,
    follow: Annotated[
        bool, typer.Option("--follow", "-f", "--watch", help="Show new events until Ctrl-C.")
    ] = False,
    since: Annotated[str | None, typer.Option(metavar="TIME", help="The last 5m, 1h, ...")] = None,
    node: Annotated[
        str | None, typer.Option("--node", metavar="NODE,...", help="About or from these nodes.")
    ] = None,
    kind: Annotated[
        str | None, typer.Option("--kind", metavar="KIND,...", help="liveness, fault, repair, ...")
    ] = None,
    level: Annotated[
        str, typer.Option("--level", metavar="LEVEL", help="At least info, warning or error.")
    ] = "info",
    limit: Annotated[
        int | None, typer.Option("--limit", "-n", metavar="N", min=1, help="Only the last N.")
    ] = None,
    every: Every = FOLLOW,
) -> None:
    """Show the event log of the cluster."""
    from kvctl.facts.happenings import LEVELS, Filter
    from kvctl.render.cluster import events_view

    if level not in LEVELS:
        raise Usage(f"--level must be one of {', '.join(LEVELS)}; not {level!r}")
    back = some_seconds(since)
    wanted = Filter(
        since_ms=0 if back is None else time.time_ns() // 1_000_000 - int(back * 1000),
        nodes=_list(node),
        kinds=_list(kind),
        level=level,
    )
    recent = _all(ctl)
    since_ms = wanted.since_ms or min((event.wall_ms for event in recent), default=0)
    found = _with_stored(ctl, [event for event in recent if wanted.wants(event)], wanted, since_ms)
    if not follow:
        return ctl.show(events_view(found, limit, ctl.form))
    return _follow(ctl, found, wanted, seconds(every), limit)


def _with_stored(ctl: Ctl, found: list[Event], wanted: Filter, since_ms: int) -> list[Event]:
    """Add the events that only the nodes' history has, as those from before a restart."""
    from kvctl.facts.happenings import identity
    from kvnode.config import HISTORY_STEPS_S

    history = ctl.client().admin.history(since_ms, step_s=HISTORY_STEPS_S[-1])
    stored = [event for node in history.nodes.values() for event in node.events]
    known = set(map(identity, stored))
    events = [*filter(wanted.wants, stored), *(e for e in found if identity(e) not in known)]
    return sorted(events, key=lambda event: event.wall_ms)


def _all(ctl: Ctl) -> list[Event]:
    """The events of all nodes, and what was done to the processes of a local cluster."""
    from kvctl.cli.nodes.localcluster import local_cluster
    from kvctl.local.ends import happened

    found = [*ctl.client().admin.events()]
    with suppress(KvError):
        cluster = local_cluster(ctl)
        found += () if cluster is None else happened(cluster)
    return found


def _list(text: str | None) -> tuple[str, ...]:
    return tuple(text.split(",")) if text else ()


def _follow(
    ctl: Ctl, found: list[Event], wanted: Filter, pause_s: float, limit: int | None
) -> None:
    """Print the last events and all new ones until Ctrl-C. Facts that were told a moment ago are not
    told again.
    """
    from kvctl.facts.happenings import SAME_MS, happenings, identity
    from kvctl.output import TABULAR, schema, to_json, write_rows
    from kvctl.render.cluster import event_json, events_view, happening_row, last_of

    seen = {identity(e) for e in found}
    told: dict[str, int] = {}
    last = last_of(limit)
    columns = events_view(()).table.columns
    if ctl.form in TABULAR:
        write_rows(columns, (), ctl.form, sys.stdout, header=ctl.shared.header)
    while True:
        if ctl.form in ("json", "jsonl"):
            for event in found[last]:
                print(to_json({**event_json(event), "schema": schema("events")}))
        elif ctl.form not in TABULAR:
            if found[last]:
                ctl.show(events_view(found[last], form=ctl.form))
        else:
            for one in happenings(found)[last]:
                if any(one.at_ms - told.get(fact, 0) > SAME_MS for fact in one.facts):
                    row = happening_row(one, ctl.form)
                    write_rows(columns, [row], ctl.form, sys.stdout, header=False)
                told |= dict.fromkeys(one.facts, one.at_ms)
        sys.stdout.flush()
        time.sleep(pause_s)
        found, last = [], slice(None)
        with suppress(KvError):
            found = [e for e in _all(ctl) if identity(e) not in seen and wanted.wants(e)]
        seen |= {identity(e) for e in found}
