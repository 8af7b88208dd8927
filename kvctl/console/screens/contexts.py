"""The contexts and local clusters that `:ctx` lists. Enter switches to one.

Never: connects to any of them.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from textual.widget import Widget

from kvctl.client.errors import KvError
from kvctl.console.board import Board
from kvctl.console.model.view import ClusterView
from kvctl.console.page import Page
from kvctl.console.widgets.table import KeyTable
from kvctl.console.widgets.tones import Cell
from kvctl.render.fields import TableField, TableFields
from kvctl.target import named_target, target_names


class ListedContext(NamedTuple):
    """A cluster with its address, or with the reason why it has none."""

    name: str
    kind: str
    address: Cell


FIELDS = TableFields[ListedContext](
    TableField("NAME", lambda context: context.name, is_name=True),
    TableField("KIND", lambda context: context.kind),
    TableField("ADDRESS", lambda context: context.address, flex=True),
)


class ContextsPage(Page):
    """A row for each cluster that the console can switch to."""

    NAME = "contexts"

    def __init__(self, board: Board) -> None:
        """Raises `Invalid` if the contexts cannot be read."""
        self._rows = [FIELDS.row(name, _listed(name)) for name in target_names()]
        super().__init__(board)

    def body(self) -> Iterable[Widget]:
        """One table."""
        yield KeyTable(FIELDS.columns, id="contexts", opens="cluster", empty="none")

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show the rows."""
        table = self.query_one(KeyTable)
        table.border_title = "Contexts and local clusters"
        table.show(self._rows)

    def on_key_table_row_selected(self, event: KeyTable.RowSelected) -> None:
        """Switch to the cluster."""
        self.board.command(f"ctx {event.key}")


def _listed(name: str) -> ListedContext:
    try:
        target = named_target(name)
    except KvError as error:
        return ListedContext(name, "", (error.message, "warn"))
    return ListedContext(name, target.origin.partition(" ")[0], ",".join(target.seeds))
