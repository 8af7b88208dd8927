"""Queues: the lists and streams in use, with plots and consumer groups of the selected one.

Promises: the nodes are asked only while this screen is on top. Never: scans.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence

from msgspec.structs import replace
from textual.containers import Horizontal
from textual.widget import Widget

from kvctl.console.actions import Action
from kvctl.console.board import Board
from kvctl.console.model.view import ClusterView
from kvctl.console.pollingpage import PollingPage
from kvctl.console.screens.key import KeyPage
from kvctl.console.text.figures import rate
from kvctl.console.widgets.pane import Text
from kvctl.console.widgets.plot import Plot, Series, picture_of
from kvctl.console.widgets.table import Column, KeyTable, Row
from kvctl.console.widgets.tones import Cell
from kvctl.facts import queues as facts
from kvctl.operate.queues import QueueReader
from kvctl.output import tally
from kvctl.render import queues as render
from kvnode.protocol.redis.databases import split_key

EVERY_S, ROWS = 2.0, 50
TREND_TONES: dict[str | None, str] = {
    facts.GROWING: "warn",
    facts.DRAINING: "good",
    facts.STEADY: "plain",
}
RANKS = {title: rank for rank, title in enumerate(reversed(render.SHED), 1)}


def _columns(titles: Sequence[str]) -> list[Column]:
    return [
        Column(
            title=title,
            right=title in render.NUMBERS,
            rank=RANKS.get(title, 0),
            rare=title in ("LAG", "PENDING"),
            is_name=title == titles[0],
        )
        for title in titles
    ]


def _row(key: bytes, titles: Sequence[str], texts: Sequence[str], outlook: facts.Outlook) -> Row:
    trend = TREND_TONES.get(outlook.trend, "dim")
    tones = {"DB": "dim", "TYPE": "dim", "HISTORY": trend}
    cells: list[Cell] = []
    order: list[object] = []
    for title, text in zip(titles[:-1], texts, strict=False):
        is_number = title in render.NUMBERS
        shown = f"{int(text):,}" if is_number and text.isdigit() else text
        cells.append((shown, tones.get(title, "plain")))
        order.append(float(text or 0) if is_number else text)
    cells.append((texts[-1], trend))
    order.append(float("inf") if outlook.empty_in_s is None else outlook.empty_in_s)
    return Row(key.hex(), tuple(cells), tuple(order))


def _summary(found: facts.ClusterQueues) -> tuple[Cell, ...]:
    place = "" if found.db is None else f" in database {found.db}"
    parts: list[Cell] = [f" {tally(len(found.queues), 'queue')} in use{place}"]
    trends = Counter(queue.outlook.trend for queue in found.queues)
    for trend in (facts.GROWING, facts.DRAINING):
        if trends[trend]:
            parts += [", ", (f"{trends[trend]} {trend}", TREND_TONES[trend])]
    return (
        *parts,
        *((f"; {note}", "warn") for note in (*render.caveats(found), *render.laggards(found))),
    )


def _length(value: float) -> str:
    return rate(value) if value >= 10 else f"{value:.0f}"


class QueuesScreen(PollingPage[facts.ClusterQueues]):
    """Whether the workers keep up."""

    NAME = "queues"

    def __init__(self, board: Board) -> None:
        super().__init__(board, QueueReader(ROWS).read, EVERY_S)

    def body(self) -> Iterable[Widget]:
        """A summary, the queues, and the details of one."""
        yield Text(id="summary")
        yield KeyTable(_columns(render.TITLES), id="queues", opens="key", empty="")
        yield KeyTable(_columns(render.GROUP_TITLES), id="groups", empty="")
        with Horizontal(id="trends"):
            yield Plot(_length, id="length")
            yield Plot(rate, id="rates")

    def on_mount(self) -> None:
        """Set the titles."""
        self.query_one("#queues").border_title = "Lists and streams"
        self.query_one("#groups").border_title = "Consumer groups"
        self.query_one("#length").border_title = "Length"
        self.query_one("#rates").border_title = "Elements per second"
        super().on_mount()

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show the last answer. Rows are in the order of their names, so that they stay in place."""
        found, summary = self.answer, self.query_one("#summary", Text)
        table = self.query_one("#queues", KeyTable)
        if found is None or self.warning:
            summary.show([self.warning])
        else:
            summary.show([_summary(found)])
            table.set_empty(render.NONE_IN_USE)
        queues = sorted(found.queues, key=lambda queue: queue.key) if found else []
        table.show([_row(q.key, render.TITLES, render.queue_cells(q), q.outlook) for q in queues])
        selected = next((queue for queue in queues if queue.key.hex() == table.cursor_key), None)
        self._show_groups(selected.groups if selected else ())
        self._show_plots(selected.history if selected else (), view)

    def _show_groups(self, groups: Sequence[facts.GroupFacts]) -> None:
        table = self.query_one("#groups", KeyTable)
        table.display = bool(groups)
        table.styles.height = len(groups) + 3
        titles = render.GROUP_TITLES
        table.show([_row(g.backlog.name, titles, render.group_cells(g), g.outlook) for g in groups])

    def _show_plots(self, points: Sequence[facts.QueuePoint], view: ClusterView) -> None:
        times = [point.wall_ms for point in points]
        since_ms = max(times, default=0) - facts.HISTORY_MS
        lengths = [Series("now", "one", tuple(point.length for point in points))]
        rates = [
            Series("in", "two", tuple(point.in_per_s for point in points)),
            Series("out", "three", tuple(point.out_per_s for point in points)),
        ]
        for plot, series in zip(self.query(Plot), (lengths, rates), strict=True):
            picture = picture_of(times, series, view.windows, since_ms)
            plot.show(replace(picture, until_ms=picture.until_ms + 1))  # the end is not drawn
            plot.border_subtitle = plot.named()
        self.query_one("#trends").set_class(not points, "-blank")

    def on_key_table_row_highlighted(self, event: KeyTable.RowHighlighted) -> None:
        """Show the details of another queue."""
        self.renew()

    def on_key_table_row_selected(self, event: KeyTable.RowSelected) -> None:
        """Open the elements of the selected queue."""
        if event.table.id == "queues":
            db, name = split_key(bytes.fromhex(event.key))
            self.app.push_screen(KeyPage(self.board, name, db))

    def subject(self) -> Action:
        """Return the command that prints this screen."""
        return Action(("queues",))
