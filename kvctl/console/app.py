"""The console application: it receives views, shows them on the page on top, and runs commands.

Promises: views arrive as messages from the thread of the feed; every change outside the data browser
is a kvctl command, and its result is shown; `q` closes the console from anywhere. Never: waits for a
node; changes anything when it is read-only.

    Feed ─► NewView ─► page on top              key ─► Action ─► confirmation ─► kvctl ... ─► message
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
from collections.abc import Iterable
from functools import partial
from time import monotonic
from typing import TYPE_CHECKING, ClassVar

from rich.console import RenderableType
from textual import events, work
from textual.app import App, ScreenStackError
from textual.binding import Binding, BindingType
from textual.driver import Driver
from textual.drivers.linux_driver import LinuxDriver
from textual.message import Message
from textual.screen import Screen
from textual.widgets import Input

from kvctl.client.endpoints import NoHome, home
from kvctl.client.errors import Invalid, KvError, Refused
from kvctl.console import keymap
from kvctl.console.actions import Action, Runner, error_of, typed_action
from kvctl.console.completion import Commands, Completer
from kvctl.console.keyactions import edit_key
from kvctl.console.keyqueue import KeyQueue
from kvctl.console.model.asker import Asker, Mute
from kvctl.console.model.feeds import Feed
from kvctl.console.model.view import ClusterView
from kvctl.console.model.writes import Writes
from kvctl.console.page import Page
from kvctl.console.screens import SCREENS, SUBPAGES
from kvctl.console.screens.contexts import ContextsPage
from kvctl.console.screens.item import ItemPage
from kvctl.console.screens.key import KeyPage
from kvctl.console.screens.keys import Keys
from kvctl.console.screens.node import NodePage
from kvctl.console.terminal import TolerantDriver
from kvctl.console.text.help import help_lines
from kvctl.console.text.status import State
from kvctl.console.themes import DAY, NIGHT, SIXTEEN, save_theme, saved_theme
from kvctl.console.traffic import LOAD, Traffic
from kvctl.console.widgets.dialogs import Confirm, Consequences, TextDialog
from kvctl.console.widgets.editor import EDITOR_BYTES_MAX, ValueEditor
from kvctl.console.widgets.palette import Palette, PaletteEntry
from kvctl.console.widgets.prompt import LineInput
from kvctl.console.widgets.screennames import MORE, ScreenNames
from kvctl.console.widgets.tones import Line, clean
from kvctl.effects import Invocation
from kvctl.local.dotlog import forget_dots
from kvctl.operate.browse import KeySearch
from kvctl.operate.editing import UNSAFE
from kvctl.target import Target, named_target
from kvnode.config import DATABASES
from kvnode.protocol.events import (
    CONSOLE_COMMAND,
    CONSOLE_COMMAND_FAILED,
    CONSOLE_LOAD_STOPPED,
    DEMO_STEP,
)
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.faultkinds import PARTITION
from kvnode.protocol.requests import Event

if TYPE_CHECKING:
    from kvctl.console.story import Story
    from kvctl.local.cluster import Cluster

TICK_S = 1.0
QUIET_MS = 1_400
SAID_S = 6.0
"""How long a message stays."""
CHECKED_S = 3.0
"""How long the result of a dry run counts."""
FAILED_S = 10.0
"""How long the reason for a failure stays. The events keep it."""
JOURNAL_EVENTS_MAX = 200
PASTED_LINE_CHARS_MAX = 12_000
ISOLATED_FOR = "5m"
"""Long enough for an experiment by hand."""
SETTLE_S = 0.5
"""By when a screen that was opened has its widgets."""
HELP_CELLS_MAX = 104
"""The width of the help: that of a wide dialog without its frame and its scroll bar."""


def settle() -> None:
    """Exclude everything that exists when a screen first stands from garbage collection. It lives
    until the console closes, and scanning it stopped the console for up to 110 ms, in the middle of
    a key press.
    """
    gc.freeze()
    gc.enable()


def problem_text(error: KvError) -> str:
    """An error and its advice in one line."""
    return f"{error.message} (next: {error.hint})" if error.hint else error.message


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


class NewView(Message):
    """The feed has made a new view."""

    def __init__(self, view: ClusterView) -> None:
        super().__init__()
        self.view = view

    def can_replace(self, message: Message) -> bool:
        """A newer view replaces one that still waits."""
        return isinstance(message, NewView)


class Console(App[None]):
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
        story: Story | None = None,
        commands: Commands | None = None,
        traffic: Traffic | None = None,
    ) -> None:
        """`runner` runs commands and `asker` sends questions to the cluster. `cluster` is set for a
        cluster on this machine, whose logs can be read; `story` for a demo that runs at the same
        time. `commands` names the words that can follow in a kvctl command. `traffic` runs a
        load; without it the console offers none.
        """
        super().__init__()
        self._load_theme()
        self._first_theme = self.theme
        """The theme for which the styles are parsed at the start; empty once another was used."""
        for name, page in SCREENS.items():
            self.add_mode(name, partial(page, self))
        self.feed = feed
        self.runner = runner or Runner()
        self.cluster = cluster
        self.story = story
        self.traffic = traffic
        self.asker = asker or Mute()
        self.writes = Writes()
        self.view = ClusterView()
        self.completer = Completer(lambda: self.view, commands)
        self.state = State(readonly=readonly or feed.replay is not None)
        self.state.recording, self.state.since_ms = feed.recording, feed.now_ms()
        self.state.db = self.runner.target.db if self.runner.target else 0
        self.state.context = self.runner.target.name if self.runner.target else ""
        self.first_screen = ""
        """The screen to open in place of the overview."""
        self.may_switch = False
        """Whether `:ctx` may leave this cluster."""
        self.next_target: Target | None = None
        """The cluster to show next, after `:ctx` has closed this console."""
        self._said: Line = ()
        self._said_until = 0.0
        self._checked: tuple[Action | None, Consequences, float] = (None, Consequences(), 0.0)
        """The last dry run, and until when it counts."""
        self._told = ""
        self._noted = 0
        self.journal: list[Event] = []
        """What was done in this console, as events."""
        self._opened: set[str] = set()
        self._before = ""
        self._keys = default_keys()
        """The keys of all actions, by their ids."""
        self._turns = KeyQueue(self, self._deliver, self._takes_keys)
        self.crash: Exception | None = None
        """The exception that ended the console, if one did."""
        self._own_loop: asyncio.AbstractEventLoop | None = None

    def _load_theme(self) -> None:
        for theme in (NIGHT, DAY, SIXTEEN):
            self.register_theme(theme)
        chosen = saved_theme()
        self.theme = chosen if chosen in self.available_themes else NIGHT.name
        self.stylesheet.set_variables(self.get_css_variables())

    def refresh_css(self, animate: bool = True) -> None:
        """Do not parse the styles a second time for the first theme, as Textual would."""
        if self.theme != self._first_theme:
            self._first_theme = ""
            super().refresh_css(animate)

    def on_load(self) -> None:
        """Start tasks lazily on every Python. From 3.12 on Textual starts them eagerly, and then an
        `Input` of the first page is mounted before that page is on the screen stack.
        """
        asyncio.get_running_loop().set_task_factory(None)

    def on_mount(self) -> None:
        """Set up the keys, and start the feed."""
        self._own_loop = asyncio.get_running_loop()
        has_sixteen = self.console.color_system == "standard" and not self.no_color
        if has_sixteen and self.theme == NIGHT.name and not self.is_headless:
            self.theme = SIXTEEN.name
        self.delay_update()  # the first page is painted once, when it is complete
        if os.environ.get("SSH_CONNECTION") or os.environ.get("SSH_TTY") or self.is_web:
            self.animation_level = "none"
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
                self.bind(keys, key.action, description=key.label, show=False, key_display=shown)
        self.feed.start(self.take_view)
        if self.first_screen:
            self.call_later(self.action_go, self.first_screen)
        self.set_interval(TICK_S, self._tick)
        # The shell has written on the terminal in the meantime.
        self.app_resume_signal.subscribe(self, lambda app: app.screen.refresh(layout=True))
        if not self.is_headless:
            self.call_after_refresh(settle)

    async def on_unmount(self) -> None:
        """Finish the confirmed writes, and stop the running commands and the feed."""
        await self.writes.finished()
        self.runner.interrupt()
        if self.traffic is not None:
            self.traffic.stop()
        self.feed.stop()

    def _handle_exception(self, error: Exception) -> None:
        """Close the console and keep the first exception, so that the command that started it can
        report the bug without a traceback on the screen. Later exceptions follow from the first.
        """
        if self.is_headless:
            super()._handle_exception(error)
        else:
            self.crash = self.crash or error
            self.exit(return_code=1)

    def panic(self, *renderables: RenderableType) -> None:
        """Treat a failure of one of Textual's threads as a crash. Textual would exit with 0."""
        if self.is_headless:
            return super().panic(*renderables)
        report = "".join(part.text for each in renderables for part in self.console.render(each))
        return self._handle_exception(RuntimeError(f"Textual has failed:\n{report}"))

    def get_driver_class(self) -> type[Driver]:
        """Read a terminal with a driver that no input can end."""
        driver = super().get_driver_class()
        return TolerantDriver if driver is LinuxDriver else driver

    def end_soon(self, code: int) -> None:
        """Close the console with this exit code. A signal handler or another thread may call this.
        Raises `SystemExit` if the console has not started yet.
        """
        if self._own_loop is None:
            raise SystemExit(code)
        with contextlib.suppress(RuntimeError):  # the loop has closed in the meantime
            self._own_loop.call_soon_threadsafe(partial(self.exit, return_code=code))

    def take_view(self, view: ClusterView) -> None:
        """Receive a view in the thread of the feed."""
        self.post_message(NewView(view))

    def key_for(self, key_id: str) -> str:
        """The key that the user presses for an action, for a message. Empty if there is none."""
        if key_id == "traffic" and self.traffic is None:
            return ""
        return self._keys[key_id]

    def key_ids(self) -> set[str]:
        """Return the ids that `keys.toml` may name: those of all screens."""
        return set(default_keys())

    # ---- views -----------------------------------------------------------------------------

    def now_ms(self) -> int:
        """The time from which ages are counted."""
        return self.feed.now_ms()

    def picture_ms(self) -> int:
        """The time by which drawings move. It stands still while the display is frozen."""
        return self.view.at_ms if self.state.held else self.now_ms()

    def traffic_line(self, *, invite: bool) -> Line:
        """The counts of the console's own load. With `invite`, an idle cluster names its key."""
        if self.traffic is None or self.state.readonly:
            return ()
        idle = invite and self.view.point.ops_s == 0
        return self.traffic.line(self._keys["traffic"], self.size.width, idle=idle)

    def on_new_view(self, message: NewView) -> None:
        """Show a new view, unless the display is paused."""
        self.state.notice = self.feed.notice
        self._read_story()
        if not self.state.held or self.feed.replay is not None:
            self.view = message.view
        self._renew()

    def _tick(self) -> None:
        """Let ages grow while no view arrives."""
        if self.now_ms() - self.view.at_ms > QUIET_MS:
            self._renew()

    def _renew(self) -> None:
        self.state.position = self.feed.replay.position if self.feed.replay is not None else None
        self.state.recording = self.feed.recording
        # A view may arrive before the first screen is made, or after the last one is removed.
        with contextlib.suppress(ScreenStackError):
            for screen in (self.screen, *self._background_screens):
                if isinstance(screen, Page):
                    screen.renew()

    def say(self, text: str, tone: str = "plain") -> None:
        """Show a message for some seconds."""
        if not self.is_running:
            return  # a write has ended while the console closes
        seconds = FAILED_S if tone == "bad" else SAID_S
        self._said, self._said_until = ((clean(text), tone),), monotonic() + seconds
        self._renew()
        self.set_timer(seconds, self._renew)

    @property
    def last_line(self) -> Line:
        """The latest message to the user; empty when it is old."""
        return self._said if monotonic() < self._said_until else ()

    @property
    def story_lines(self) -> list[Line]:
        """What the story that runs beside the console has told last; empty without one."""
        return [((" " + self._told, "accent"),)] if self._told else []

    def add_event(self, occurrence: Occurrence, node: str = "console") -> None:
        """Add something that happened in this console to the events."""
        self._noted += 1
        event = occurrence.event(self._noted, self.now_ms(), node)
        self.journal = [*self.journal, event][-JOURNAL_EVENTS_MAX:]

    def all_events(self) -> list[Event]:
        """Return the events of all nodes and of this console, oldest first."""
        if not self.journal:
            return list(self.view.events)
        return sorted(
            (*self.view.events, *self.journal), key=lambda e: (e.wall_ms, e.node, e.number)
        )

    def _read_story(self) -> None:
        """Show what the story has printed since the last view."""
        if self.story is None:
            return
        for line in self.story.news():
            self.add_event(DEMO_STEP(narration=line), "demo")
            self._told = line
        if self.story.over:
            self.state.notice = "the demo has ended: press q to close the console and print it"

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
        """False while a screen is being built, or the editor reads its value."""
        if not self.screen_stack:
            return False
        if isinstance(self.screen, ValueEditor):
            return not self.screen.is_reading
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

    # ---- navigation ------------------------------------------------------------------------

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
        """Open a screen for a lesson or the film, as typed after a colon, in place of this one."""
        self._close_subpages()
        if isinstance(self.screen, Page):
            self.screen.reset()
        word, _, key = screen.partition(" ")
        if word == "key":  # both are about the replicas
            self.push_screen(KeyPage(self, os.fsencode(key), replicas=True))
        else:
            self.command(screen)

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
        if action == "traffic" and self.traffic is None:
            return False
        if action == "fault" and not (isinstance(self.screen, Page) and self.screen.MARKS_NODE):
            return False
        if action in keymap.CHANGING and self.state.readonly:
            return False
        return super().check_action(action, parameters)

    def action_fault(self, kind: str) -> None:
        """Inject a fault into the marked node."""
        node = self.screen.marked_node if isinstance(self.screen, Page) else ""
        if node:
            duration = ("--for", ISOLATED_FOR) if kind == PARTITION else ()
            self.act(Action(("fault", kind, node, *duration)))
        else:
            self.say("no node is marked", "warn")

    def action_heal_all(self) -> None:
        """Heal all faults."""
        self.act(Action(("fault", "heal", "--all")))

    def action_traffic(self) -> None:
        """Start the load, or stop it."""
        if self.traffic is not None and self.traffic.running:
            self.traffic.stop()
            self.add_event(CONSOLE_LOAD_STOPPED(command=self.traffic.action.short))
            self._renew()
        else:
            self.act(LOAD)

    def action_hold(self) -> None:
        """Pause or resume the display."""
        if self.feed.replay is not None:
            self.feed.replay.toggle()
        else:
            self.state.held = not self.state.held
        self._renew()

    def action_replay(self, what: str, by: float) -> None:
        """Call a control of the replay by its name."""
        if self.feed.replay is not None:
            getattr(self.feed.replay, what)(by)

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

    def _command(self, text: str) -> None:
        word, _, rest = text.partition(" ")
        if rest[:1] in ("", "/"):
            word = next(
                (t.name for t in keymap.SCREEN_TABS if t.label.lower() == word.lower()), word
            )
        if word in ("q", "quit", "exit"):
            self.exit()
        elif word in SCREENS and not rest:
            self.action_go(word)
        elif word in SCREENS and rest.startswith("/"):
            self.action_go(word)
            self.call_after_refresh(self._filter, rest[1:])
        elif word in SUBPAGES and rest[:1] in ("", "/"):
            self.push_screen(SUBPAGES[word](self))
            self.call_after_refresh(self._filter, rest[1:])
        elif word == "key" and rest:
            self.push_screen(KeyPage(self, rest.encode("utf-8", "surrogateescape")))
        elif word == "item" and rest.strip():
            self.push_screen(ItemPage(self, *typed_action(text).argv[1:]))
        elif word == "node" and rest and self.view.row(rest) is not None:
            self.push_screen(NodePage(self, rest))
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
        self._checked = (None, Consequences(), 0.0)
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

    def place(self, db: int | str | None = None) -> str:
        """The cluster in words, and the database unless it is 0 everywhere."""
        target, ring = self.runner.target, self.view.ring
        if target is not None and target.name:
            text = target.origin
        else:
            text = f"cluster {ring.cluster}" if ring is not None else "the cluster"
            text += f" at {target.seeds[0]}" if target is not None else ""
        if db or self.state.db:
            text += f", database {self.state.db if db is None else db}"
        return text

    def _filter(self, text: str) -> None:
        if isinstance(self.screen, Page):
            self.screen.filter(text)

    # ---- acting ----------------------------------------------------------------------------

    @work(group="act")
    async def act(self, action: Action, *, show: bool = False) -> None:
        """Run a command, after a confirmation if it needs one. Its result is one line; `show` adds
        the command's warnings, and opens the rows of a command that has some to read.
        """
        try:
            call = self.runner.resolve(action)
        except KvError as error:
            self.say(f"failed: {action.short}: {problem_text(error)}", "bad")
            return
        if call.path == ("edit",) and not self.state.readonly:
            await self._edit(call)
            return
        if refusal := self._refusal(call):
            self.say(f"nothing is done, because {refusal}: {action.short}", "warn")
            return
        if call.question and not await self.confirmed(action, call):
            return
        self.say(f"$ {action.short} ...", "accent")
        self.add_event(CONSOLE_COMMAND(command=action.short))
        if call.path == LOAD.argv and self.traffic is not None:
            self.traffic.start(action, self.runner)  # it has no end to wait for
            self.state.held = False
            return
        outcome = await self.runner.carry_out(action)
        self.feed.poll_now()
        if not call.only_reads:
            self.state.held = False  # whoever changes something wants to see what comes of it
            if show:
                self._read_again()
        rows = outcome.out.strip("\n").splitlines()
        opens = show and (call.only_reads or call.effect.reports) and len(rows) > 1
        if outcome.code and not opens:
            self.say(f"failed: {action.short}: {error_of(outcome)}", "bad")
            self.add_event(CONSOLE_COMMAND_FAILED(code=outcome.code, error=error_of(outcome)))
        elif opens:
            self._said = ()
            lines = [(clean(row),) for row in (*rows, *outcome.error.splitlines())]
            await self._until_typing_ends()
            await self.push_screen(TextDialog(action.line, lines))
        else:
            result = action.result(call, rows, self._keys["heal_all"])
            self.say("; ".join([result, *outcome.notes]) if show else result, "good")

    async def _edit(self, call: Invocation) -> None:
        """Carry out `:edit KEY` in the console's own editor."""
        page, given = self.screen, call.parameters
        db = given["db"] or str(self.state.db)
        if db not in map(str, range(DATABASES)):
            self.say(f"--db is a number from 0 to {DATABASES - 1}, not {db!r}", "bad")
        elif isinstance(page, Page):
            await edit_key(page, int(db), os.fsencode(given["key"]), given["mode"])
            self._read_again()

    def _read_again(self) -> None:
        """Show what a typed command has made of the data on the screen."""
        if isinstance(self.screen, KeyPage | Keys):
            self.screen.action_again()

    def _refusal(self, call: Invocation) -> str:
        """Why this console does not run a command; empty if it does."""
        if self.feed.replay is not None:
            return "this is a recording"
        if self.state.readonly and (not call.only_reads or call.uses_host):
            return "this is a read-only console"
        plain_up_or_down = call.cluster is not None and not call.options
        if self.is_web and call.uses_host and not plain_up_or_down:
            return "a console in a browser cannot use the files and programs of its host"
        if call.needs_terminal and not (call.path == LOAD.argv and self.traffic is not None):
            return "this command needs a terminal of its own, or never ends"
        return ""

    async def confirmed(self, action: Action, call: Invocation) -> bool:
        """Show the user what the command would break, and return whether they confirm it. The
        dialog is there at once, so that no key meant for the page gets into it later.
        """
        check = partial(self.check, action)
        place = self.place(call.parameters["db"])
        agreed = await self.push_screen_wait(Confirm(call.question, action.short, check, place))
        if not agreed:
            self.say(f"cancelled: {action.short}")
        return agreed

    async def check(self, action: Action) -> Consequences:
        """Find out what a command would break, by its dry run. What a form has just found out is there
        at once in the confirmation that follows it.
        """
        known, found, until = self._checked
        if known == action and monotonic() < until:
            return found
        try:
            call = self.runner.resolve(action)
        except KvError as error:
            return Consequences(problem=error.message, wrong_value=True)
        preview = await self.runner.preview(action)
        details = [*(f"! {risk}" for risk in preview.risks), *preview.quorums]
        if not details and preview.would:
            details = [f"This would {preview.would}."]
        risky = preview.breaks_quorum or call.loses_data
        found = Consequences(
            details, call.confirmation_word if risky else "", preview.problem, preview.wrong_value
        )
        self._checked = (action, found, monotonic() + CHECKED_S)
        return found
