"""`kvctl ring`: which members own which partitions, now and after all moves.

Promises: it shows the ring of the node that was asked, with its epoch. Never: waits for a transfer.
"""

from __future__ import annotations

import typer

from kvctl.cli.line.command import Ctl, command, group
from kvctl.effects import Reads

app = group("Show which nodes store which partitions.")


def register(parent: typer.Typer) -> None:
    """Add this group."""
    parent.add_typer(app, name="ring")


@command(app, Reads())
def show(ctl: Ctl) -> None:
    """Show the members, their share of the partitions, and pending moves."""
    from kvctl.render.shape import ring_view

    ctl.show(ring_view(ctl.look()))


@command(app, Reads())
def owners(ctl: Ctl) -> None:
    """Show the current and planned replicas of every partition."""
    from kvctl.render.shape import owners_view

    ctl.show(owners_view(ctl.look().ring))
