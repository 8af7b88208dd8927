"""The commands of a demo, and what they printed. Only the player opens this page."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from textual.widget import Widget

from kvctl.console.board import Board
from kvctl.console.model.view import ClusterView
from kvctl.console.page import Page
from kvctl.console.widgets.pane import Text
from kvctl.console.widgets.tones import Line
from kvctl.scenarios.cues import OUTPUT


class OutputPage(Page):
    """The last lines of a demo's output."""

    NAME = OUTPUT

    def __init__(self, board: Board, lines: Sequence[Line]) -> None:
        """The player keeps `lines` up to date."""
        super().__init__(board)
        self._output = lines

    def body(self) -> Iterable[Widget]:
        """One panel."""
        yield Text(id="output", classes="frame")

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show the lines that fit."""
        panel = self.query_one("#output", Text)
        panel.entitle("Output")
        panel.show(self._output[-max(1, panel.size.height) :])
