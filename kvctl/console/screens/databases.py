"""The databases and the DynamoDB tables of the cluster. Enter shows the keys of one.

Never: reads more than the first keys of each database.
"""

from __future__ import annotations

from collections.abc import Iterable

from textual.widget import Widget

from kvctl.client.blocking import Client, scan_keys
from kvctl.console.model.view import ClusterView
from kvctl.console.questionpage import QuestionPage
from kvctl.console.widgets.table import Column, KeyTable, Row
from kvctl.operate.modes import databases
from kvctl.operate.tables import list_tables
from kvctl.output import show, tally

COUNTED_MAX = 250
COLUMNS = (Column("NAME", is_name=True), Column("KIND"), Column("CONTENTS", flex=True))


class DatabasesPage(QuestionPage[list[Row]]):
    """A row for each database and table. Its key is the line that selects it."""

    NAME = "databases"

    def body(self) -> Iterable[Widget]:
        """One table."""
        yield KeyTable(COLUMNS, id="sources", opens="keys")

    def question(self, client: Client) -> list[Row]:
        """List the databases that have keys, then the tables, then the empty databases."""
        used, empty = [], []
        reports = filter(None, self.board.view.sample.reports)
        caches = {cache.db for report in reports for cache in report.caches}
        for database in databases(client):
            name = f"db {database.db}"
            kind = "cache" if database.db in caches else "database"
            keys = [item.key for item in scan_keys(database, limit=COUNTED_MAX + 1, r=1)]
            if not keys:
                empty.append(Row(name, ((name, "dim"), (kind, "dim"), ("empty", "dim"))))
            else:
                count = tally(len(keys), "key")
                if len(keys) > COUNTED_MAX:
                    count = f"over {COUNTED_MAX} keys"
                used.append(Row(name, (name, kind, f"{count}, from {show(keys[0])}")))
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
