"""Repair: how far each node has compared its replicas with other owners, and the running exchanges.

Promises: the figures are the nodes' own, counted since their start; each running exchange is shown
at its current step. Never: shows a percentage: how much two replicas differ is known only at the
end.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from textual.binding import BindingType
from textual.widget import Widget

from kvctl.console.actions import Action
from kvctl.console.keymap import Key, bindings
from kvctl.console.model.view import ClusterView, NodeRow
from kvctl.console.page import Page
from kvctl.console.screens.node import NodePage
from kvctl.console.screens.partition import PartitionPage
from kvctl.console.text.events import event_lines
from kvctl.console.text.figures import count, rate, size, span
from kvctl.console.widgets import table
from kvctl.console.widgets.pane import Text
from kvctl.console.widgets.table import Column, KeyTable
from kvctl.console.widgets.tones import Line
from kvctl.output import show
from kvctl.render.repair import repair_word
from kvnode.protocol.reports import ExchangeView

KINDS = ("repair", "recovered", "votes")
"""The kinds of events that belong to repair."""
STEPS = ("root", "branches", "leaves", "keys", "records")
NODE_COLUMNS = (
    Column("NODE", most=20),
    Column("REPAIR"),
    Column("WAITING", right=True),
    Column("EXCHANGES", right=True),
    Column("HASHES", right=True, rank=4),
    Column("KEYS", right=True, rank=3),
    Column("REPAIRED", right=True),
    Column("SENT", right=True, rank=1),
    Column("OLDEST CHECK", right=True),
    Column("MISSED", right=True),
    Column("FAILED", right=True, rank=2),
    Column("RECOVERING", right=True),
)
EXCHANGE_COLUMNS = (
    Column("PARTITION", right=True),
    Column("BETWEEN", most=32),
    Column("STEP", most=40),
    Column("LEAVES", right=True, rank=2),
    Column("HASHES", right=True),
    Column("KEYS", right=True),
    Column("REPAIRED", right=True),
    Column("BYTES", right=True, rank=1),
)
ACTS = (
    Key(
        id="run_repair",
        keys="r",
        action="order('run')",
        label="Repair",
        about="compare all replicas now, and repair what differs",
        show=True,
    ),
    Key(
        id="pause_repair",
        keys="P",
        action="order('pause')",
        label="Pause",
        about="let no node start another exchange; the same key lets them go on",
        show=True,
    ),
)


class Repair(Page):
    """The repair of all nodes."""

    NAME = "repair"
    FOCUS = "#walks"
    BINDINGS: ClassVar[list[BindingType]] = bindings(ACTS)

    def body(self) -> Iterable[Widget]:
        """A summary, the nodes, the running exchanges, and the latest events."""
        yield Text(id="sum")
        yield KeyTable(NODE_COLUMNS, id="by-node", empty="no node has answered yet", opens="node")
        yield KeyTable(
            EXCHANGE_COLUMNS,
            id="walks",
            empty="No exchange is running. Nodes compare their replicas in the background.",
            opens="partition",
        )
        yield Text(id="repaired", classes="frame")

    def on_mount(self) -> None:
        """Set the titles."""
        self.query_one("#by-node").border_title = "Nodes, since their start"
        self.query_one("#walks").border_title = "Running exchanges"
        self.query_one("#repaired").border_title = "Events"
        super().on_mount()

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show this view of the repair."""
        exchanges = running(view)
        self.query_one("#sum", Text).show([summary_line(view, len(exchanges))])
        self.query_one("#by-node", KeyTable).show([node_row(row) for row in view.rows])
        walks = [exchange_row(node, exchange) for node, exchange in exchanges]
        self.query_one("#walks", KeyTable).show(walks)
        self._share_out(len(view.rows), len(exchanges))
        events = self.query_one("#repaired", Text)
        own = [event for event in self.board.all_events() if event.kind in KINDS]
        lines = event_lines(own, max(1, events.size.height))
        events.show(lines or [(("no differences found yet", "dim"),)])

    def _share_out(self, nodes: int, exchanges: int) -> None:
        """Give each table the lines it needs. Exchanges are short, so the events get the rest."""
        height = self.size.height
        self.query_one("#by-node").styles.height = min(nodes + 3, max(5, height // 2 - 4))
        needed = min(exchanges + 3, max(4, height // 3))
        self.query_one("#walks").styles.height = "1fr" if self.has_class("-low") else needed

    def on_key_table_row_selected(self, event: KeyTable.RowSelected) -> None:
        """Open a node, or the partition of an exchange."""
        if event.table.id == "by-node":
            self.app.push_screen(NodePage(self.board, event.key))
        else:
            self.app.push_screen(PartitionPage(self.board, int(event.key.partition(" ")[0])))

    def subject(self) -> Action:
        """Return the command that repairs the selected partition, or that shows the repair."""
        walk = self.query_one("#walks", KeyTable)
        if walk.has_focus and walk.cursor_key:
            return Action(("repair", "run", "--partition", walk.cursor_key.partition(" ")[0]))
        return Action(("repair", "status"))

    def action_order(self, what: str) -> None:
        """Run, pause or resume the repair on all nodes."""
        repairs = [row.current.repair for row in self.board.view.rows if row.current is not None]
        if what == "pause" and any(repair is not None and repair.paused for repair in repairs):
            what = "resume"
        self.board.act(Action(("repair", what)))


def running(view: ClusterView) -> list[tuple[str, ExchangeView]]:
    """Return the running exchanges, each with the node that reports it."""
    found: list[tuple[str, ExchangeView]] = []
    for row in view.rows:
        if row.current is not None and row.current.repair is not None:
            found += [(row.id, exchange) for exchange in row.current.repair.active]
    return found


def summary_line(view: ClusterView, exchanges: int) -> Line:
    """Sum up the repair of all nodes."""
    reports = [row.current for row in view.rows if row.current is not None]
    waiting = sum(report.repair.waiting for report in reports if report.repair is not None)
    missed = sum(report.needs_repair for report in reports)
    return (
        f" {exchanges} exchanges running  ",
        f"{waiting:,} waiting  ",
        f"{rate(view.point.repaired_s)} keys repaired/s  ",
        (f"{missed} replicas missed a write", "warn" if missed else "dim"),
    )


def node_row(row: NodeRow) -> table.Row:
    """Return the table row of a node."""
    report = row.current
    repair = report.repair if report is not None else None
    if report is None or repair is None:
        word = "silent" if report is None else "-"
        return table.Row(row.id, (show(row.id), (word, "dim"), *("-",) * 10))
    oldest = span(report.wall_ms - repair.oldest_ms) if repair.oldest_ms else "not yet"
    tone = "warn" if repair.paused else "good" if repair.active else "plain"
    return table.Row(
        row.id,
        (
            show(row.id),
            (repair_word(repair), tone),
            count(repair.waiting),
            count(repair.exchanges),
            count(repair.nodes_compared),
            count(repair.keys_compared),
            count(repair.keys_repaired),
            size(repair.bytes_sent),
            oldest,
            (count(report.needs_repair), "warn" if report.needs_repair else "plain"),
            (count(repair.failed), "warn" if repair.failed else "plain"),
            (count(report.recovering), "warn" if report.recovering else "plain"),
        ),
    )


def exchange_row(node: str, exchange: ExchangeView) -> table.Row:
    """Return the table row of a running exchange, with its step in the hash tree."""
    depth = STEPS.index(exchange.step) + 1 if exchange.step in STEPS else 0
    step = "■" * depth + "□" * (len(STEPS) - depth) + f" {exchange.step}"
    return table.Row(
        f"{exchange.partition} {node} {exchange.peer}",
        (
            str(exchange.partition),
            f"{show(node)} > {show(exchange.peer)}",
            (step, "accent"),
            count(exchange.size),
            count(exchange.nodes_compared),
            count(exchange.keys_compared),
            (count(exchange.keys_repaired), "good" if exchange.keys_repaired else "plain"),
            size(exchange.bytes_sent),
        ),
    )
