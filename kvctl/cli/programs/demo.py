"""`kvctl demo`: stories on a real cluster. Each story checks what it claims.

Promises: exit 0 only if every claim held. Never: touches another cluster: each story starts its
own.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import closing, contextmanager
from functools import partial
from operator import itemgetter
from typing import TYPE_CHECKING, Annotated, TypeVar

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.words import Usage
from kvctl.effects import Reads

if TYPE_CHECKING:
    from kvctl.console.app import Console
    from kvctl.console.story import Story

AnyConsole = TypeVar("AnyConsole", bound="Console")


def register(app: typer.Typer) -> None:
    """Add the command."""
    effect = Reads(
        host=itemgetter("name"),
        terminal=lambda given: given["dashboard"] or given["step"] or given["name"] == "film",
    )
    command(app, effect)(demo)


def demo(
    ctl: Ctl,
    name: Annotated[
        str | None,
        typer.Argument(
            metavar="[NAME]",
            help="A demo, `film` for a short film of the console, or `tour` for the main demos.",
        ),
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
    from kvctl_demo import STORIES, TOUR, film, run
    from kvctl_demo.stage import HOME

    from kvctl.output import Table, View

    if name is None and (dashboard or step):
        name = "tour"
    if name is None or list_them:
        rows = (
            *((story, module.TITLE) for story, module in STORIES.items()),
            ("tour", f"{', '.join(TOUR)}: one after another"),
            ("film", film.TITLE),
        )
        data = {"stories": [{"name": story, "title": title} for story, title in rows]}
        lines = tuple(data["stories"])
        return ctl.show(View("demo", data, Table(("NAME", "STORY"), rows), lines))
    if name == "film":
        if step:
            raise Usage("the film has no steps: space pauses it", "kvctl demo film")
        raise typer.Exit(film.run() if HOME in os.environ else _show_film())
    if name != "tour" and name not in STORIES:
        raise Usage(f"there is no demo {name!r}: choose one of {', '.join(STORIES)}, tour or film")
    if step and (dashboard or not sys.stdin.isatty()):
        raise Usage("--step waits for the enter key, so it needs a terminal of its own")
    if dashboard:
        from kvctl.cli.programs.dashboard import need_terminal

        need_terminal()
        raise typer.Exit(_watch(name))
    raise typer.Exit(run(TOUR if name == "tour" else [name], step=step))


@contextmanager
def story_console(story: Story, kind: type[AnyConsole], *, readonly: bool) -> Iterator[AnyConsole]:
    """A console of a story's cluster. Its commands see no other cluster."""
    from kvctl.cli.programs.dashboard import live_console
    from kvctl.scenarios.sandbox import inside
    from kvctl.target import Target

    target = Target(tuple(story.addresses()), "cluster local")
    with inside(story.home):
        app = live_console(target, readonly=readonly, kind=kind)
        assert isinstance(app, kind)
        app.story = story
        yield app


def _watch(name: str) -> int:
    """Run a story while the console shows its cluster. Returns the exit code of the story."""
    from kvctl.console.app import Console
    from kvctl.console.ending import run_console
    from kvctl.console.story import Story

    with closing(Story(name)) as story, story_console(story, Console, readonly=True) as app:
        return run_console(app) or story.finish()


def _show_film() -> int:
    """Play the film on the terminal, or else print it. Returns the exit code of its script."""
    from kvctl.console.story import Story

    on_terminal = all(map(os.isatty, range(3))) and os.environ.get("TERM") != "dumb"
    print("Starting five temporary nodes ...", flush=True)
    with closing(Story("film")) as story:
        # These load while the nodes start.
        from kvctl.console.ending import run_console
        from kvctl.console.film import PIPE_SIZE, FilmConsole

        with story_console(story, FilmConsole, readonly=False) as app:
            if not on_terminal:
                app.printer = partial(print, file=sys.stdout, flush=True)
            if code := run_console(app, None if on_terminal else PIPE_SIZE):
                return code
        code = story.dismiss()
        for line in story.transcript() if on_terminal else story.news():
            print(line)
        if not app.cue.last:
            print("The film was not played to its end.")
        return code
