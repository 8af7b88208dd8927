"""The dialog in which a value is edited.

Promises: it gives back exactly the bytes that it was given, with the user's changes. If they cannot be
saved it stays open and says why, and it asks before it discards them. Never: writes by itself.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import ClassVar

from textual import work
from textual.app import ComposeResult
from textual.binding import BindingType
from textual.containers import Horizontal, Vertical
from textual.content import Content
from textual.screen import ModalScreen
from textual.widgets import Button, Static, TextArea

from kvctl.client.errors import KvError
from kvctl.console.keymap import Key, bindings
from kvctl.console.widgets.dialogs import DIALOG_KEYS, said
from kvctl.console.widgets.tones import clean
from kvctl.operate.editing import is_plain_text, with_escapes, without_escapes

EDITOR_BYTES_MAX = 100_000
"""A larger value makes typing slow, and is left to `kvctl edit`."""
ESCAPES = r" \xNN is one byte, and \\ a backslash."
SAVE = Key(id="save", keys="ctrl+s", action="save", label="Save", about="write the value")


class ValueEditor(ModalScreen[None]):
    """A text area with the buttons to save and to cancel."""

    BINDINGS: ClassVar[list[BindingType]] = bindings((SAVE, DIALOG_KEYS[0]), priority=True)

    def __init__(
        self, title: str, note: str, content: bytes, save: Callable[[bytes], Awaitable[None]]
    ) -> None:
        """`save` writes the result, or raises `KvError`."""
        super().__init__()
        self._escaped = not is_plain_text(content)
        self._title, self._save = title, save
        self._note = note + ESCAPES * self._escaped
        self._discardable = with_escapes(content) if self._escaped else content.decode()
        """The text that escape may drop without a warning."""
        self._area = TextArea(self._discardable, show_line_numbers=True, compact=True)
        self._saving = False

    def compose(self) -> ComposeResult:
        """Show the text, a note, and the buttons."""
        with Vertical(id="dialog", classes="wide"):
            yield self._area
            yield said(self._note, "note")
            with Horizontal(id="buttons"):
                yield Button("Cancel (esc)", id="cancel", compact=True)
                yield Button("Save (ctrl+s)", id="do", compact=True)

    def on_mount(self) -> None:
        """Put the focus into the text."""
        self.query_one("#dialog").border_title = Content(clean(self._title))
        self._area.cursor_blink = False
        self.set_focus(self._area)

    def warn(self, text: str) -> None:
        """Show a problem in place of the note."""
        for note in self.query(".note").results(Static):
            note.update(Content(clean(text)))
            note.add_class("wrong")

    def on_button_pressed(self, event: Button.Pressed) -> None:
        """Save, or cancel."""
        if event.button.id == "do":
            self.action_save()
        else:
            self.action_cancel()

    def action_save(self) -> None:
        """Write the text, unless that is under way."""
        if not self._saving:
            self._saving = self._area.read_only = True
            self._write(self._area.text)

    @work
    async def _write(self, text: str) -> None:
        try:
            await self._save(without_escapes(text) if self._escaped else text.encode())
        except KvError as error:
            outcome = "It may have been saved" if error.applied == "maybe" else "Not saved"
            self.warn(f"{outcome}: {error.message}")
        else:
            self._discardable = text
            if self.is_active:
                self.dismiss()
        self._saving = self._area.read_only = False

    def action_cancel(self) -> None:
        """Close the editor. Changes are dropped only at the second attempt."""
        if self._saving:
            return
        if self._area.text == self._discardable:
            self.dismiss()
        else:
            self._discardable = self._area.text
            self.warn("You have unsaved changes. Press esc again to discard them.")
