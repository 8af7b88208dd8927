"""`kvctl scan`: what is there.

Promises: keys are listed in byte order. On a terminal a scan stops after a hundred keys and says how
to go on; a row never takes more than a line. Never: cuts what goes into a pipe or a file.
"""

from __future__ import annotations

import shutil
import sys
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.keys.options import Prefix
from kvctl.cli.line.command import Ctl, command, key_bytes
from kvctl.cli.line.words import Usage
from kvctl.client.blocking import Client, scan_keys
from kvctl.effects import Db, Reads
from kvctl.output import suggest

if TYPE_CHECKING:
    from kvctl.client.items import Item

ON_A_TERMINAL = 100
"""How many keys a terminal gets unless `--limit` says otherwise."""


def register(app: typer.Typer) -> None:
    """Add this command."""
    command(app, Reads(db=Db.OBEYED))(scan)


def scan(
    ctl: Ctl,
    prefix: Prefix = "",
    limit: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            min=0,
            help="Maximum number of keys.",
            show_default="100 on a terminal, otherwise all",
        ),
    ] = None,
    after: Annotated[
        str, typer.Option(metavar="KEY", help="Begin with the first key after this one.")
    ] = "",
    keys_only: Annotated[
        bool, typer.Option("--keys-only", help="List keys without their values.")
    ] = False,
    count: Annotated[
        bool, typer.Option("--count", help="Print only how many keys there are.")
    ] = False,
    match: Annotated[
        str | None,
        typer.Option(metavar="PATTERN", help="Only keys that match a pattern such as '*:cart'."),
    ] = None,
    table: Annotated[
        str | None, typer.Option(metavar="NAME", help="List the items of a DynamoDB table.")
    ] = None,
    thorough: Annotated[
        bool,
        typer.Option("--thorough", help="Wait for slow nodes, which may have writes with -w 1."),
    ] = False,
) -> None:
    """List keys and values in byte order.

    A scan is not a snapshot: it may miss concurrent writes.
    """
    if count and (keys_only or limit is not None):
        raise Usage("--count cannot be used with --keys-only or --limit")
    short = limit is None and not count and ctl.form == "table" and sys.stdout.isatty()
    most = ON_A_TERMINAL + 1 if short else limit
    if table is not None and after:
        raise Usage("--after cannot be used with --table: items are not in the order of their keys")
    start_of_keys = ctl.prefix(prefix)
    if match is None and table is None:
        read: Callable[..., Iterator[Item]] = Client.scan
        if keys_only or count:
            read = scan_keys
        items = read(ctl.client(), start_of_keys, most, after=key_bytes(after), thorough=thorough)
    else:
        from kvctl.client import requests
        from kvctl.operate.browse import KeySearch

        search = KeySearch(start_of_keys, None if match is None else key_bytes(match), table)
        start = requests.key_bytes(key_bytes(after)) if after else b""
        matches = search.items(ctl.client(), start, keys_only=keys_only or count)
        items = islice(matches, most and min(most, sys.maxsize))
    if count:
        return show_count(ctl, items)
    if short:
        found = list(items)
        show_items(ctl, iter(found[:ON_A_TERMINAL]), keys_only=keys_only)
        if len(found) > ON_A_TERMINAL and (match or table):
            ctl.note("more: add --limit N, or pipe the output")
        elif len(found) > ON_A_TERMINAL:
            tell_more(ctl, prefix, found[ON_A_TERMINAL - 1], thorough=thorough)
        return None
    return show_items(ctl, items, keys_only=keys_only)


def tell_more(ctl: Ctl, prefix: str, last: Item, *, thorough: bool) -> None:
    """Say how to see the keys after the last one that was listed."""
    flag = " --thorough" if thorough else ""
    if prefix:
        again = suggest("kvctl scan {} --after {}" + flag, key_bytes(prefix), last.key)
    else:
        again = suggest("kvctl scan --after {}" + flag, last.key)
    ctl.note(f"more: {again}, or --limit N")


def show_count(ctl: Ctl, items: Iterable[Item]) -> None:
    """Print how many items there are."""
    from kvctl.output import Table, View, tally

    number = sum(1 for _ in items)
    table = Table(("COUNT",), ((str(number),),))
    ctl.show(View("scan.count", {"count": number}, table, brief=tally(number, "key")))


def show_items(ctl: Ctl, items: Iterator[Item], *, keys_only: bool) -> None:
    """Print the items, each as soon as it comes where the format allows that."""
    from kvctl.output import Stream, key_fields
    from kvctl.render.keys import scan_json, scan_row, scan_table

    fit = (
        shutil.get_terminal_size().columns if ctl.form == "table" and sys.stdout.isatty() else None
    )
    rows = Stream(
        command="scan",
        items=items,
        line=lambda item: key_fields(item.key) if keys_only else scan_json(item),
        row=scan_row,
        columns=("KEY",) if keys_only else ("KEY", "VALUE"),
        table=lambda rows: scan_table(rows, fit=fit, keys_only=keys_only),
    )
    ctl.show_stream(rows)
