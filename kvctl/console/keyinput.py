"""How keys and pastes reach the console's widgets, and which key the user has chosen for an action.

Promises: keys act in the order in which they were typed; a paste arrives whole, or not at all.
Never: hands a key to a screen that is not ready for it.
"""

from __future__ import annotations

import asyncio
from functools import partial

from textual import events
from textual.binding import Binding
from textual.widgets import Input

from kvctl.client.endpoints import home
from kvctl.client.errors import Invalid
from kvctl.console import keymap
from kvctl.console.keyqueue import KeyQueue
from kvctl.console.model.feeds import Feed
from kvctl.console.page import Page
from kvctl.console.screens import SCREENS, SUBPAGES
from kvctl.console.screens.key import KeyPage
from kvctl.console.terminalapp import SETTLE_S
from kvctl.console.viewing import ViewingApp
from kvctl.console.widgets.dialogs import Confirm, TextDialog
from kvctl.console.widgets.editor import EDITOR_BYTES_MAX, ValueEditor
from kvctl.console.widgets.prompt import LineInput
from kvctl.operate.editing import UNSAFE

PASTED_LINE_CHARS_MAX = 12_000


def paste_problem(text: str, *, lines: bool) -> str:
    """Why a field of one line, or the editor for several `lines`, cannot take a text."""
    most = EDITOR_BYTES_MAX if lines else PASTED_LINE_CHARS_MAX
    if len(text) > most:
        return f"has more than {most:,} characters"
    if UNSAFE.search(text):
        return "has control characters, or is not UTF-8"
    return "has several lines" if "\n" in text and not lines else ""


def default_keys() -> dict[str, str]:
    """The id of each action that `keys.toml` may name -> its keys."""
    keys = (*keymap.TABLE_KEYS, *keymap.PANE_KEYS, *keymap.PAGE_KEYS, *keymap.REPLAY_KEYS)
    found = {key.id: key.keys for key in (*keys, *keymap.APP_KEYS)}
    owners: list[type] = [KeyPage, ValueEditor, *(SCREENS | SUBPAGES).values()]
    for owner in owners:
        own = vars(owner).get("BINDINGS", ())
        found |= {each.id: each.key for each in own if isinstance(each, Binding) and each.id}
    return found


class KeyInputApp(ViewingApp):
    """Queues the keys, and knows their bindings."""

    def __init__(self, feed: Feed, *, readonly: bool) -> None:
        super().__init__(feed, readonly=readonly)
        self._keys = default_keys()
        """The keys of all actions, by their ids."""
        self._turns = KeyQueue(self, self._deliver, self._takes_keys)

    def _load_keymap(self) -> None:
        """Bind the keys of `keys.toml`, and those of a replay."""
        own: dict[str, str] = {}
        try:
            own = keymap.read_keymap(home() / "keys.toml", self.key_ids())
            self.set_keymap(own)
            taken = {key for keys in own.values() for key in keys.split(",")}
            lost = {key.id: "" for key in keymap.FAULT_KEYS if key.keys in taken}
            self._keys |= lost | own
        except Invalid as error:
            self.say(error.message, "bad")
        if self.feed.replay is not None:
            for key in keymap.REPLAY_KEYS:  # `bind` takes no id, so the keymap does not reach these
                keys = own.get(key.id, key.keys)
                shown = None if key.id in own else key.shown_as
                self.bind(keys, key.action, description=key.label, show=key.show, key_display=shown)

    def key_ids(self) -> set[str]:
        """Return the ids that `keys.toml` may name: those of all screens."""
        return set(default_keys())

    async def on_event(self, event: events.Event) -> None:
        """Queue keys and pastes, and handle every other event at once."""
        if isinstance(event, events.Key | events.Paste) and not event.is_forwarded:
            if not self._type_at_once(event):
                await self._turns.take(event)
        else:
            await super().on_event(event)

    def _type_at_once(self, event: events.Event) -> bool:
        """Put a character into the prompt or the palette, unless other keys wait before it. It
        cannot move the focus, so the next key need not wait for its effects.
        """
        line = self.focused if self._turns.is_idle and self._takes_keys() else None
        if isinstance(line, LineInput) and isinstance(event, events.Key) and event.is_printable:
            line.replace(event.character or "", *line.selection)
            return True
        return False

    def _takes_keys(self) -> bool:
        """False while a screen is being built, the editor reads its value, or a `y` waits for its
        check: the keys behind that are meant for the page, unless they take it back.
        """
        if not self.screen_stack:
            return False
        if isinstance(self.screen, ValueEditor):
            return not self.screen.is_reading
        if isinstance(self.screen, Confirm) and self.screen.has_early_yes:
            waiting = self._turns.waiting
            return "escape" in waiting or waiting[:1] == ["n"]
        return self.screen.is_mounted

    async def _until_typing_ends(self) -> None:
        """A dialog that opened by itself would take the rest of the user's text for commands."""
        while isinstance(self.focused, Input) or not isinstance(self.screen, Page | TextDialog):
            await asyncio.sleep(SETTLE_S)

    async def _deliver(self, event: events.Event) -> None:
        """Hand a key to its widget. A paste arrives whole, or not at all."""
        if isinstance(event, events.Paste):
            editor = self.screen if isinstance(self.screen, ValueEditor) else None
            text = event.text.replace("\r\n", "\n").replace("\r", "\n")
            event.text = text if editor else text.strip("\n")
            if problem := paste_problem(event.text, lines=editor is not None):
                tell = editor.warn if editor else partial(self.say, tone="bad")
                tell(f"Nothing was pasted: the text {problem}.")
                return
        await super().on_event(event)
