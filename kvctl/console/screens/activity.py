"""Activity: the hottest keys, the slowest requests and the clients; on request the largest keys.

Promises: the nodes are asked only while one of these pages is on top. Enter opens a key in the database
or table that it belongs to. Never: scans unless the user opens the page of the largest keys.
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Sequence
from typing import ClassVar

from textual import work
from textual.binding import BindingType
from textual.containers import Container
from textual.widget import Widget

from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.console.actions import Action
from kvctl.console.board import Board
from kvctl.console.keymap import Key, bindings
from kvctl.console.model.view import ClusterView
from kvctl.console.page import Page
from kvctl.console.pollingpage import PollingPage
from kvctl.console.screens.item import ItemPage
from kvctl.console.screens.key import KeyPage
from kvctl.console.screens.keys import STEP_S
from kvctl.console.text.figures import size
from kvctl.console.widgets.pane import Text
from kvctl.console.widgets.table import Column, KeyTable, Row
from kvctl.console.widgets.tones import Cell
from kvctl.facts.activity import HOT_SHARE, ClusterActivity, KeyName
from kvctl.operate.activity import ActivityReader, SizeSurvey
from kvctl.output import tally
from kvctl.render import activity as render

EVERY_S, ROWS, BAR_CELLS = 1.0, 100, 12
RANKS = {"OWNERS": 5, "PART": 4, "NODES": 3, "NODE": 3, "": 2, "IN": 1}
"""The columns that a narrow terminal does without, the highest first."""
LARGEST = Key(
    id="largest",
    keys="b",
    action="subpage('largest')",
    label="Big keys",
    about="scan all data for the largest keys and prefixes",
    show=True,
)


def _columns(titles: Sequence[str], **ranks: int) -> list[Column]:
    return [
        Column(
            title=title,
            right=title in render.NUMBERS,
            most=28,
            flex=title == titles[-1] and title not in render.NUMBERS,
            rank=(RANKS | ranks).get(title, 0),
            rare=title == "USER",
            is_name=title in ("KEY", "PREFIX"),
        )
        for title in titles
    ]


def _bar(part: float, most: float, tone: str) -> Cell:
    return "━" * max(1, round(BAR_CELLS * part / (most or 1))), tone


class RankingPage(Page):
    """A page whose rows name keys."""

    def __init__(self, board: Board) -> None:
        super().__init__(board)
        self.names: dict[str, KeyName] = {}
        """The key of a row -> the key that it names."""

    def on_key_table_row_selected(self, event: KeyTable.RowSelected) -> None:
        """Open the page of a key or an item, or browse a prefix or a table."""
        name = self.names.get(event.key, KeyName(b""))
        if name.table and name.parts:
            self.app.push_screen(ItemPage(self.board, name.table, *name.parts))
        elif name.table:
            self.board.command(f"table {name.table}")
        elif event.table.id == "prefixes":
            self.board.browse(name.db or 0, name.key)
        elif name.key and name.db is not None:
            self.app.push_screen(KeyPage(self.board, name.key, name.db))
        else:
            self.board.say("this request has no key to open", "dim")


class ActivityScreen(PollingPage[ClusterActivity], RankingPage):
    """What the clients of all nodes are doing."""

    NAME = "activity"
    INVITES_TRAFFIC = True
    BINDINGS: ClassVar[list[BindingType]] = bindings((LARGEST,))

    def __init__(self, board: Board) -> None:
        super().__init__(board, ActivityReader().read, EVERY_S)

    def body(self) -> Iterable[Widget]:
        """A summary, and three tables."""
        titles = render.KEY_TITLES
        yield Text(id="summary")
        yield KeyTable(_columns((*titles[:5], "", *titles[5:])), id="hot", opens="key", empty="")
        yield KeyTable(
            _columns(render.SLOW_TITLES, CLIENT=4, AT=1), id="slow", opens="key", empty=""
        )
        yield KeyTable(_columns(render.CLIENT_TITLES), id="clients", empty="")

    def on_mount(self) -> None:
        """Set the titles."""
        titles = "Hot keys", "Slowest recent requests", "Clients"
        for table, title in zip(self.query(KeyTable), titles, strict=True):
            table.border_title, table.ranking = title, True
        super().on_mount()

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show the last answer."""
        found, summary = self.answer, self.query_one("#summary", Text)
        if found is None or self.warning:
            summary.show([self.warning])
            return
        missing = render.missing_text(found)
        summary.show([((f" {missing}." * bool(missing), "warn"), f" {render.headline(found)}")])
        hot, slow, clients = self.query(KeyTable)
        hot.set_empty("no key stands out" if found.per_s else "no requests")
        for table in (slow, clients):
            table.set_empty(render.NEEDS_ADMIN if found.restricted else "none")
        self.names = {}
        hot.show([*self._hot_rows(found)])
        slow.show([*self._slow_rows(found)])
        clients.show([*_client_rows(found)])

    def _hot_rows(self, found: ClusterActivity) -> Iterable[Row]:
        for hot in found.keys[:ROWS]:
            name, place, reads, writes, share, partition, owners = render.key_cells(hot)
            heated = hot.share >= HOT_SHARE and hot.partition in found.hot_partitions
            tone = "warn" if heated else "plain"
            bar = _bar(hot.share, found.keys[0].share, "warn" if heated else "one")
            figures = hot.reads_per_s, hot.writes_per_s, hot.share, hot.share, hot.partition
            self.names[repr(hot.name)] = hot.name
            yield Row(
                repr(hot.name),
                (
                    (name, tone),
                    (place, "dim"),
                    reads,
                    writes,
                    (share, tone),
                    bar,
                    partition,
                    owners,
                ),
                (name, place, *figures, owners),
            )

    def _slow_rows(self, found: ClusterActivity) -> Iterable[Row]:
        for entry in found.slow[:ROWS]:
            request = entry.request
            at, took, command, name, cause, node, client = cells = render.slow_cells(entry)
            self.names[key := f"{node} {request.number}"] = entry.name
            outcome = command, "bad" if request.failed else "plain"
            yield Row(
                key,
                ((at, "dim"), (took, "warn"), outcome, name, (cause, "accent"), node, client),
                (request.ended_ms, request.took_ms, *cells[2:]),
            )

    def subject(self) -> Action:
        """Return the command that prints this screen."""
        return Action(("activity", "-o", "table"))


def _client_rows(found: ClusterActivity) -> Iterable[Row]:
    for client in found.clients[:ROWS]:
        cells = render.client_cells(client)
        order = (*cells[:3], client.per_s, client.connections, cells[5])
        yield Row(repr(client.label), cells, order)


class LargestPage(RankingPage):
    """The largest keys and prefixes. The scan ends when the page is closed."""

    NAME = "largest"

    def __init__(self, board: Board) -> None:
        super().__init__(board)
        self._survey: SizeSurvey | None = None
        self.problem = ""

    def body(self) -> Iterable[Widget]:
        """The progress, and two tables."""
        yield Text(id="summary")
        with Container(id="sizes"):
            yield KeyTable(_columns((*render.LARGEST_TITLES, "")), id="largest", opens="key")
            yield KeyTable(_columns((*render.PREFIX_TITLES, "")), id="prefixes", opens="keys")

    def on_mount(self) -> None:
        """Set the titles, and begin the scan."""
        for table, title in zip(self.query(KeyTable), ("keys", "prefixes"), strict=True):
            table.border_title, table.ranking = f"Largest {title}", True
        super().on_mount()
        self._scan()

    def _step(self, client: Client) -> bool:
        self._survey = survey = self._survey or SizeSurvey(client, ROWS)
        end = time.monotonic() + STEP_S
        while not survey.done and time.monotonic() < end:
            survey.step(client)
        return survey.done

    @work(exclusive=True, group="ask")
    async def _scan(self) -> None:
        try:
            while not await self.board.asker.ask(self._step):
                self.renew()
        except KvError as error:
            self.problem = error.message
        self.renew()

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show what has been found so far."""
        survey = self._survey
        seen = f" {tally(survey.keys, 'key')} with {size(survey.size)} of values" if survey else ""
        state: Cell = (" in all databases and tables", "plain")
        if survey is None or not survey.done:
            state = (
                (f"  {self.problem}", "bad")
                if self.problem
                else ("  scanning … esc stops", "accent")
            )
        self.query_one("#summary", Text).show([(seen, state)])
        if survey is None:
            return
        self.names = {}
        for table, found in zip(
            self.query(KeyTable), (survey.largest, survey.prefixes), strict=True
        ):
            rows = []
            for row in found:
                if table.id == "prefixes":
                    cells, order = render.prefix_cells(row, survey.size), (row.keys, row.size)
                else:
                    cells, order = render.largest_cells(row), (row.kind,)  # type: ignore[assignment]
                self.names[repr(row.name)] = row.name
                shown = (
                    cells[0],
                    (cells[1], "dim"),
                    *cells[2:],
                    _bar(row.size, found[0].size, "one"),
                )
                rows.append(Row(repr(row.name), shown, (*cells[:2], *order, row.size, row.size)))
            table.show(rows)

    def subject(self) -> Action:
        """Return the command that prints this page."""
        return Action(("activity", "--largest"))
