"""Lines of text with tones, with or without scrolling.

Promises: no line is wider than the widget; lines that are made on demand are made only when they
are on the screen. Never: wraps a line.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from itertools import zip_longest
from typing import ClassVar

from textual.binding import BindingType
from textual.content import Content
from textual.geometry import Region, Size
from textual.scroll_view import ScrollView
from textual.strip import Strip

from kvctl.console.keymap import PANE_KEYS, bindings
from kvctl.console.widgets.tones import Line, Toned, clean


class Text(Toned):
    """Lines without scrolling. Lines that do not fit are left out."""

    def __init__(self, *lines: Line, id: str | None = None, classes: str | None = None) -> None:
        super().__init__(id=id, classes=classes)
        self._lines: tuple[Line, ...] = lines
        self._titles = "", ""

    def show(self, lines: Sequence[Line]) -> None:
        """Show these lines. Only those that have changed are painted again."""
        before, self._lines = self._lines, tuple(tuple(line) for line in lines)
        pairs = enumerate(zip_longest(before, self._lines))
        changed = [Region(0, y, self.size.width, 1) for y, (old, new) in pairs if old != new]
        if changed:
            self.refresh(*changed)

    def entitle(self, title: str, subtitle: str = "") -> None:
        """Set the texts in the frame, if they have changed: that paints the whole widget again."""
        if (title, subtitle) != self._titles:
            self._titles = title, subtitle
            self.border_title = Content(clean(title))
            self.border_subtitle = Content(clean(subtitle)) if subtitle else None

    def render_line(self, y: int) -> Strip:
        """Draw one line."""
        return self.painted_line(self._lines[y] if y < len(self._lines) else (), self.size.width)


class LazyLines(Sequence[Line]):
    """Lines that are made when they are needed, so ten thousand cells cost only what is on the
    screen.
    """

    def __init__(self, count: int, make: Callable[[int], Line]) -> None:
        self._count, self._make = count, make

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, at: int) -> Line:  # type: ignore[override]
        if not 0 <= at < self._count:
            raise IndexError(at)
        return self._make(at)


class Pane(Toned, ScrollView, can_focus=True):
    """Lines with scrolling."""

    BINDINGS: ClassVar[list[BindingType]] = bindings(PANE_KEYS)

    def __init__(self, id: str | None = None) -> None:
        super().__init__(id=id)
        self._lines: Sequence[Line] = ()
        self.following = False
        """Whether the pane stays scrolled to its last line."""

    def show(self, lines: Sequence[Line]) -> None:
        """Show these lines. The scroll position stays, or follows the last line."""
        given = lines if isinstance(lines, LazyLines) else tuple(tuple(line) for line in lines)
        if given == self._lines:
            return
        self._lines = given
        self.virtual_size = Size(self.size.width, len(given))
        if self.following:
            self.scroll_end(animate=False)
        self.refresh()

    @property
    def room(self) -> int:
        """The width of a line."""
        return self.scrollable_content_region.width

    @property
    def text(self) -> str:
        """The whole text, without tones."""
        return "\n".join(
            "".join(c if isinstance(c, str) else c[0] for c in line) for line in self._lines
        )

    def on_resize(self) -> None:
        """Fit the lines to the new width."""
        self.virtual_size = Size(self.size.width, len(self._lines))

    def action_scroll_by(self, by: int) -> None:
        """Scroll some lines down, or up."""
        self.scroll_relative(y=by, animate=False)

    def render_line(self, y: int) -> Strip:
        """Draw one line."""
        return self.painted(self._line_at(y))

    def _line_at(self, y: int) -> Strip:
        """Return one visible line without the background."""
        width = self.room
        at = y + round(self.scroll_offset.y)
        return self.strip(self._lines[at], width) if at < len(self._lines) else Strip.blank(width)
