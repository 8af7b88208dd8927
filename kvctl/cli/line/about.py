"""The commands about `kvctl` itself: help, version and completion."""

from __future__ import annotations

import platform
from typing import Annotated

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.tree import invoke
from kvctl.effects import Reads


def register(app: typer.Typer) -> None:
    """Add these commands."""
    command(app, Reads(), "help")(help_)
    command(app, Reads())(version)


def help_(
    ctl: Ctl,
    words: Annotated[
        list[str] | None, typer.Argument(metavar="[COMMAND...]", show_default=False)
    ] = None,
) -> None:
    """Show the options and examples of a command."""
    raise typer.Exit(invoke([*(words or ()), "--help"], ctl.shared))


def version(ctl: Ctl) -> None:
    """Print the versions of kvctl and of Python."""
    from kvctl.output import Table, View
    from kvnode import __version__

    python = platform.python_version()
    data = {"version": __version__, "python": python}
    brief = f"kvctl {__version__}, Python {python}"
    ctl.show(
        View("version", data, Table(("KVCTL", "PYTHON"), ((__version__, python),)), brief=brief)
    )
