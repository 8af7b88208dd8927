"""Nodes: all nodes in a table, how they see each other, and details of the selected one.

Promises: the state of a node is what most other nodes report, with their number; the table gets the
lines it needs before the panes below it get any. Never: acts on another node than the selected one.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from textual.binding import BindingType
from textual.containers import Horizontal, Vertical
from textual.widget import Widget

from kvctl.console.actions import Action
from kvctl.console.keymap import COMPARE, GOSSIP, NODE_KEYS, bindings
from kvctl.console.model.view import ClusterView, NodeRow
from kvctl.console.page import Page
from kvctl.console.screens.node import NodePage, glance
from kvctl.console.screens.overview import fault_text, side_cell, state_cell, worst_first
from kvctl.console.text import cells, matrix
from kvctl.console.text.events import event_lines
from kvctl.console.text.figures import count, rate, share, size, span, took
from kvctl.console.widgets import table
from kvctl.console.widgets.pane import Pane, Text
from kvctl.console.widgets.table import Column, KeyTable
from kvctl.console.widgets.tones import Cell
from kvctl.facts.tombstones import tombstones_text
from kvctl.render.sparklines import spark

SPARK = 8
FRAME = 2
"""Lines of a frame."""
AROUND = 4
"""Lines of the page outside its body; also the width that a frame and its padding take."""
DETAILS_WIDTH_MIN = 42
EVENTS_HEIGHT_MIN = 4
COLUMNS = (
    Column("ST"), Column("NODE", most=20), Column("SIDE", right=True, rare=True),
    Column("KEYS", right=True, rank=2), Column("DATA", right=True, rank=4),
    Column("HINTS", right=True), Column("FOR IT", right=True, rank=1), Column("OPS/S", right=True),
    Column("", rank=7), Column("P99", right=True), Column("ERR/S", right=True, rank=7),
    Column("SEEN", right=True), Column("PHI", right=True, rank=8),
    Column("CPU", right=True, rare=True, rank=2), Column("MEMORY", right=True, rank=3),
    Column("DISK", right=True, rank=3), Column("OWNS", right=True, rank=6),
    Column("UP FOR", right=True, rank=5), Column("ADDRESS", most=24, rank=8),
    Column("CLIENTS", right=True, rare=True, rank=6),
    Column("COMMANDS/S", right=True, rare=True, rank=6),
    Column("FAULT", flex=True, rank=2),
)  # fmt: skip


class Nodes(Page):
    """All nodes."""

    NAME = "nodes"
    FOCUS = "#all"
    BINDINGS: ClassVar[list[BindingType]] = bindings((GOSSIP, *NODE_KEYS, COMPARE))

    def body(self) -> Iterable[Widget]:
        """The table; below it the matrix and the events, beside the selected node."""
        yield KeyTable(COLUMNS, id="all", empty="no node has answered yet", opens="node")
        with Horizontal(id="lower"):
            with Vertical(id="sight"):
                yield Pane(id="matrix")
                yield Text(id="lately", classes="frame")
            yield Pane(id="one")

    def on_mount(self) -> None:
        """Set the titles."""
        self.query_one("#matrix").border_title = "Who sees whom"
        self.query_one("#lately").border_title = "Events"
        super().on_mount()

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show this view of the cluster."""
        nodes = self.query_one("#all", KeyTable)
        names = cells.name_cells([row.id for row in view.rows], colour=not self.app.no_color)
        rows = worst_first(view)
        nodes.show([row_of(view, view.rows.index(row), names[row.id], now_ms) for row in rows])
        nodes.border_title = f"Nodes  {total_text(view)}"
        self._share_out(view)
        sight, events = self.query_one("#matrix", Pane), self.query_one("#lately", Text)
        sight.show(matrix.matrix(view))
        sight.border_subtitle = matrix.legend(view)
        if events.display:
            events.show(event_lines(self.board.all_events(), max(1, events.size.height)))
        self._show_selected()

    def _share_out(self, view: ClusterView) -> None:
        """Give lines to the table first, then to the matrix, and the rest to the events."""
        nodes, sight = self.query_one("#all"), self.query_one("#sight")
        events, selected = self.query_one("#lately"), self.query_one("#one")
        if self.has_class("-low"):
            nodes.styles.height = "1fr"
            return
        body = self.size.height - AROUND
        needed = len(view.rows) + 1 + FRAME
        table_lines = min(needed, body - min(needed, max(4, body // 3)))
        nodes.styles.height = table_lines
        events.display = body - table_lines - needed >= EVENTS_HEIGHT_MIN
        self.query_one("#matrix").styles.height = needed if events.display else "1fr"
        across = matrix.width_of(view) + AROUND
        selected.display = self.size.width - across >= DETAILS_WIDTH_MIN
        sight.styles.width = across if selected.display else "1fr"

    def _show_selected(self) -> None:
        """Show the details of the selected node, if there is room for them."""
        glance(
            self.query_one("#one", Pane), self.board, self.query_one("#all", KeyTable).cursor_key
        )

    def on_key_table_row_highlighted(self) -> None:
        """Show the details of the node that is selected now."""
        self._show_selected()

    def subject(self) -> Action | None:
        """Return the command that shows the selected node."""
        node = self.query_one("#all", KeyTable).cursor_key
        return Action(("node", "info", node)) if node else None

    def on_key_table_row_selected(self, event: KeyTable.RowSelected) -> None:
        """Open the page of the node."""
        self.app.push_screen(NodePage(self.board, event.key))

    def action_act(self, kind: str) -> None:
        """Inject a fault of this kind into the selected node."""
        node = self.query_one("#all", KeyTable).cursor_key
        if node:
            self.board.act(Action(("fault", kind, node)))


def row_of(view: ClusterView, index: int, name: Cell, now_ms: int) -> table.Row:
    """Return the table row of a node. A silent node has no figures."""
    assert view.ring is not None
    row = view.rows[index]
    point, report = row.point, row.current
    owns = row.partitions / view.ring.q
    waiting = row.hints_for_it if view.sample.asked else None
    notes = "; ".join(filter(None, (fault_text(row), _silence(row, now_ms))))
    hints = keys = load = uptime = rss = disk = None
    if report is not None:
        hints, keys, load = point.hints, report.keys, report.value_bytes
        uptime, rss, disk = report.uptime_ms, report.rss_bytes, report.disk_bytes
    doors = report.doors if report is not None else ()
    clients, commands = sum(d.connections for d in doors), sum(d.per_s for d in doors)
    return table.Row(
        key=row.id,
        cells=(
            state_cell(row),
            name,
            side_cell(row),
            count(keys),
            size(load) if load is not None else "-",
            (count(hints), "warn" if hints else "plain"),
            (count(waiting), "warn" if waiting else "plain"),
            rate(point.ops_s),
            (spark(_throughput(view, index), SPARK), "one"),
            took(point.p99_ms),
            (rate(row.errors_s), "warn" if row.errors_s else "plain"),
            f"{row.seen_by}/{row.observers}",
            f"{row.phi:.1f}" if row.phi is not None else "-",
            f"{row.cpu:.0%}" if row.cpu is not None else "",
            size(rss) if rss is not None else "-",
            size(disk) if disk is not None else "-",
            share(owns),
            span(uptime) if uptime is not None else "-",
            row.address,
            count(clients) if clients else "",
            rate(commands) if clients else "",
            (notes or "-", "warn" if notes else "dim"),
        ),
        order=(
            row.state, row.id, row.side, keys, load, point.hints, row.hints_for_it, point.ops_s,
            point.ops_s, point.p99_ms, row.errors_s, row.seen_by, row.phi, row.cpu, rss, disk, owns,
            uptime, row.address, clients, commands, notes,
        ),
    )  # fmt: skip


def total_text(view: ClusterView) -> str:
    """Sum up the figures of all nodes."""
    reports = [row.current for row in view.rows if row.current is not None]
    total = (
        f"{sum(report.keys for report in reports):,} copies of keys, "
        f"{size(sum(report.value_bytes for report in reports))}, "
        f"memory {size(sum(report.rss_bytes for report in reports))}, "
        f"disk {size(sum(report.disk_bytes for report in reports))}"
    )
    return ", ".join(filter(None, (total, tombstones_text(reports))))


def _throughput(view: ClusterView, index: int) -> list[float | None]:
    """The last requests per second of a node. Older points may not have it as a member."""
    return [
        point.nodes[index].ops_s if index < len(point.nodes) else None
        for point in view.points[-SPARK:]
    ]


def _silence(row: NodeRow, now_ms: int) -> str:
    """Say since when a node is silent; empty if it is not."""
    if row.fresh:
        return ""
    return f"silent for {span(now_ms - row.heard_ms)}" if row.heard_ms else "no answer yet"
