"""The databases and the DynamoDB tables of the cluster. Enter shows the keys of one.

Never: counts keys: it reads the first one of each database.
"""

from __future__ import annotations

from collections.abc import Iterable

from textual.widget import Widget

from kvctl.client.blocking import Client
from kvctl.console.model.view import ClusterView
from kvctl.console.questionpage import QuestionPage
from kvctl.console.widgets.table import Column, KeyTable, Row
from kvctl.operate.modes import databases
from kvctl.operate.tables import list_tables
from kvctl.output import show

COLUMNS = (Column("NAME", most=40), Column("KIND"), Column("CONTENTS", flex=True))


class DatabasesPage(QuestionPage[list[Row]]):
    """A row for each database and table. Its key is the line that selects it."""

    NAME = "databases"

    def body(self) -> Iterable[Widget]:
        """One table."""
        yield KeyTable(COLUMNS, id="sources", opens="keys")

    def question(self, client: Client) -> list[Row]:
        """List the databases that have keys, then the tables, then the empty databases."""
        used, empty = [], []
        for database in databases(client):
            name = f"db {database.db}"
            first = next(database.scan(limit=1, r=1), None)
            if first is None:
                empty.append(Row(name, ((name, "dim"), ("database", "dim"), ("empty", "dim"))))
            else:
                used.append(Row(name, (name, "database", f"{show(first.key)}, …")))
        for table in list_tables(client):
            key = " and ".join(name for name, _ in table.schema.key)
            cells = (table.name, ("DynamoDB table", "accent"), f"items by {key}")
            used.append(Row(f"table {table.name}", cells))
        return used + empty

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show the rows, or why there are none."""
        table = self.query_one(KeyTable)
        table.border_title = "Databases and tables"
        if isinstance(self.answer, str):
            table.set_empty(self.answer)
        else:
            table.show(self.answer)

    def on_key_table_row_selected(self, event: KeyTable.RowSelected) -> None:
        """Switch to the database or table."""
        self.board.command(event.key)
        self.board.command("keys")
