"""`kvctl demo`: stories on a real cluster. Each story checks what it claims.

Promises: exit 0 only if every claim held. Never: touches another cluster: each story starts its
own.
"""

from __future__ import annotations

import os
import sys
from typing import Annotated

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.words import Usage
from kvctl.cli.programs.dashboard import NoMouse
from kvctl.cli.programs.playing import Html, play, refuse_beside_html, save
from kvctl.effects import Reads

TRADEOFFS = "What R, W and the modes cost: stale reads, failures and latency, measured"
LISTED = (
    "To watch one in the console, with captions: kvctl demo NAME --dashboard",
    "To save one as a web page: kvctl demo NAME --html FILE",
    "To write your own, copy a lab (kvctl learn clocks --show) or a scenario (kvctl scenario ls).",
)
FILE_INSTEAD = "kvctl learn {} --dashboard for a lab, or kvctl scenario run {} --dashboard"


def register(app: typer.Typer) -> None:
    """Add the command."""
    effect = Reads(
        host=lambda given: given["name"] or given["html"],
        terminal=lambda given: given["dashboard"] or given["step"] or given["name"] == "film",
    )
    command(app, effect)(demo)


def demo(
    ctl: Ctl,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="[NAME]",
            help="A demo, `film` for a short film of the console, `tour` for the main demos, or "
            "`tradeoffs` to measure what R and W cost.",
        ),
    ] = None,
    dashboard: Annotated[
        bool, typer.Option("--dashboard", help="Play it in the console, with captions.")
    ] = False,
    step: Annotated[bool, typer.Option("--step", help="Wait for enter before each step.")] = False,
    html: Html = None,
    list_them: Annotated[bool, typer.Option("--list", help="List the demos.")] = False,
    no_mouse: NoMouse = False,
) -> None:
    """List or run the failure demos, as text, in the console, or to save a web page."""
    from kvctl_demo import STORIES, TOUR, film, run
    from kvctl_demo.stage import HOME

    from kvctl.output import Table, View, suggest

    refuse_beside_html(html, dashboard=dashboard, step=step, list=list_them)
    if name is None and (dashboard or step or html):
        name = "tour"
    if name is None or list_them:
        rows = (
            *((story, module.TITLE) for story, module in STORIES.items()),
            ("tour", f"{', '.join(TOUR)}: one after another"),
            ("film", film.TITLE),
            ("tradeoffs", TRADEOFFS),
        )
        data = {"stories": [{"name": story, "title": title} for story, title in rows]}
        lines = tuple(data["stories"])
        return ctl.show(View("demo", data, Table(("NAME", "STORY"), rows, below=LISTED), lines))
    if name == "tradeoffs":
        if dashboard or step:
            raise Usage("tradeoffs is a table, and has no steps to watch", "kvctl demo tradeoffs")
        from kvctl.cli.programs.tradeoffs import compare

        raise typer.Exit(compare(ctl, html))
    if name == "film":
        if step:
            raise Usage("the film has no steps: space pauses it", "kvctl demo film")
        if html:
            raise typer.Exit(save(ctl, film.TITLE, ("demo", name), html))
        is_played = HOME in os.environ
        raise typer.Exit(
            film.run() if is_played else play("film", ("demo", name), mouse=not no_mouse)
        )
    if name != "tour" and name not in STORIES:
        raise Usage(
            f"there is no demo {name!r}: choose one of {', '.join(STORIES)}, tradeoffs, tour or film",
            suggest(FILE_INSTEAD, name, name) if name.endswith(".toml") else "",
        )
    if html:
        title = STORIES[name].TITLE if name in STORIES else "A tour of the demos"
        raise typer.Exit(save(ctl, title, ("demo", name), html))
    if dashboard:
        raise typer.Exit(play("demo", ("demo", name), step=step, mouse=not no_mouse))
    if step and not sys.stdin.isatty():
        raise Usage("--step waits for the enter key, so it needs a terminal of its own")
    raise typer.Exit(run(TOUR if name == "tour" else [name], step=step))
