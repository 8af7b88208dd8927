"""`kvctl demo`: stories on a real cluster. Each story checks what it claims.

Promises: exit 0 only if every claim held. Never: touches another cluster: each story starts its
own.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from operator import itemgetter
from typing import TYPE_CHECKING, Annotated, TypeVar

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.words import Usage
from kvctl.cli.programs.dashboard import NoMouse, live_console, need_terminal
from kvctl.effects import Reads

if TYPE_CHECKING:
    from kvctl.console.player import PlayerConsole
    from kvctl.console.story import Story

AnyPlayer = TypeVar("AnyPlayer", bound="PlayerConsole")
TRADEOFFS = "What R, W and the modes cost: stale reads, failures and latency, measured"
LISTED = (
    "To watch one in the console, with captions: kvctl demo NAME --dashboard",
    "To write your own: kvctl scenario show split-writeable > mine.toml",
)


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
            help="A demo, `film` for a short film of the console, `tour` for the main demos, or "
            "`tradeoffs` to measure what R and W cost.",
        ),
    ] = None,
    dashboard: Annotated[
        bool, typer.Option("--dashboard", help="Play it in the console, with captions.")
    ] = False,
    step: Annotated[bool, typer.Option("--step", help="Wait for enter before each step.")] = False,
    list_them: Annotated[bool, typer.Option("--list", help="List the demos.")] = False,
    no_mouse: NoMouse = False,
) -> None:
    """List or run the failure demos, as text or in the console."""
    from kvctl_demo import STORIES, TOUR, film, run
    from kvctl_demo.stage import HOME

    from kvctl.output import Table, View, suggest

    if name is None and (dashboard or step):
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

        raise typer.Exit(compare(ctl))
    if name == "film":
        if step:
            raise Usage("the film has no steps: space pauses it", "kvctl demo film")
        is_played = HOME in os.environ
        raise typer.Exit(
            film.run() if is_played else play("film", ("demo", name), mouse=not no_mouse)
        )
    if name != "tour" and name not in STORIES:
        raise Usage(
            f"there is no demo {name!r}: choose one of {', '.join(STORIES)}, tradeoffs, tour or film",
            suggest("kvctl scenario run {} --dashboard", name) if name.endswith(".toml") else "",
        )
    if dashboard:
        need_terminal()
        raise typer.Exit(play("demo", ("demo", name), step=step, mouse=not no_mouse))
    if step and not sys.stdin.isatty():
        raise Usage("--step waits for the enter key, so it needs a terminal of its own")
    raise typer.Exit(run(TOUR if name == "tour" else [name], step=step))


@contextmanager
def story_console(story: Story, kind: type[AnyPlayer]) -> Iterator[AnyPlayer]:
    """A console of a story's cluster. Its commands see no other cluster."""
    from kvctl.scenarios.sandbox import inside
    from kvctl.target import Target

    target = Target(tuple(story.addresses()), "cluster local")
    with inside(story.home):
        app = live_console(target, readonly=False, kind=kind)
        assert isinstance(app, kind)
        app.story = story
        yield app


def play(what: str, words: Sequence[str], *, step: bool = False, mouse: bool = True) -> int:
    """Play the story of a kvctl command in the console, and then print its output.

    `what` is film, demo or scenario. Only the film runs without a terminal, and is printed there.
    Returns the exit code of the story.
    """
    from kvctl.console.story import Story

    is_film = what == "film"
    is_seen = not is_film or (all(map(os.isatty, range(3))) and os.environ.get("TERM") != "dumb")
    print(f"Starting {'five ' * (what != 'scenario')}temporary nodes ...", flush=True)
    with closing(Story(*words)) as story:
        # These load while the nodes start.
        from kvctl.console.ending import run_console
        from kvctl.console.player import FILM_IDLE_S, PIPE_SIZE, PlayerConsole

        with story_console(story, PlayerConsole) as app:
            app.is_stepping, app.uses_mouse = step, mouse
            if is_film:
                app.caption_rows, app.idle_s = 1, FILM_IDLE_S
            if not is_seen:
                app.printer = partial(print, file=sys.stdout, flush=True)
            if code := run_console(app, None if is_seen else PIPE_SIZE):
                return code
        code = story.dismiss()
        for line in story.transcript() if is_seen else story.news():
            print(line)
        if not app.cue.last:
            print(f"The {what} was not played to its end.")
        return code
