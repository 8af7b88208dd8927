"""The line for commands and filters, and above it the words that can follow.

Promises: the focus stays in the line until it is closed, whatever key is pressed, so typed letters
are never keys of the page; tab completes, up and down bring back earlier lines. Never: runs a
command.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, ClassVar

from textual import events, work
from textual.binding import BindingType
from textual.geometry import Offset, Region, Size
from textual.message import Message
from textual.reactive import Reactive
from textual.strip import Strip
from textual.widgets import Input

from kvctl.console.completion import Completer, Offer, completed, typed
from kvctl.console.keymap import PROMPT_KEYS, bindings
from kvctl.console.widgets.tones import Cell, Toned, width_of

COMMAND, FILTER = "command", "filter"


class Offers(Toned):
    """The words that can follow, on one line, and what the chosen one means."""

    def __init__(self) -> None:
        super().__init__(id="offers")
        self._offers: tuple[Offer, ...] = ()
        self._chosen = -1

    def show(self, offers: Sequence[Offer], chosen: int = -1) -> None:
        """Show these words. `chosen` is the place of the one in the line."""
        if (tuple(offers), chosen) != (self._offers, self._chosen):
            self._offers, self._chosen = tuple(offers), chosen
            self.refresh()

    def render_line(self, y: int) -> Strip:
        """Draw as many words as there is room for, from the chosen one on if it is far behind."""
        width = self.size.width
        only = 0 if len(self._offers) == 1 else self._chosen
        about = self._offers[only].about if only >= 0 and self._offers else ""
        room = width - (min(width_of(about) + 2, width // 2) if about else 0)
        first = self._first(room)
        line: list[Cell] = [("‹ " if first else " ", "dim")]
        for place, offer in enumerate(self._offers[first:], first):
            line.append((offer.text, "cursor" if place == self._chosen else "accent"))
            line.append("  ")
        strip = self.strip(line, room)
        told = self.strip(["  ", (about, "dim")], width - room) if about else Strip([])
        return self.painted(Strip.join([strip, told]))

    def _first(self, room: int) -> int:
        """The first word to show, so that the chosen one is among them."""
        first = 0
        while first < self._chosen and (
            sum(width_of(offer.text) + 2 for offer in self._offers[first : self._chosen + 1])
            >= room - 2
        ):
            first += 1
        return first


class LineInput(Input, Toned):
    """An input of a fixed size, in which a character costs neither a layout nor new styles."""

    virtual_size = Reactive(Size(0, 0), layout=False, repaint=False)

    def __init__(self, placeholder: str = "", id: str | None = None) -> None:
        super().__init__(placeholder=placeholder, id=id, compact=True, validate_on=())
        self.cursor_blink = False

    def scroll_to_region(self, region: Region, **options: Any) -> Offset:
        """Follow the cursor unless it is plainly in sight."""
        if not self.scroll_x and region.right < self.container_size.width // 2:
            return Offset()
        return super().scroll_to_region(region, **options)

    def render_line(self, y: int) -> Strip:
        """Draw text that is being typed at its end. Textual draws the rarer states."""
        text, width = self.value, self.size.width
        is_at_end = self.selection == (len(text), len(text))
        if y or not (is_at_end and self.has_focus and 0 < width_of(text) < width) or self.scroll_x:
            return super().render_line(y)
        rest = self._suggestion[len(text) :] or " "
        return self.painted_line((text, (rest[0], "ground on plain"), (rest[1:], "dim")), width)


class Prompt(LineInput):
    """The input line for commands and filters. It is hidden until the user opens it."""

    BINDINGS: ClassVar[list[BindingType]] = bindings(PROMPT_KEYS)

    def __init__(self, completer: Completer) -> None:
        super().__init__(id="prompt")
        self.kind = ""
        self._completer = completer
        self._steps = 0
        """How many lines the user has gone back."""
        self._draft = ""
        """What was typed before the user went back."""
        self._turn: tuple[str, list[Offer], int] | None = None
        """The line, the offers and the place of the last one, while tab goes through them."""

    def check_message_enabled(self, message: Message) -> bool:
        """Only a filter has an effect while it is typed."""
        is_unused = isinstance(message, Input.Changed) and self.kind != FILTER
        return not is_unused and super().check_message_enabled(message)

    def check_consume_key(self, key: str, character: str | None) -> bool:
        """Return whether a key is typed. Textual does not know that the slash is a character, and
        would show it as a key of the page.
        """
        return key == "slash" or super().check_consume_key(key, character)

    def ask(self, kind: str, hint: str) -> None:
        """Show the prompt and give it the focus. `kind` is `command` or `filter`."""
        self.kind, self._steps, self._turn = kind, 0, None
        self.value = ""
        self.placeholder = hint
        self.screen.add_class(f"asks-{kind}")
        self.focus()
        self._completer.forget_offers()
        self._look_up()

    def end(self) -> None:
        """Hide the prompt. What was typed can be brought back."""
        if self.kind == COMMAND:
            self._completer.remember(self.value.strip())
        self.screen.remove_class(f"asks-{self.kind}")
        self.kind = ""

    def on_blur(self, event: events.Blur) -> None:
        """Close the prompt if a click goes elsewhere: the next letters are for the page."""
        if self.kind and self.app.app_focus and self.screen.focused not in (self, None):
            self.end()

    def watch_value(self) -> None:
        """Show what can follow, in the same frame as the character."""
        self._look_up()

    def _look_up(self) -> None:
        if self.kind == COMMAND and (self._turn is None or self._turned() != self.value):
            self._turn = None
            offers = self._completer.known_offers(self.value)
            if offers is None:
                self._ask_for_offers(self.value)
            else:
                self._suggest(offers)

    @work(exclusive=True, group="offers")
    async def _ask_for_offers(self, line: str) -> None:
        offers = await self._completer.offers(line)
        if (self.kind, self.value, self._turn) == (COMMAND, line, None):
            self._suggest(offers)

    def _suggest(self, offers: Sequence[Offer]) -> None:
        """List the offers, and show the rest of the line in grey: that of the newest earlier line, or
        else the first offer.
        """
        line = self.value
        self._shown(offers)
        whole = self._completer.begun(line)
        if whole is None and offers and line.strip():
            whole = line[: typed(line).start] + offers[0].text
        if whole is not None:
            self._suggestion = whole

    def _shown(self, offers: Sequence[Offer], chosen: int = -1) -> None:
        if (
            self.screen.is_current and self.app.is_running
        ):  # its page may have been closed while the words were looked up
            self.screen.query_one(Offers).show(offers, chosen)

    async def action_complete(self, by: int) -> None:
        """Complete the word; where several fit, go to the next one."""
        if self.kind != COMMAND:
            return
        if self._turn is None or self._turned() != self.value:
            offers = await self._completer.offers(self.value)
            longer = completed(self.value, offers)
            if longer != self.value or len(offers) < 2:
                self._set(longer)
                return
            self._turn = (self.value, offers, -1 if by > 0 else 0)
        line, offers, at = self._turn
        self._turn = (line, offers, (at + by) % len(offers))
        self._set(self._turned())
        self._shown(offers, self._turn[2])

    def _turned(self) -> str:
        """Return the line with the offer to which tab has gone."""
        assert self._turn is not None
        line, offers, at = self._turn
        return line[: typed(line).start] + offers[at].text if at >= 0 else line

    def action_recall(self, by: int) -> None:
        """Bring back an earlier line, or a later one."""
        if self.kind != COMMAND:
            return
        if not self._steps:
            self._draft = self.value
        steps = max(0, self._steps + by)
        line = self._completer.recalled(steps) if steps else self._draft
        if line is not None:
            self._steps = steps
            self._set(line)

    def _set(self, line: str) -> None:
        self.value = line
        self.cursor_position = len(line)
