"""`kvctl dashboard`: opens the console. Textual is imported only then.

Promises: the console also opens if no node answers, and shows that. Leaving it changes nothing.
Never: runs without a terminal; starts a cluster without asking.
"""

from __future__ import annotations

import gc
import os
import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.words import Usage

if TYPE_CHECKING:
    from kvctl.console.model.feeds import Feed
    from kvctl.local.cluster import Cluster


def register(app: typer.Typer) -> None:
    """Add this command."""
    command(app)(dashboard)


def dashboard(
    ctl: Ctl,
    readonly: Annotated[bool, typer.Option("--readonly", help="Look, and change nothing.")] = False,
    record: Annotated[
        Path | None,
        typer.Option("--record", metavar="FILE", help="Write what is seen to a new file."),
    ] = None,
    replay: Annotated[
        Path | None,
        typer.Option("--replay", metavar="FILE", help="Show such a file instead of a cluster."),
    ] = None,
) -> None:
    """Open the console: see everything, and change it."""
    if record is not None and replay is not None:
        raise Usage("--record and --replay cannot be used together")
    need_terminal()
    if replay is None and not readonly:
        offer_cluster(ctl)
    tell_opening()
    # until the first screen is there: imports leave nothing to collect
    gc.disable()
    from kvctl.cli.line.offers import offers
    from kvctl.console.actions import Runner
    from kvctl.console.app import Console
    from kvctl.console.ending import run_console
    from kvctl.console.model.asker import Asker, Mute
    from kvctl.console.traffic import Traffic

    cluster = None if replay is not None else _cluster(ctl)
    feed = _replayed(replay) if replay is not None else _live(ctl, record, cluster)
    asker = Mute() if replay is not None else Asker(ctl.connect)
    app = Console(
        feed,
        readonly=readonly,
        runner=Runner(ctl.connect),
        asker=asker,
        cluster=cluster,
        commands=partial(offers, ctl.connect),
        traffic=Traffic(ctl.connect),
    )
    tell_opening(over=True)
    raise typer.Exit(run_console(app))


def offer_cluster(ctl: Ctl) -> None:
    """Ask whether to start a cluster, if none is known or the last one is stopped, and start it."""
    from kvctl.client import endpoints
    from kvctl.client.errors import NoEndpoint
    from kvctl.local import cluster as local
    from kvctl.output import escape, suggest

    if not sys.stdin.isatty():
        return
    try:
        kind, _, name = endpoints.resolve(ctl.connect).origin.partition(" ")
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


def need_terminal() -> None:
    """Raise `Usage` if there is no terminal."""
    served = "TEXTUAL_DRIVER" in os.environ  # set by `kvctl serve`, where a browser is the terminal
    if not served and not (sys.stdin.isatty() and sys.stdout.isatty() and sys.stderr.isatty()):
        raise Usage(
            "the console needs a terminal",
            "kvctl status --watch, or kvctl report FILE of a recording",
        )


def _cluster(ctl: Ctl) -> Cluster | None:
    """The local cluster to show, with its processes and logs. Raises `NoEndpoint`."""
    from kvctl.cli.nodes.localcluster import local_cluster

    return local_cluster(ctl)


def _live(ctl: Ctl, record: Path | None, cluster: Cluster | None) -> Feed:
    from kvctl.client import endpoints
    from kvctl.console.model.feeds import LiveFeed
    from kvctl.console.model.recording import Recorder
    from kvctl.console.model.sampler import Poller, Sampler

    addresses = endpoints.resolve(ctl.connect).addresses
    recorder = Recorder(record) if record is not None else None
    return LiveFeed(Sampler(Poller(addresses, cluster)), recorder, str(record or ""))


def _replayed(path: Path) -> Feed:
    from kvctl.console.model.feeds import ReplayFeed
    from kvctl.console.model.recording import Recording
    from kvctl.console.model.replay import Replay

    return ReplayFeed(Replay(Recording(path)))
