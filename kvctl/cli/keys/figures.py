"""The summary of a transfer: a sentence on a terminal, and JSON in a pipe."""

from __future__ import annotations

from kvctl.cli.line.command import Ctl
from kvctl.output import Object, Table, View, schema, show, to_json


def show_figures(ctl: Ctl, name: str, figures: Object, brief: str) -> None:
    """Print one row, with a column for each figure."""
    if ctl.piped_by_default:
        print(to_json({**figures, "schema": schema(name)}))
        return
    row = tuple(show(each if isinstance(each, str) else to_json(each)) for each in figures.values())
    ctl.show(View(name, figures, Table(tuple(map(str.upper, figures)), (row,)), brief=brief))
