"""The overview: whether the cluster takes reads and writes now, what is wrong, and when it ends.

Promises: the answer is the first line of the body at every size. Never: shows a trouble without its
reason and its end.
"""

from __future__ import annotations

from collections.abc import Iterable
from textwrap import wrap
from typing import ClassVar

from textual.binding import BindingType
from textual.containers import Horizontal, Vertical
from textual.widget import Widget

from kvctl.console.actions import Action
from kvctl.console.keymap import COMPARE, Key, bindings
from kvctl.console.model.troubles import (
    CRITICAL,
    DEGRADED,
    Availability,
    Trouble,
    troubles_of,
)
from kvctl.console.model.view import ClusterView, NodeRow
from kvctl.console.page import Page
from kvctl.console.periods import Period, PlotPoints
from kvctl.console.screens.evidence import EvidencePage
from kvctl.console.screens.node import NodePage
from kvctl.console.text import cells
from kvctl.console.text.events import event_lines
from kvctl.console.text.figures import count, rate, size, took
from kvctl.console.text.ringscene import DOZEN, RingScene
from kvctl.console.text.status import TONES, answer_of
from kvctl.console.widgets import table
from kvctl.console.widgets.dialogs import TextDialog, fact_table
from kvctl.console.widgets.drawing import RingDrawing
from kvctl.console.widgets.pane import Text
from kvctl.console.widgets.plot import Plot, Series, picture_of
from kvctl.console.widgets.table import Column, KeyTable
from kvctl.console.widgets.tones import Cell, Line

WRONG, EARLIER = "What is wrong, and when it ends", "Earlier incidents; nothing is wrong now"
PLOT_MS = 60_000
TROUBLES_LEAST, TROUBLES_MOST = 3, 7
AROUND = 4
"""Lines of the page outside its body."""
AROUND_RING = 15
"""Lines that the rest of a tall page needs above and below the circle, without the answer."""
RING_MOST = 24
ANSWER_LINES_LOW = 2
"""Lines of the answer on a very low terminal: the word is in the first one."""
RING_LEAST = 12
"""The height of the small circle with its frame."""
NODES_LEAST, NODES_MOST = 8, 10
"""The height of the nodes above the plot."""
NODE_COLUMNS = (
    Column("ST"),
    Column("NODE", most=16),
    Column("SIDE", right=True, rare=True),
    Column("OPS/S", right=True, rank=1),
    Column("P99", right=True),
    Column("HINTS", right=True),
    Column("SEEN", right=True),
    Column("KEYS", right=True, rank=3),
    Column("DATA", right=True, rank=4),
    Column("FAULT", flex=True, rank=2),
)
TROUBLE_COLUMNS = (
    Column("", most=8, rank=1),
    Column("WHAT", most=40),
    Column("WHY", flex=True, rank=2),
    Column("ENDS", most=28),
)
LEVEL_TONES = {CRITICAL: "bad", DEGRADED: "warn"}
STATE_TONES = {"up": "good", "suspect": "warn"}
KEYS = (
    Key(
        id="help_it",
        keys="x",
        action="heal",
        label="Heal",
        about="run the command that ends the trouble under the cursor",
        show=True,
    ),
)


class Overview(Page):
    """The first screen."""

    NAME = "overview"
    ANSWERS = True
    INVITES_TRAFFIC = True
    FOCUS = "#troubles"
    BINDINGS: ClassVar[list[BindingType]] = bindings((*KEYS, COMPARE))

    def body(self) -> Iterable[Widget]:
        """The answer, the ring, the nodes with a plot, the troubles, the events."""
        yield Text(id="verdict")
        with Horizontal(id="middle"):
            yield RingDrawing(self.board.picture_ms, id="circle", bare=True)
            with Vertical(id="figures"):
                yield KeyTable(
                    NODE_COLUMNS, id="nodes", empty="no node has answered yet", opens="node"
                )
                yield Plot(took, id="plot", empty="no requests")
        yield KeyTable(TROUBLE_COLUMNS, id="troubles", empty="nothing is wrong", opens="details")
        yield Text(id="events", classes="frame")

    def on_mount(self) -> None:
        """Set the titles."""
        for name, title in (
            ("nodes", "Nodes"),
            ("plot", "Latency, log scale"),
            ("events", "Events"),
        ):
            self.query_one(f"#{name}").border_title = title
        self.query_one("#troubles", KeyTable).ranking = True
        self._commands: dict[str, tuple[str, ...]] = {}
        self._points = PlotPoints(self)
        super().on_mount()

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show this view of the cluster."""
        below = self._show_answer(view)
        names = cells.name_cells([row.id for row in view.rows], colour=not self.app.no_color)
        rows = [node_row(row, names[row.id]) for row in worst_first(view)]
        self.query_one("#nodes", KeyTable).show(rows)
        self._show_ring(view)
        troubles = troubles_of(view, now_ms)
        self._commands = {trouble.key: trouble.command for trouble in troubles}
        listed = self.query_one("#troubles", KeyTable)
        listed.show([trouble_row(trouble) for trouble in troubles])
        all_over = all(trouble.is_over for trouble in troubles)
        title = EARLIER if troubles and all_over else WRONG
        if listed.border_title != title:
            listed.border_title = title
        # The events get the lines that the troubles do not need.
        listed.set_class(not troubles, "empty")
        frame = 3 if self.has_class("-tall") else 2
        needed = min(len(troubles) + frame, TROUBLES_MOST, below) if troubles else 1
        listed.styles.height = "1fr" if self.has_class("-low") else needed
        events = self.query_one("#events", Text)
        events.display = below - needed >= frame and not self.has_class("-low")
        events.show(event_lines(self.board.all_events(), max(1, events.size.height)))
        if self._roomy:
            self._show_latency(view)

    @property
    def _roomy(self) -> bool:
        """Whether there is room for a large circle and the plot."""
        return self.has_class("-wide", "-tall")

    def _show_ring(self, view: ClusterView, *, later: bool = False) -> None:
        circle = self.query_one(RingDrawing)
        if view.ring is None:
            circle.draw(None)
        else:
            nodes = self.query_one("#nodes", KeyTable)
            chosen = nodes.cursor_key if len(view.rows) > DOZEN else ""
            circle.draw(RingScene(view, view.ring, selected=chosen), later=later)

    def on_key_table_row_highlighted(self, event: KeyTable.RowHighlighted) -> None:
        """Show the arcs of the node that is selected now, if there are too many for all."""
        if event.table.id == "nodes" and len(self.board.view.rows) > DOZEN:
            self._show_ring(self.board.view, later=True)

    def _show_answer(self, view: ClusterView) -> int:
        """Show the availability, and size the ring and the nodes. Returns the lines below them."""
        known = answer_of(self.board.state, view, self.board.now_ms())
        lines = answer_lines(known, self.size.width)
        if self.has_class("-low"):
            lines = lines[:ANSWER_LINES_LOW]
        answer = self.query_one("#verdict", Text)
        answer.show(lines)
        answer.styles.height = len(lines)
        nodes = min(max(NODES_LEAST, len(view.rows) + 3), NODES_MOST)
        circle = min(self.size.height - AROUND_RING - len(lines), RING_MOST)
        body = self.size.height - AROUND - len(lines) - self.footnotes
        middle = circle if self._roomy else min(RING_LEAST, body - TROUBLES_LEAST)
        self.query_one("#middle").styles.height = max(0, middle)
        self.query_one("#nodes").styles.height = nodes if self._roomy else "1fr"
        return body - middle

    def _show_latency(self, view: ClusterView) -> None:
        since_ms = max(view.at_ms - PLOT_MS, 0)
        points = self._points.of(view, Period(PLOT_MS))
        series = (
            Series("p99", "two", tuple(point.p99_ms for point in points)),
            Series("p50", "one", tuple(point.p50_ms for point in points)),
        )
        times = [point.at_ms for point in points]
        picture = picture_of(times, series, view.windows, since_ms, log=True)
        self.query_one("#plot", Plot).show(picture)

    def subject(self) -> Action | None:
        """Return the command that helps with the selected trouble, or that shows the selected
        node.
        """
        nodes = self.query_one("#nodes", KeyTable)
        if nodes.has_focus and nodes.cursor_key:
            return Action(("node", "info", nodes.cursor_key))
        return Action(self._selected_command() or ("status",))

    def _selected_command(self) -> tuple[str, ...]:
        return self._commands.get(self.query_one("#troubles", KeyTable).cursor_key, ())

    def on_key_table_row_selected(self, event: KeyTable.RowSelected) -> None:
        """Open the page of a node, the evidence of a finding, or all details of a trouble."""
        if event.table.id == "nodes":
            self.app.push_screen(NodePage(self.board, event.key))
            return
        troubles = troubles_of(self.board.view, self.board.now_ms())
        trouble = next((each for each in troubles if each.key == event.key), None)
        diagnosis = self.board.view.diagnosis
        if trouble is not None and trouble.finding is not None and diagnosis is not None:
            self.app.push_screen(EvidencePage(self.board, diagnosis, trouble.finding))
        elif trouble is not None:
            lines = trouble_lines(trouble, min(self.size.width - 20, 90))
            self.app.push_screen(TextDialog(trouble.level.capitalize(), lines))

    def action_heal(self) -> None:
        """Run the command that helps with the selected trouble."""
        command = self._selected_command()
        if command:
            self.board.act(Action(command), show=True)
        else:
            wrong = troubles_of(self.board.view, self.board.now_ms())
            text = (
                "no command helps with this; enter shows the details"
                if wrong
                else "nothing is wrong"
            )
            self.board.say(text, "dim")


def answer_lines(availability: Availability, width: int) -> list[Line]:
    """Return the word, followed by its explanation on as many lines as needed."""
    head = f" {availability.word}  "
    parts = wrap(availability.text, max(10, width - len(head) - 1)) or [""]
    first: Line = ((head, TONES[availability.level]), parts[0])
    return [first, *((" " * len(head), part) for part in parts[1:])]


def state_cell(row: NodeRow) -> Cell:
    """Return the state as nodetool writes it: `UN`, `DN`, `UJ` while it joins; `?N` for a silent node."""
    if not row.fresh and row.state == "up":
        return ("?N", "warn")
    member = row.current.member if row.current is not None else "normal"
    return ((row.state[0] + member[:1]).upper(), STATE_TONES.get(row.state, "bad"))


def side_cell(row: NodeRow) -> Cell:
    """Return the number of the side on which a node is; nothing if the network is not split."""
    return "" if row.side is None else (str(row.side), "bright")


def fault_text(row: NodeRow) -> str:
    """List the kinds of the faults of a node."""
    return ", ".join(dict.fromkeys(fault.kind for fault in row.faults))


def worst_first(view: ClusterView) -> list[NodeRow]:
    """Return the nodes with a trouble first, and otherwise in the order of the ring."""
    return sorted(view.rows, key=lambda row: not row.troubled)


def node_row(row: NodeRow, name: Cell) -> table.Row:
    """Return the table row of a node."""
    report, point, fault = row.current, row.point, fault_text(row)
    hints = point.hints if report is not None else None
    keys = report.keys if report is not None else None
    load = report.value_bytes if report is not None else None
    return table.Row(
        key=row.id,
        cells=(
            state_cell(row),
            name,
            side_cell(row),
            rate(point.ops_s),
            took(point.p99_ms),
            (count(hints), "warn" if hints else "plain"),
            f"{row.seen_by}/{row.observers}",
            count(keys),
            size(load) if load is not None else "-",
            (fault or "-", "warn" if fault else "dim"),
        ),
        order=(
            row.state,
            row.id,
            row.side,
            point.ops_s,
            point.p99_ms,
            point.hints,
            row.seen_by,
            keys,
            load,
            fault,
        ),
    )


def trouble_row(trouble: Trouble) -> table.Row:
    """Return the table row of a trouble."""
    tone = LEVEL_TONES.get(trouble.level, "plain")
    if trouble.finding is not None and not trouble.is_over:
        tone = "warn"
    return table.Row(
        key=trouble.key,
        cells=((trouble.level, tone), (trouble.what, tone), trouble.why, trouble.heals),
    )


def trouble_lines(trouble: Trouble, width: int) -> list[Line]:
    """Return all details of a trouble, with the command that helps."""
    command = Action(trouble.command).line if trouble.command else "nothing: no command helps here"
    facts = {"what": trouble.what, "why": trouble.why, "ends": trouble.heals, "x runs": command}
    if trouble.advice and not trouble.command:
        facts["next"] = trouble.advice
    return fact_table(facts, width)
