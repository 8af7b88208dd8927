"""What the console has to show: the newest view, the last message, and its own events.

Promises: views arrive as messages from the thread of the feed. Never: waits for a node.

    Feed ─► NewView ─► page on top
"""

from __future__ import annotations

import contextlib
from time import monotonic

from textual.app import ScreenStackError
from textual.message import Message

from kvctl.console.model.feeds import Feed
from kvctl.console.model.view import ClusterView
from kvctl.console.page import Page
from kvctl.console.terminalapp import TerminalApp
from kvctl.console.text.status import State
from kvctl.console.widgets.tones import Line, clean
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.requests import Event

TICK_S = 1.0
QUIET_MS = 1_400
SAID_S = 6.0
"""How long a message stays."""
FAILED_S = 10.0
"""How long the reason for a failure stays. The events keep it."""
JOURNAL_EVENTS_MAX = 200


class NewView(Message):
    """The feed has made a new view."""

    def __init__(self, view: ClusterView) -> None:
        super().__init__()
        self.view = view

    def can_replace(self, message: Message) -> bool:
        """A newer view replaces one that still waits."""
        return isinstance(message, NewView)


class ViewingApp(TerminalApp):
    """Receives views, and has the page on top show them."""

    def __init__(self, feed: Feed, *, readonly: bool) -> None:
        super().__init__()
        self.feed = feed
        self.view = ClusterView()
        self.state = State(readonly=readonly or feed.replay is not None)
        self.state.recording, self.state.since_ms = feed.recording, feed.now_ms()
        self._said: Line = ()
        self._said_until = 0.0
        self._noted = 0
        self.journal: list[Event] = []
        """What was done in this console, as events."""

    def _start_feed(self) -> None:
        self.feed.start(self.take_view)
        self.set_interval(TICK_S, self._tick)

    def take_view(self, view: ClusterView) -> None:
        """Receive a view in the thread of the feed."""
        self.post_message(NewView(view))

    def now_ms(self) -> int:
        """The time from which ages are counted."""
        return self.feed.now_ms()

    def picture_ms(self) -> int:
        """The time by which drawings move. It stands still while the display is frozen."""
        return self.view.at_ms if self.state.held else self.now_ms()

    def on_new_view(self, message: NewView) -> None:
        """Show a new view, unless the display is paused."""
        self.state.notice = self.feed.notice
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
            self.renew_keys()

    def renew_keys(self) -> None:
        """For a subclass whose keys depend on the view."""

    def say(self, text: str, tone: str = "plain", *, seconds: float = 0) -> None:
        """Show a message for some seconds, or until the next one."""
        if not self.is_running:
            return  # a write has ended while the console closes
        seconds = seconds or (FAILED_S if tone == "bad" else SAID_S)
        self._said, self._said_until = ((clean(text), tone),), monotonic() + seconds
        self._renew()
        self.set_timer(seconds, self._renew)

    @property
    def last_line(self) -> Line:
        """The latest message to the user; empty when it is old."""
        return self._said if monotonic() < self._said_until else ()

    @property
    def story_lines(self) -> list[Line]:
        """The captions of a story that the console plays; empty without one."""
        return []

    def add_event(self, occurrence: Occurrence) -> None:
        """Add something that happened in this console to the events."""
        self._noted += 1
        event = occurrence.event(self._noted, self.now_ms(), "console")
        self.journal = [*self.journal, event][-JOURNAL_EVENTS_MAX:]

    def all_events(self) -> list[Event]:
        """Return the events of all nodes and of this console, oldest first."""
        if not self.journal:
            return list(self.view.events)
        return sorted(
            (*self.view.events, *self.journal), key=lambda e: (e.wall_ms, e.node, e.number)
        )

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
