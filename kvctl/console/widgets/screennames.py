"""The line above the keys: the names of all screens.

Promises: the open screen is in brackets; a click on a name opens that screen. Never: is wider than
the terminal: names shrink to their numbers.
"""

from __future__ import annotations

from textual import events
from textual.message import Message
from textual.strip import Strip

from kvctl.console.keymap import SCREEN_TABS
from kvctl.console.widgets.tones import Span, Toned

ROOMY, TIGHT, BARE = " {0.number} {0.name} ", " {0.number}{0.name}", " {0.number}"
FORMS = ((ROOMY, None), (TIGHT, 8), (TIGHT, 3), (TIGHT, 1), (TIGHT, 0), (BARE, None), (BARE, 0))
"""From the widest on: the form of a name, and the length of one whose key is its first letter."""


class ScreenNames(Toned):
    """One line with the names of the screens."""

    class Chosen(Message):
        """The user has clicked on the name of a screen."""

        def __init__(self, name: str) -> None:
            super().__init__()
            self.name = name

    def __init__(self) -> None:
        super().__init__(id="last")
        self._here = ""

    def show(self, here: str) -> None:
        """Show the names. `here` is the open screen."""
        if here != self._here:
            self._here = here
            self.refresh()

    def render_line(self, y: int) -> Strip:
        """Draw the line."""
        width = self.size.width
        line = [part for _, cell in places(self._here, width) for part in _numbered(cell)]
        return self.painted(self.strip(line, width))

    def on_click(self, event: events.Click) -> None:
        """Open the screen whose name was clicked."""
        at = 0
        for name, cell in places(self._here, self.size.width):
            at += len(cell[0])
            if event.x < at:
                self.post_message(self.Chosen(name))
                return


def _numbered(cell: Span) -> tuple[Span, ...]:
    """Tell the number of a screen from its name, also where no blank is between them."""
    text, tone = cell
    if tone == "head":
        return (cell,)
    return ((text[:2], "accent"), (text[2:], tone))


def places(here: str, width: int) -> list[tuple[str, Span]]:
    """Return the name and the text of each screen, in the longest form that fits."""
    found: list[tuple[str, Span]] = []
    for form, letters in FORMS:
        gap = " " if form == TIGHT else ""  # the names have no blank after them there
        found = []
        for tab in SCREEN_TABS:
            text, title = form.format(tab), f"{tab.number} {tab.name}"
            if letters is not None and tab.number.isalpha():
                title = tab.name.capitalize()[: letters or int(tab.name == here)]
                text = f" {title}".rstrip()
            found.append(
                (tab.name, (f"{gap}[{title}]", "head") if tab.name == here else (text, "dim"))
            )
        if sum(len(text) for _, (text, _) in found) <= width:
            break
    return found
