"""`kvctl tables`, and what `get`, `explain` and `why` do with `--table`.

Never: changes a table: clients of DynamoDB do.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.words import Usage
from kvctl.effects import Reads

if TYPE_CHECKING:
    from kvctl.output import Object
    from kvnode.protocol.requests import Explained


def register(app: typer.Typer) -> None:
    """Add this command."""
    command(app, Reads())(tables)


def tables(ctl: Ctl) -> None:
    """List the DynamoDB tables, with their keys and indexes."""
    from kvctl.operate.tables import list_tables
    from kvctl.output import Table, View, show, utc

    entries: list[Object] = []
    rows = []
    for table in list_tables(ctl.client()):
        key, indexes, created = table.schema.key, table.schema.indexes, utc(table.created_ms)
        entries.append(
            {
                "name": table.name,
                "key": [{"name": name, "type": kind} for name, kind in key],
                "indexes": [
                    {"name": i.name, "local": i.local, "active": i.active} for i in indexes
                ],
                "ttl_attribute": table.ttl_attribute or None,
                "created_at": created,
                "not_enforced": table.not_enforced,
            }
        )
        named = ",".join(index.name + "(creating)" * (not index.active) for index in indexes)
        cells = table.name, ",".join(map(":".join, key)), named, table.ttl_attribute, created
        rows.append(tuple(show(cell or "-") for cell in (*cells, ",".join(table.not_enforced))))
    columns = "NAME", "KEY", "INDEXES", "TTL", "CREATED", "NOT-ENFORCED"
    listed = Table(columns, tuple(rows), below=("there are no tables",) * (not rows))
    ctl.show(View("tables", {"tables": entries, "count": len(entries)}, listed, entries))


def show_item(ctl: Ctl, table: str, parts: Sequence[str], *, raw: bool) -> None:
    """Print an item as JSON. Raises `NotFound`."""
    from kvctl.cli.keys.get import print_pieces
    from kvctl.client.items import NotFound
    from kvctl.operate.tables import fetch_item, locate
    from kvctl.output import show
    from kvctl.render.keys import get_view

    item = fetch_item(ctl.client(), locate(ctl.client(), table, parts))
    if (ctl.wants_story or ctl.form == "wide") and not raw:
        ctl.show(get_view(item))
    else:
        for sibling in item.siblings:
            print_pieces([sibling.value], raw=raw)
    if not item.found:
        raise NotFound(f"there is no item {show(item.key)}", item)


def copies_of_item(
    ctl: Ctl, table: str | None, key: str, sort_key: str | None
) -> tuple[bytes, list[Explained]]:
    """The name of an item, and its copies as each owner sees them. Raises `Usage` without a table."""
    from kvctl.operate.tables import item_sides, locate

    if table is None:
        raise Usage("this command takes one key; a second one is a sort key, and needs --table")
    place = locate(ctl.client(), table, [key] if sort_key is None else [key, sort_key])
    return place.label, item_sides(ctl.client(), place)
