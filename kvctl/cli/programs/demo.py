"""`kvctl demo`: stories on a real cluster. Each story checks what it claims.

Promises: exit 0 only if every claim held. Never: touches another cluster: each story starts its
own.
"""

from __future__ import annotations

import os
import sys
from operator import itemgetter
from typing import Annotated

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.words import Usage
from kvctl.effects import Reads


def register(app: typer.Typer) -> None:
    """Add the command."""
    effect = Reads(
        host=itemgetter("name"), terminal=lambda given: given["dashboard"] or given["step"]
    )
    command(app, effect)(demo)


def demo(
    ctl: Ctl,
    name: Annotated[
        str | None,
        typer.Argument(metavar="[NAME]", help="A demo, or `tour` for all failure demos."),
    ] = None,
    dashboard: Annotated[
        bool, typer.Option("--dashboard", help="Show the cluster in the console meanwhile.")
    ] = False,
    step: Annotated[
        bool, typer.Option("--step", help="Wait for enter before each command.")
    ] = False,
    list_them: Annotated[bool, typer.Option("--list", help="List the demos.")] = False,
) -> None:
    """List or run the failure demos."""
    from kvctl_demo import STORIES, TOUR, run

    from kvctl.output import Table, View

    if name is None and (dashboard or step):
        name = "tour"
    if name is None or list_them:
        rows = (
            *((story, module.TITLE) for story, module in STORIES.items()),
            ("tour", f"{', '.join(TOUR)}: one after another"),
        )
        data = {"stories": [{"name": story, "title": title} for story, title in rows]}
        lines = tuple(data["stories"])
        return ctl.show(View("demo", data, Table(("NAME", "STORY"), rows), lines))
    if name != "tour" and name not in STORIES:
        raise Usage(f"there is no story {name!r}: one of {', '.join(STORIES)}, or tour")
    if step and (dashboard or not sys.stdin.isatty()):
        raise Usage("--step waits for the enter key, so it needs a terminal of its own")
    if dashboard:
        from kvctl.cli.programs.dashboard import need_terminal

        need_terminal()
        raise typer.Exit(_watch(name))
    raise typer.Exit(run(TOUR if name == "tour" else [name], step=step))


def _watch(name: str) -> int:
    """Run a story while the console shows its cluster. Returns the exit code of the story."""
    from kvctl.cli.programs.dashboard import live_console
    from kvctl.console.ending import run_console
    from kvctl.console.story import Story
    from kvctl.target import Target

    story = Story(name)
    try:
        addresses = story.addresses()
        os.environ["KVCTL_HOME"] = str(story.home)
        app = live_console(Target(tuple(addresses), "cluster local"), readonly=True)
        app.story = story
        return run_console(app) or story.finish()
    finally:
        story.close()
