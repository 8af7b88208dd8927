"""The bottom line: the most useful keys of the page, as many as fit. A click on one presses it.

Promises: help and quit are always there. Never: makes a widget for each key: ten new widgets at
every change of focus cost more than the rest of the page.
"""

from __future__ import annotations

from rich.cells import cell_len
from rich.segment import Segment
from textual import events
from textual.binding import ActiveBinding
from textual.screen import Screen
from textual.strip import Strip

from kvctl.console.widgets.tones import Toned

LAST = ("help", "quit")
"""The actions at the right end of the line."""
REPLAY, HOLD = "replay(", "hold"
"""The actions with which the line of a replay begins."""


class KeyBar(Toned):
    """The keys of the page on top."""

    def __init__(self, first: tuple[str, ...] = ()) -> None:
        """`first` has the ids of the keys with which the line begins."""
        super().__init__(id="keys-line")
        self._ranks: dict[str | None, int] = {key: rank for rank, key in enumerate(first)}
        self._places: list[tuple[int, int, str]] = []
        """For each key, its first cell, the cell after its last, and the key itself."""
        self._only: tuple[tuple[str, str], ...] = ()

    def show_only(self, keys: tuple[tuple[str, str], ...]) -> None:
        """Show these keys and their labels in place of the page's. With none, show the page's again."""
        if keys != self._only:
            self._only = keys
            self.refresh()

    def on_mount(self) -> None:
        """Redraw the line when the keys of the page change."""
        self.screen.bindings_updated_signal.subscribe(self, self._changed)

    def _changed(self, screen: Screen[object]) -> None:
        self.refresh()

    def render_line(self, y: int) -> Strip:
        """Draw the keys."""
        width = self.size.width
        shown: dict[str, ActiveBinding] = {}
        bound = self.screen.active_bindings.values()
        is_replay = any(active.binding.action.startswith(REPLAY) for active in bound)
        for active in bound:
            is_shown = active.binding.show or (is_replay and active.binding.action == HOLD)
            if is_shown and active.enabled:
                shown.setdefault(active.binding.action, active)
        ends = [shown.pop(action) for action in LAST if action in shown]
        right = [(self._called(a), a.binding.description, a.binding.key) for a in ends]
        if self._only:
            shown, right = {}, [(key, label, key) for key, label in self._only]
        room = width - sum(cell_len(name) + cell_len(text) + 3 for name, text, _ in right)
        parts: list[Segment] = []
        self._places = []
        at = 0
        for active in sorted(shown.values(), key=self._rank):
            name, text = self._called(active), _described(active)
            if at + cell_len(name) + cell_len(text) + 3 > room:
                break
            at = self._put(parts, at, name, text, active.binding.key)
        parts.append(Segment(" " * max(0, room - at)))
        at = max(at, room)
        for name, text, key in right:
            at = self._put(parts, at, name, text, key)
        return self.painted(Strip(parts).adjust_cell_length(width))

    def _rank(self, active: ActiveBinding) -> int:
        if active.binding.action.startswith((REPLAY, HOLD)):
            return -1
        return self._ranks.get(active.binding.id, len(self._ranks))

    def _put(self, parts: list[Segment], at: int, name: str, text: str, key: str) -> int:
        size = cell_len(name) + cell_len(text) + 3
        parts += [Segment(f" {name} ", self.tone("head")), Segment(f"{text} ", self.tone("plain"))]
        self._places.append((at, at + size, key))
        return at + size

    def _called(self, active: ActiveBinding) -> str:
        return active.binding.key_display or self.app.get_key_display(active.binding)

    def on_click(self, event: events.Click) -> None:
        """Press the clicked key."""
        for first, last, key in self._places:
            if first <= event.x < last:
                self.app.simulate_key(key)
                return


def _described(active: ActiveBinding) -> str:
    """Return what a key does. Enter names what it opens here."""
    opens = getattr(active.node, "opens", "") if active.binding.action == "open" else ""
    return f"{active.binding.description} {opens}".rstrip()
