"""One node: its own report, how it sees the other nodes, its last minutes, and its log.

Promises: if the log cannot be read, the page shows the events of the node and about it. Never:
reads the log of a node on another machine.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import ClassVar

from textual.binding import BindingType
from textual.containers import Horizontal
from textual.content import Content
from textual.widget import Widget

from kvctl.console.actions import Action
from kvctl.console.board import Board
from kvctl.console.keymap import NODE_KEYS, bindings
from kvctl.console.model.view import ClusterView
from kvctl.console.page import Page
from kvctl.console.text.events import event_line
from kvctl.console.text.facts import fact_lines, figure_lines, sight_lines
from kvctl.console.widgets.pane import Pane
from kvctl.console.widgets.tones import Line
from kvctl.output import show
from kvnode.protocol.events import kind_label
from kvnode.protocol.requests import Event

LOG_BYTES = 16_384
LOG_LINES = 60
LEVELS = {"WARNING": "warn", "ERROR": "bad", "CRITICAL": "bad"}


class NodePage(Page):
    """One node."""

    NAME = "node"
    FOCUS = "#log"
    BINDINGS: ClassVar[list[BindingType]] = bindings(NODE_KEYS)

    def __init__(self, board: Board, node: str) -> None:
        super().__init__(board)
        self.node = node

    def body(self) -> Iterable[Widget]:
        """The report beside the figures, and the log below."""
        with Horizontal(id="halves"):
            yield Pane(id="facts")
            yield Pane(id="figures")
        yield Pane(id="log")

    def on_mount(self) -> None:
        """Set the titles."""
        self.query_one("#facts").border_title = Content(f"Node {show(self.node)}")
        self.query_one("#figures").border_title = "Last minute"
        log = self.query_one("#log", Pane)
        log.border_title = "Events" if self.board.cluster is None else "Log"
        log.following = True
        super().on_mount()

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show this view of the node."""
        facts, figures = self.query_one("#facts", Pane), self.query_one("#figures", Pane)
        row = view.row(self.node)
        if row is None:
            facts.show([((f"{self.node} is no longer a member of the ring", "warn"),)])
            figures.show([])
        else:
            facts.show(fact_lines(row, now_ms, facts.room))
            figures.show([*figure_lines(view, row, figures.room), *sight_lines(row, figures.room)])
        self.query_one("#log", Pane).show(self._log())

    def _log(self) -> Sequence[Line]:
        cluster = self.board.cluster
        if cluster is not None:
            return log_lines(tail(cluster.directory(self.node) / "log"))
        events = events_about(self.node, self.board.all_events())[-LOG_LINES:]
        return [event_line(event) for event in events] or [(("no events yet", "dim"),)]

    def subject(self) -> Action:
        """Return the command that shows this node."""
        return Action(("node", "info", self.node))

    def action_act(self, kind: str) -> None:
        """Inject a fault of this kind into this node."""
        self.board.act(Action(("fault", kind, self.node)))


def glance(pane: Pane, board: Board, node: str) -> None:
    """Show a node in short, in a pane beside a list: what enter would open."""
    row = board.view.row(node)
    if not pane.display or row is None:
        return
    pane.border_title = Content(f"Node {show(row.id)}")
    facts = fact_lines(row, board.now_ms(), pane.room)
    pane.show([*figure_lines(board.view, row, pane.room), (), *facts])


def events_about(node: str, events: Sequence[Event]) -> list[Event]:
    """Return the events that a node reported, and those that name it."""
    named = re.compile(rf"(?<![\w-]){re.escape(node)}(?![\w-])")
    return [
        event
        for event in events
        if event.node == node
        or any(isinstance(value, str) and named.search(value) for _, value in event.pairs)
    ]


def tail(path: Path) -> list[str]:
    """Return the last complete lines of a file; none if it cannot be read."""
    try:
        with path.open("rb") as file:
            end = file.seek(0, 2)
            file.seek(max(0, end - LOG_BYTES))
            raw = file.read()
    except OSError:
        return []
    lines = raw.decode("utf-8", "surrogateescape").splitlines()
    if end > LOG_BYTES:
        del lines[0]  # its beginning was not read
    return lines[-LOG_LINES:]


def log_lines(lines: Sequence[str]) -> list[Line]:
    """Format the JSON lines of a log. Other lines stay as they are."""
    return [_log_line(line) for line in lines] or [(("the log is empty", "dim"),)]


def _log_line(line: str) -> Line:
    try:
        entry = json.loads(line)
    except ValueError:
        return (line,)
    if not isinstance(entry, dict):
        return (line,)
    level = str(entry.get("level", ""))
    return (
        (f"{str(entry.get('at', ''))[11:19]} ", "dim"),
        (f"{level:<8}", LEVELS.get(level.upper(), "dim")),
        (f"{kind_label(str(entry.get('kind', ''))):<10} ", "accent"),
        str(entry.get("text", "")),
    )
