"""`kvctl why`: why a key has its value, its siblings or its tombstone.

Never: changes the key. It does not even read it, because a read repairs stale copies.
"""

from __future__ import annotations

import time
from typing import TYPE_CHECKING

import typer

from kvctl.cli.keys.options import InTable, KeyArg, SortKey
from kvctl.cli.keys.tables import copies_of_item
from kvctl.cli.line.command import Ctl, command, key_bytes
from kvctl.effects import Db, Reads

if TYPE_CHECKING:
    from kvnode.protocol.requests import Explained

WIDTH_MAX = 100


def register(app: typer.Typer) -> None:
    """Add this command."""
    command(app, Reads(db=Db.OBEYED))(why)


def why(ctl: Ctl, key: KeyArg, sort_key: SortKey = None, table: InTable = None) -> None:
    """Explain why a key has its value or its siblings.

    This shows the versions as a graph, which replicas are behind, why a tombstone still exists, and
    what a read with R=1 would return. It does not repair anything.
    """
    import shutil

    from kvctl.local.dotlog import remember_dots
    from kvctl.render.explain import combined, dots_of
    from kvctl.render.why import why_view

    raw, sides = copies_of(ctl, key, sort_key, table)
    width = min(WIDTH_MAX, shutil.get_terminal_size((WIDTH_MAX, 0)).columns)
    earlier = remember_dots(ctl.client().db, raw, dots_of(combined(sides)))
    ctl.show(why_view(raw, sides, time.time_ns() // 1_000_000, width, earlier))


def copies_of(
    ctl: Ctl, key: str, sort_key: str | None, table: str | None
) -> tuple[bytes, list[Explained]]:
    """The stored name of a key or an item, and its copies on every side of a network partition."""
    from kvctl.operate.replicas import explain_sides

    if table is None and sort_key is None:
        raw = key_bytes(key)
        return raw, explain_sides(ctl.client(), raw, fallbacks=True)
    return copies_of_item(ctl, table, key, sort_key)
