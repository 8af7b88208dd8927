"""The line above the keys: the names of the main screens, and "more" for a list of all.

Promises: the open screen is in brackets; a click on a name opens that screen. Never: is wider than
the terminal: names shrink to their numbers.
"""

from __future__ import annotations

from textual import events
from textual.message import Message
from textual.strip import Strip

from kvctl.console.keymap import SCREEN_TABS, ScreenTab
from kvctl.console.widgets.tones import Span, Toned

MORE = "more"
FORMS = (" {key} {name} ", " {key} {name}", " {key}{name}")
"""The forms of a name, from the widest on."""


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
    end = 3 if text.startswith(" ^") else 2
    return ((text[:end], "accent"), (text[end:], tone))


def places(here: str, width: int) -> list[tuple[str, Span]]:
    """Return the name and the text of each screen, in the longest form that fits."""
    main = [tab for tab in SCREEN_TABS if tab.is_main or tab.name == here]
    numbered = [tab for tab in SCREEN_TABS if tab.number.isdigit() or tab.name == here]
    more = (MORE, (f" ^p {MORE}", "dim"))
    lines = [[*(_place(tab, form, here) for tab in main), more] for form in FORMS]
    lines += [[_place(tab, " {key}", here) for tab in tabs] for tabs in (SCREEN_TABS, numbered)]
    fitting = (line for line in lines if sum(len(text) for _, (text, _) in line) <= width)
    return next(fitting, lines[-1])


def _place(tab: ScreenTab, form: str, here: str) -> tuple[str, Span]:
    if tab.name == here:
        gap = "" if form.endswith(" ") else " "
        return tab.name, (f"{gap}[{tab.number} {tab.label}]", "head")
    name = tab.label.removeprefix(tab.number) if form == FORMS[-1] else tab.label
    return tab.name, (form.format(key=tab.number, name=name), "dim")
