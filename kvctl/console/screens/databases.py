"""The databases and the DynamoDB tables of the cluster. Enter shows the keys of one.

Never: reads more than the first keys of each database.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from textual.widget import Widget

from kvctl.client.blocking import Client, scan_keys
from kvctl.console.model.view import ClusterView
from kvctl.console.questionpage import QuestionPage
from kvctl.console.widgets.table import KeyTable
from kvctl.operate.modes import databases
from kvctl.operate.tables import list_tables
from kvctl.output import show, tally
from kvctl.render.fields import Row, TableField, TableFields

COUNTED_MAX = 250
TABLE = "DynamoDB table"


class KeySource(NamedTuple):
    """A database or a table."""

    name: str
    kind: str
    contents: str = ""

    @property
    def tone(self) -> str:
        """An empty database is dim."""
        return "plain" if self.contents else "dim"


FIELDS = TableFields[KeySource](
    TableField("NAME", lambda s: (s.name, s.tone), is_name=True),
    TableField("KIND", lambda s: (s.kind, "accent" if s.kind == TABLE else s.tone)),
    TableField("CONTENTS", lambda s: (s.contents or "empty", s.tone), flex=True),
)


class DatabasesPage(QuestionPage[list[Row]]):
    """A row for each database and table. Its key is the line that selects it."""

    NAME = "databases"

    def body(self) -> Iterable[Widget]:
        """One table."""
        yield KeyTable(FIELDS.columns, id="sources", opens="keys")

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
                empty.append(FIELDS.row(name, KeySource(name, kind)))
            else:
                count = tally(len(keys), "key")
                if len(keys) > COUNTED_MAX:
                    count = f"over {COUNTED_MAX} keys"
                used.append(
                    FIELDS.row(name, KeySource(name, kind, f"{count}, from {show(keys[0])}"))
                )
        for table in list_tables(client):
            key = " and ".join(name for name, _ in table.schema.key)
            source = KeySource(table.name, TABLE, f"items by {key}")
            used.append(FIELDS.row(f"table {table.name}", source))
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
