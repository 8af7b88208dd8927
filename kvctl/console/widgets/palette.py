"""The palette: finds a screen, an action or a theme by a few letters.

Promises: the list follows each key at once, so enter runs what the typed text has found. Never: changes
its size while the user types, which would lay out and paint the page behind it again.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import ClassVar, NamedTuple

from textual import events
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Vertical

from kvctl.console.widgets.dialogs import Modal
from kvctl.console.widgets.pane import Text
from kvctl.console.widgets.prompt import LineInput
from kvctl.console.widgets.tones import Line, fit, widest

ROWS = 15


class PaletteEntry(NamedTuple):
    """One thing that the palette can do."""

    title: str
    about: str
    run: Callable[[], object]


def matching(entries: Sequence[PaletteEntry], text: str) -> list[PaletteEntry]:
    """The entries whose title begins with a text, contains it, or has its letters in order, and then
    those whose description contains it.
    """
    wanted = text.strip().casefold()

    def matches(entry: PaletteEntry) -> tuple[bool, ...]:
        title = entry.title.casefold()
        letters = iter(title)
        in_order = all(letter in letters for letter in wanted)
        return title.startswith(wanted), wanted in title, in_order, wanted in entry.about.casefold()

    found = [entry for entry in entries if any(matches(entry))]
    return sorted(found, key=lambda entry: matches(entry).index(True))


class Palette(Modal[PaletteEntry | None]):
    """Returns the chosen entry, or None."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("escape", "dismiss", "Close"),
        Binding("down", "move(1)", priority=True),
        Binding("up", "move(-1)", priority=True),
        Binding("pagedown", f"jump({ROWS})", priority=True),
        Binding("pageup", f"jump(-{ROWS})", priority=True),
        Binding("ctrl+end,shift+end", "end(1)"),
        Binding("ctrl+home,shift+home", "end(-1)"),
    ]

    def __init__(self, title: str, entries: Sequence[PaletteEntry]) -> None:
        super().__init__()
        self._heading = title
        self._entries = self._found = entries
        self._cursor = 0
        self._top = 0
        self._list = Text(id="entries")

    def compose(self) -> ComposeResult:
        """The line to type in, and the entries."""
        with Vertical(id="dialog", classes="wide") as dialog:
            dialog.border_title = self._heading
            dialog.styles.height = ROWS + 3
            yield LineInput("type to search; ↑ ↓ and enter choose")
            yield self._list

    def on_resize(self) -> None:
        """Fill the list once its size is known."""
        self.call_after_refresh(self.action_jump, 0)

    def on_input_changed(self, event: LineInput.Changed) -> None:
        """Search again."""
        event.stop()
        self._found = matching(self._entries, event.value)
        self.action_end(-1)

    def on_input_submitted(self) -> None:
        """Choose the entry under the cursor."""
        if self._found:
            self.dismiss(self._found[self._cursor])

    def on_click(self, event: events.Click) -> None:
        """Choose the clicked entry. A click outside closes the palette."""
        index = self._top + event.screen_y - self._list.region.y
        if event.widget is self._list and index < len(self._found):
            self.dismiss(self._found[index])
        elif event.widget is self:
            self.dismiss()

    def on_mouse_scroll_down(self) -> None:
        """Move the cursor down."""
        self.action_jump(1)

    def on_mouse_scroll_up(self) -> None:
        """Move the cursor up."""
        self.action_jump(-1)

    def action_move(self, by: int) -> None:
        """Move the cursor. After the last entry comes the first."""
        self._show((self._cursor + by) % max(1, len(self._found)))

    def action_jump(self, by: int) -> None:
        """Move the cursor, at most to an end."""
        self._show(max(0, min(self._cursor + by, len(self._found) - 1)))

    def action_end(self, which: int) -> None:
        """Move the cursor to the first or the last entry."""
        self.action_jump(which * len(self._entries))

    def _show(self, cursor: int) -> None:
        rows = self._list.size.height or ROWS
        self._cursor = cursor
        self._top = min(max(self._top, cursor - rows + 1), cursor)
        width = widest(entry.title for entry in self._entries) + 1
        lines: list[Line] = []
        for index, entry in enumerate(self._found[self._top :][:rows], self._top):
            mark, tone = ("▸", "cursor") if index == cursor else (" ", "plain")
            lines.append(((f"{mark} {fit(entry.title, width)}", tone), (f" {entry.about}", "dim")))
        self._list.show(lines or [(("  nothing matches", "dim"),)])
