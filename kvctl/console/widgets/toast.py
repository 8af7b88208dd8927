"""A short message over the page, at its lower right, for some seconds.

Promises: it covers neither the names of the screens nor the keys; it takes one line if that is
enough, and `LINES_MAX` at most. Never: takes the focus.
"""

from __future__ import annotations

from rich.segment import Segment
from rich.style import Style
from textual.strip import Strip

from kvctl.console.widgets.tones import Line, Toned, text_of, tone_of, width_of, wrapped

LINES_MAX = 4
BELOW = 2
"""The lines for the names of the screens and for the keys."""


class Toast(Toned):
    """The latest message to the user."""

    def __init__(self) -> None:
        super().__init__(id="toast")
        self._said: Line = ()
        self._lines: list[Line] = []
        self._at = (0, 0)

    def show(self, said: Line, width: int, height: int) -> None:
        """Show a message on a page of this size; nothing if it is empty."""
        if not said:
            self.display = False
            self._said = ()
            return
        room = max(1, width - 4)
        lines = wrapped(said, room)
        if len(lines) > LINES_MAX:
            lines = [
                *lines[: LINES_MAX - 1],
                ((f"{text_of(lines[LINES_MAX - 1][0])} …", tone_of(said[0])),),
            ]
        size = min(room, max(sum(width_of(text_of(cell)) for cell in line) for line in lines)) + 2
        at = (max(0, width - size - 1), max(0, height - len(lines) - BELOW - 1))
        if (said, at) != (self._said, self._at):
            self._said, self._lines, self._at = said, lines, at
            self.styles.width, self.styles.height = size, len(lines)
            self.styles.offset = at
            self.display = True
            self.refresh()

    def render_line(self, y: int) -> Strip:
        """Draw one line, with a blank at both ends."""
        if y >= len(self._lines):
            return Strip.blank(self.size.width)
        strip = self.painted(self.strip([" ", *self._lines[y]], self.size.width))
        if not self.few_colours:
            return strip
        # Among 16 colours it has no background of its own, and would run into the text below it.
        style = self.rich_style + self.tone(tone_of(self._lines[y][0])) + Style(reverse=True)
        return Strip([Segment(strip.text, style)])
