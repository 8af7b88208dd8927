"""`kvctl dashboard`: opens the console. Textual is imported only then.

Promises: the console also opens if no node answers, and shows that. Leaving it changes nothing.
Never: runs without a terminal; starts a cluster without asking.
"""

from __future__ import annotations

import gc
import os
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.words import Usage
from kvctl.effects import Changes, Db

if TYPE_CHECKING:
    from kvctl.console.app import Console
    from kvctl.console.model.feeds import Feed
    from kvctl.target import Target


NoMouse = Annotated[
    bool,
    typer.Option("--no-mouse", help="Leave the mouse to the terminal, so that it selects text."),
]


def register(app: typer.Typer) -> None:
    """Add this command."""
    command(app, Changes(host=True, terminal=True, db=Db.OBEYED))(dashboard)


def dashboard(
    ctl: Ctl,
    readonly: Annotated[bool, typer.Option("--readonly", help="Refuse all changes.")] = False,
    record: Annotated[
        Path | None,
        typer.Option("--record", metavar="FILE", help="Save a recording to a new file."),
    ] = None,
    replay: Annotated[
        Path | None,
        typer.Option("--replay", metavar="FILE", help="Play a recording."),
    ] = None,
    no_mouse: NoMouse = False,
) -> None:
    """Open the full-screen console."""
    if record is not None and replay is not None:
        raise Usage("--record and --replay cannot be used together")
    need_terminal()
    if replay is None and not readonly:
        offer_cluster(ctl)
    if replay is None:
        raise typer.Exit(
            open_console(ctl.target, readonly=readonly, record=record, mouse=not no_mouse)
        )
    _begin_opening()
    from kvctl.cli.line.parser import parse_line
    from kvctl.console.actions import Runner
    from kvctl.console.app import Console
    from kvctl.console.ending import run_console

    app = Console(_replayed(replay), runner=Runner(parse_line))
    app.uses_mouse = not no_mouse
    tell_opening(over=True)
    raise typer.Exit(run_console(app))


def _begin_opening() -> None:
    tell_opening()
    gc.disable()  # until the first screen is there: imports leave nothing to collect


def open_console(
    target: Target | None,
    *,
    readonly: bool = False,
    record: Path | None = None,
    screen: str = "",
    mouse: bool = True,
) -> int:
    """Run the console on a cluster until the user leaves it. Returns the exit code."""
    _begin_opening()
    from kvctl.console.ending import run_console

    code = 0
    # `:ctx` closes the console and opens a new one, so nothing of the old cluster is left in it.
    while target is not None and not code:
        app = live_console(target, readonly=readonly, record=record)
        app.first_screen = screen
        app.uses_mouse = mouse
        app.may_switch = record is None and not is_served()
        tell_opening(over=True)
        code = run_console(app)
        target = app.next_target
    return code


def live_console(
    target: Target, *, readonly: bool, record: Path | None = None, kind: type[Console] | None = None
) -> Console:
    """A console whose screens, commands and completion all use this target. `kind`: a subclass."""
    from kvctl.cli.line.offers import offers
    from kvctl.cli.line.parser import parse_line
    from kvctl.cli.nodes.localcluster import local_cluster_of
    from kvctl.console.actions import Runner
    from kvctl.console.app import Console
    from kvctl.console.model.asker import Asker
    from kvctl.console.model.diagnoser import Diagnoser
    from kvctl.console.model.feeds import LiveFeed
    from kvctl.console.model.recording import Recorder
    from kvctl.console.model.sampler import Poller, Sampler
    from kvctl.console.traffic import Traffic

    cluster = local_cluster_of(target)
    recorder = Recorder(record) if record is not None else None
    runner = Runner(parse_line, target, cluster.name if cluster else None)
    poller = Poller(target.addresses, cluster, target, Diagnoser(target, cluster))
    app = (kind or Console)(
        LiveFeed(Sampler(poller), recorder, str(record or "")),
        readonly=readonly,
        runner=runner,
        asker=Asker(target),
        cluster=cluster,
        commands=lambda before, word: offers(runner.target, before, word),
        traffic=Traffic(),
    )
    app.asks_permissions = True
    return app


def offer_cluster(ctl: Ctl) -> None:
    """Ask whether to start a cluster, if none is known or the last one is stopped, and start it."""
    from kvctl.client.errors import NoEndpoint
    from kvctl.local import cluster as local
    from kvctl.output import escape, suggest

    if not sys.stdin.isatty():
        return
    try:
        kind, _, name = ctl.target.origin.partition(" ")
        if kind != "cluster" or local.load(name).running():
            return
        question = f"Cluster {name} is stopped. Start it"
    except NoEndpoint:
        if local.names():  # its file cannot be read: that is the error to tell
            return
        name, question = "local", "There is no cluster. Start five nodes on this machine"
    line = "kvctl up" if name == "local" else suggest("kvctl up --name {}", name)
    print(escape(f"{question} ({line})? [Y/n] "), end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().lower() in ("\n", "y\n", "yes\n"):
        from kvctl.cli.nodes.up import up

        up(ctl, name=name)


def tell_opening(*, over: bool = False) -> None:
    """Say that the console comes, since a slow machine needs seconds to load it; then wipe that out."""
    if sys.stderr.isatty():
        text = "opening the console"
        sys.stderr.write(f"\r{' ' * len(text) if over else text}\r")
        sys.stderr.flush()


def is_served() -> bool:
    """Whether `kvctl serve` started this process, so that a browser is its terminal."""
    return "TEXTUAL_DRIVER" in os.environ


def need_terminal(
    instead: str = "kvctl status --watch, or kvctl report FILE of a recording",
) -> None:
    """Raise `Usage` if there is no terminal. `instead` is the next step then."""
    if not is_served() and not (sys.stdin.isatty() and sys.stdout.isatty() and sys.stderr.isatty()):
        raise Usage("the console needs a terminal", instead)


def _replayed(path: Path) -> Feed:
    from kvctl.console.model.feeds import ReplayFeed
    from kvctl.console.model.recording import Recording
    from kvctl.console.model.replay import Replay

    return ReplayFeed(Replay(Recording(path)))
