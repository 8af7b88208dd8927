"""The console application: it opens screens, and takes what is typed after a colon.

Promises: `q` closes the console from anywhere. Never: waits for a node.

Each class below it has one job, and knows only those before it:

    TerminalApp ─► ViewingApp ─► KeyInputApp ─► ActingApp ─► Console
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, ClassVar

from textual.binding import BindingType
from textual.screen import Screen

from kvctl.client.endpoints import NoHome
from kvctl.client.errors import Invalid, KvError, Refused
from kvctl.console import keymap
from kvctl.console.acting import ActingApp
from kvctl.console.actions import Runner, problem_text, typed_action
from kvctl.console.completion import Commands, Completer
from kvctl.console.model.asker import Asker, Mute
from kvctl.console.model.feeds import Feed
from kvctl.console.model.writes import Writes
from kvctl.console.page import Page
from kvctl.console.screens import SCREENS, SUBPAGES
from kvctl.console.screens.contexts import ContextsPage
from kvctl.console.screens.item import ItemPage
from kvctl.console.screens.key import KeyPage
from kvctl.console.screens.keys import Keys
from kvctl.console.screens.node import NodePage
from kvctl.console.terminalapp import SETTLE_S, settle
from kvctl.console.text.help import help_lines
from kvctl.console.themes import DAY, NIGHT, save_theme
from kvctl.console.traffic import Traffic
from kvctl.console.widgets.dialogs import TextDialog
from kvctl.console.widgets.editor import ValueEditor
from kvctl.console.widgets.palette import Palette, PaletteEntry
from kvctl.console.widgets.screennames import MORE, ScreenNames
from kvctl.local.dotlog import forget_dots
from kvctl.operate.browse import KeySearch
from kvctl.operate.permissions import permissions_of
from kvctl.target import Target, named_target
from kvnode.config import DATABASES
from kvnode.protocol.rules import Role

if TYPE_CHECKING:
    from kvctl.local.cluster import Cluster

PERMISSIONS_S = 15.0
"""How often the nodes are asked what the identity may do."""
HELP_CELLS_MAX = 104
"""The width of the help: that of a wide dialog without its frame and its scroll bar."""


class Console(ActingApp):
    """The application. To its pages it is a `Board`."""

    TITLE = "kvctl"
    CSS_PATH = "console.tcss"
    ENABLE_COMMAND_PALETTE = False  # the console has its own
    BINDINGS: ClassVar[list[BindingType]] = keymap.bindings(keymap.APP_KEYS)
    DEFAULT_MODE = "overview"

    def __init__(
        self,
        feed: Feed,
        *,
        readonly: bool = False,
        runner: Runner | None = None,
        asker: Asker | None = None,
        cluster: Cluster | None = None,
        commands: Commands | None = None,
        traffic: Traffic | None = None,
    ) -> None:
        """`runner` runs commands and `asker` sends questions to the cluster. `cluster` is set for a
        cluster on this machine, whose logs can be read.
        `commands` names the words that can follow in a kvctl command. `traffic` runs a
        load; without it the console offers none.
        """
        super().__init__(feed, readonly=readonly, runner=runner or Runner(), traffic=traffic)
        for name, page in SCREENS.items():
            self.add_mode(name, partial(page, self))
        self.cluster = cluster
        self.asker = asker or Mute()
        self.writes = Writes()
        self.completer = Completer(lambda: self.view, commands)
        self.first_screen = ""
        """The screen to open in place of the overview."""
        self.may_switch = False
        """Whether `:ctx` may leave this cluster."""
        self.asks_permissions = False
        """Whether to ask the nodes what this console's identity may do."""
        self.next_target: Target | None = None
        """The cluster to show next, after `:ctx` has closed this console."""
        self._opened: set[str] = set()
        self._before = ""

    def on_mount(self) -> None:
        """Set up the keys, and start the feed."""
        self._fit_terminal()
        self.delay_update()  # the first page is painted once, when it is complete
        self._load_keymap()
        self._start_feed()
        if self.asks_permissions:
            self.run_worker(self._follow_permissions(), group="permissions")
        if self.first_screen:
            self.call_later(self.action_go, self.first_screen)
        if not self.is_headless:
            self.call_after_refresh(settle)

    async def _follow_permissions(self) -> None:
        """Roles change while the nodes run, and nodes restart with other flags."""
        while True:
            with suppress(KvError):
                answer = await self.asker.ask(permissions_of)
                self.permissions = answer or self.permissions
            only_reads = self.permissions.role is Role.READ
            self.state.reader = self.permissions.identity if only_reads else ""
            self._renew()
            await asyncio.sleep(PERMISSIONS_S)

    async def on_unmount(self) -> None:
        """Finish the confirmed writes, and stop the running commands and the feed."""
        await self.writes.finished()
        self.runner.interrupt()
        if self.traffic is not None:
            self.traffic.stop()
        self.feed.stop()

    def action_go(self, name: str) -> None:
        """Open a screen by its name. If it is open, go back from its sub-pages to the screen itself."""
        if self.current_mode != name:
            self._before = self.current_mode
            self.switch_mode(name)
            if name not in self._opened and not self.is_headless:
                self._opened.add(name)
                self.set_timer(SETTLE_S, settle)
            return
        self._close_subpages()

    def show_screen(self, screen: str) -> None:
        """Open a screen for a lesson or a story, in place of this one. It never runs a command."""
        self._close_subpages()
        if isinstance(self.screen, Page):
            self.screen.reset()
        word, _, key = screen.partition(" ")
        if word == "key":  # both are about the replicas
            self.push_screen(KeyPage(self, os.fsencode(key), replicas=True))
        elif not self._open_screen(screen):
            self.say(f"there is no screen {screen!r}", "warn")

    def _close_subpages(self) -> None:
        while len(self.screen_stack) > 1:
            self.pop_screen()

    def on_screen_names_chosen(self, event: ScreenNames.Chosen) -> None:
        """Open the screen whose name was clicked."""
        if event.name == MORE:
            self.action_command_palette()
        else:
            self.action_go(event.name)

    def action_last(self) -> None:
        """Open the screen that was open before."""
        if self._before:
            self.action_go(self._before)

    def action_leave(self) -> None:
        """Close the prompt, or remove the filter, or go back to the previous page."""
        screen = self.screen
        if isinstance(screen, Page) and screen.end_prompt():
            return
        if len(self.screen_stack) > 1:
            self.pop_screen()

    def action_prompt(self, kind: str) -> None:
        """Open the prompt for a command or a filter."""
        if isinstance(self.screen, Page):
            self.screen.prompt(kind)

    def action_help(self) -> None:
        """Show the keys of this page, and what its words mean."""
        if isinstance(self.screen, Page):
            width = min(self.size.width - 6, HELP_CELLS_MAX)
            self.push_screen(TextDialog("Help", help_lines(self.screen, self.screen.NAME, width)))

    @property
    def _is_viewer(self) -> bool:
        return self.is_web or (self.state.readonly and self.feed.replay is None)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        """Return False for keys that would do nothing here. They are neither shown nor listed."""
        if action == "suspend_process" and self._is_viewer:
            return False  # it would hand a shell to the viewer
        if action == "command_palette" and not isinstance(self.screen, Page | TextDialog):
            return False  # a dialog would stay behind, and take the keys when its screen returns
        if action == "quit" and isinstance(self.screen, ValueEditor):
            return False  # it may have unsaved text
        return super().check_action(action, parameters)

    def action_copy(self) -> None:
        """Copy the command for the item under the cursor."""
        subject = self.screen.subject() if isinstance(self.screen, Page) else None
        if subject is not None:
            self.copy_to_clipboard(subject.line)
            self.say(f"copied: {subject.line}", "accent")

    def action_command_palette(self) -> None:
        """Open the palette."""
        self._offer("Screens and actions", [*self._palette_entries(self.screen)])

    def _offer(self, title: str, entries: list[PaletteEntry]) -> None:
        def run(entry: PaletteEntry | None) -> None:
            if entry is not None:
                self.call_later(entry.run)

        self.push_screen(Palette(title, entries), run)

    def choose_theme(self, name: str) -> None:
        """Use a theme, and keep it unless the user is a viewer, who may write no file."""
        self.theme = name
        if not self._is_viewer:
            try:
                save_theme(name)
            except (OSError, NoHome) as error:
                self.say(f"the theme cannot be kept for the next start: {error}", "warn")

    def _palette_entries(self, screen: Screen[object]) -> Iterable[PaletteEntry]:
        """List all screens, the themes, and the actions of this page."""
        listed = {"command_palette"}
        for tab in keymap.SCREEN_TABS:
            listed.add(f"go('{tab.name}')")
            title = f"{tab.shown_as} {tab.name}".strip().capitalize() + f" ({tab.number})"
            yield PaletteEntry(title, tab.about, partial(self.action_go, tab.name))
        word, other = ("Light", DAY) if self.current_theme.dark else ("Dark", NIGHT)
        yield PaletteEntry(
            f"{word} theme", "the choice is kept", partial(self.choose_theme, other.name)
        )
        themes = [
            PaletteEntry(name, "", partial(self.choose_theme, name))
            for name in self.available_themes
        ]
        yield PaletteEntry(
            "Theme", "choose among all themes", partial(self._offer, "Themes", themes)
        )
        for active in screen.active_bindings.values():
            binding = active.binding
            ours = binding.id and active.enabled and active.node in (screen, self)
            if ours and binding.action not in listed:
                title = f"{binding.description} ({self.get_key_display(binding)})"
                yield PaletteEntry(title, binding.tooltip, partial(self.simulate_key, binding.key))

    def command(self, text: str) -> None:
        """Run what the user typed after a colon: a screen, a key or node to open, or a kvctl
        command.
        """
        try:
            self._command(text)
        except KvError as error:
            self.say(problem_text(error), "bad")

    def _open_screen(self, text: str) -> bool:
        """Open a screen, perhaps with a filter, or a key or a node. False if the text names none."""
        word, _, rest = text.partition(" ")
        if rest[:1] in ("", "/"):
            word = next(
                (t.name for t in keymap.SCREEN_TABS if t.label.lower() == word.lower()), word
            )
        if word in SCREENS and not rest:
            self.action_go(word)
        elif word in SCREENS and rest.startswith("/"):
            self.action_go(word)
            self.call_after_refresh(self._filter, rest[1:])
        elif word in SUBPAGES and rest[:1] in ("", "/"):
            self.push_screen(SUBPAGES[word](self))
            self.call_after_refresh(self._filter, rest[1:])
        elif word == "key" and rest:
            self.push_screen(KeyPage(self, rest.encode("utf-8", "surrogateescape")))
        elif word == "node" and rest and self.view.row(rest) is not None:
            self.push_screen(NodePage(self, rest))
        else:
            return False
        return True

    def _command(self, text: str) -> None:
        if self._open_screen(text):
            return
        word, _, rest = text.partition(" ")
        if word in ("q", "quit", "exit"):
            self.exit()
        elif word == "item" and rest.strip():
            self.push_screen(ItemPage(self, *typed_action(text).argv[1:]))
        elif word == "help" and not rest:
            self.action_help()
        elif word == "table" and rest.strip():
            self.state.table = rest.strip()
            self._close_subpages()
            self.action_go("keys")
            self.call_after_refresh(self._search, KeySearch(table=self.state.table))
        elif word == "ctx":
            self._switch_cluster(rest.strip())
        elif word == "db":
            self._switch_database(rest.strip())
        else:
            self.act(typed_action(text), show=True)

    def _switch_cluster(self, name: str) -> None:
        if not self.may_switch:
            raise Refused("this console cannot leave its cluster")
        if not name:
            self.push_screen(ContextsPage(self))
            return
        self.next_target = named_target(name)
        forget_dots()
        self.exit()

    def _switch_database(self, number: str) -> None:
        if number not in map(str, range(DATABASES)):
            raise Invalid(f":db takes a number from 0 to {DATABASES - 1}, not {number!r}")
        if self.runner.target is None:
            raise Refused("a recording has no databases")
        self.state.db, self.state.table = int(number), None
        self._close_subpages()
        self.runner.target = self.asker.target = self.runner.target.in_database(self.state.db)
        self._forget_check()
        if self.traffic is not None:
            self.traffic.stop()
        self.say(f"screens and commands now use database {number}", "good")

    def browse(self, db: int, prefix: bytes) -> None:
        """List the keys of a database that have a prefix."""
        if db != self.state.db:
            self._switch_database(str(db))
        self.state.table = None
        self._close_subpages()
        self.action_go("keys")
        self.call_after_refresh(self._search, KeySearch(prefix))

    def _search(self, search: KeySearch) -> None:
        self._close_subpages()
        if isinstance(self.screen, Keys):
            self.screen.search(search)

    def _filter(self, text: str) -> None:
        if isinstance(self.screen, Page):
            self.screen.filter(text)
