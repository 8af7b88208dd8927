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
from kvctl.console.model.view import ClusterView
from kvctl.console.page import Page
from kvctl.console.screens.node import NodePage, glance
from kvctl.console.text import matrix, nodetable
from kvctl.console.text.events import event_lines
from kvctl.console.text.figures import size
from kvctl.console.widgets.pane import Pane, Text
from kvctl.console.widgets.table import KeyTable
from kvctl.facts.tombstones import tombstones_text

FRAME = 2
"""Lines of a frame."""
AROUND = 4
"""Lines of the page outside its body; also the width that a frame and its padding take."""
DETAILS_WIDTH_MIN = 42
EVENTS_HEIGHT_MIN = 4


class Nodes(Page):
    """All nodes."""

    NAME = "nodes"
    FOCUS = "#all"
    BINDINGS: ClassVar[list[BindingType]] = bindings((GOSSIP, *NODE_KEYS, COMPARE))

    def body(self) -> Iterable[Widget]:
        """The table; below it the matrix and the events, beside the selected node."""
        yield KeyTable(
            nodetable.FULL.columns, id="all", empty="no node has answered yet", opens="node"
        )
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
        nodes.show(nodetable.node_rows(nodetable.FULL, view, now_ms, colour=not self.app.no_color))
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


def total_text(view: ClusterView) -> str:
    """Sum up the figures of all nodes."""
    reports = [row.current for row in view.rows if row.current is not None]
    if not reports:
        return ""
    total = (
        f"{sum(report.keys for report in reports):,} copies of keys, "
        f"{size(sum(report.value_bytes for report in reports))}, "
        f"memory {size(sum(report.rss_bytes for report in reports))}, "
        f"disk {size(sum(report.disk_bytes for report in reports))}"
    )
    if len(reports) < len(view.rows):
        total = f"on those that answer: {total}"
    return ", ".join(filter(None, (total, tombstones_text(reports))))
