"""The console of `kvctl learn`: the whole console on the cluster of a lab, with a lesson pane.

Promises: every screen and key of the console works, except for test traffic, and what is done with
them counts for the lab. `q` and Ctrl-C end it from anywhere. Never: shows or changes another
cluster.

    Lesson (a thread) ─ LessonState ─► ConsoleLearner ─► the LessonPane of the page on top
           ▲──────────── a reply ───────────┘◄─ keys
"""

from __future__ import annotations

import signal
import threading
from contextlib import suppress
from typing import ClassVar

from msgspec.structs import replace
from textual import events
from textual.binding import Binding, BindingType
from textual.geometry import Size
from textual.message import Message
from textual.widget import Widget
from textual.widgets import Input

from kvctl.console import keymap
from kvctl.console.actions import Runner
from kvctl.console.app import Console
from kvctl.console.completion import Commands
from kvctl.console.ending import run_console
from kvctl.console.model.asker import Asker
from kvctl.console.model.diagnoser import Diagnoser
from kvctl.console.model.feeds import LiveFeed
from kvctl.console.model.sampler import Poller, Sampler
from kvctl.console.model.view import ClusterView, concealed
from kvctl.console.page import Page
from kvctl.console.questionpage import QuestionPage
from kvctl.console.widgets.dialogs import TextDialog
from kvctl.console.widgets.lesson import ConsoleLearner, LessonPane, opens_box
from kvctl.console.widgets.tones import clean
from kvctl.labs.cluster import LabCluster
from kvctl.labs.lab import Lab
from kvctl.labs.lesson import Interrupted, Lesson, LessonState, Note, Score, same_command
from kvctl.local.cluster import load
from kvctl.local.warden import sweep
from kvctl.scenarios.sandbox import inside
from kvctl.target import named_target

END_S = 2.0
"""How long the thread of the lesson may take to end."""
LAB_KEYS = (
    keymap.Key(
        "lesson", "l", "lesson", "Lesson", "go to the lesson; there, fold or unfold it", True
    ),
    *(
        replace(key, about="end the lab, and remove its cluster")
        for key in keymap.APP_KEYS
        if key.action == "quit"
    ),
)


class LessonChanged(Message):
    """The lesson has gone on."""


class LabConsole(Console):
    """The console with a lesson. To its pages it is a `SplitBoard`."""

    BINDINGS: ClassVar[list[BindingType]] = [
        *keymap.bindings(LAB_KEYS),
        Binding("ctrl+c", "interrupt", show=False, priority=True, system=True),
    ]

    def __init__(
        self, lab: Lab, name: str, cluster: LabCluster, after: str, commands: Commands | None
    ) -> None:
        """`KVCTL_HOME` must be that of the lab. `after` is said at its end."""
        local, target = load("local"), named_target("local")
        diagnoser = Diagnoser(target, local)
        feed = LiveFeed(Sampler(Poller(cluster.addresses, local, diagnoser=diagnoser)))
        runner = Runner(cluster.parser, target, local.name)
        super().__init__(feed, runner=runner, asker=Asker(target), cluster=local, commands=commands)
        self.learner = ConsoleLearner(
            name, len(lab.steps), lambda: self.post_message(LessonChanged())
        )
        self.lesson = Lesson(lab, cluster, self.learner, after)
        self.teacher = threading.Thread(target=self._teach, name="lesson", daemon=True)
        self._seen = LessonState()

    def take_view(self, view: ClusterView) -> None:
        super().take_view(concealed(view) if self.learner.progress.conceal else view)

    def _teach(self) -> None:
        try:
            with suppress(Interrupted):
                self.lesson.run()
        except Exception as error:  # noqa: BLE001 -- raised again when the console has closed
            self.crash = self.crash or error
            self.end_soon(1)

    def on_mount(self) -> None:
        """Begin the lesson."""
        self.screen_change_signal.subscribe(self, lambda _: self.call_later(self._follow))
        self.call_after_refresh(self.teacher.start)

    async def on_unmount(self) -> None:
        """End the lesson."""
        self.learner.close()

    # ---- for the pages ---------------------------------------------------------------------

    def side_pane(self, page: str) -> Widget:
        """A lesson pane for a new page."""
        return LessonPane(self.learner, page)

    def side_size(self, page: str) -> Size:
        """The columns and rows that the lesson takes from a page."""
        return self.learner.taken(self.size, page)

    def side_focused(self) -> bool:
        """Whether the keys go to the lesson."""
        return self.learner.active

    # ---- following the lesson --------------------------------------------------------------

    def on_lesson_changed(self) -> None:
        """Open the screen of a new step, and show a long output in full."""
        seen, now = self._seen, self.learner.progress
        self._seen = now
        if now.secret != seen.secret:
            self.state.held = now.secret
        if now.step != seen.step:
            self.learner.active, self.learner.folded, seen = True, False, LessonState()
        if now.screen != seen.screen and isinstance(self.screen, Page):
            self.show_screen(now.screen)
        for at in range(max(1, len(seen.notes)), len(now.notes)):
            if now.notes[at].kind == "output":
                self._show_output(now.notes[at - 1], now.notes[at].text.split("\n"))
        self._follow()

    def _show_output(self, command: Note, output: list[str]) -> None:
        self.feed.poll_now()
        if isinstance(self.screen, QuestionPage):
            self.screen.action_again()
        if opens_box(command.call, output):
            self.push_screen(TextDialog(command.text, [(clean(row),) for row in output]))

    def _follow(self) -> None:
        """Bring the pane on top up to date, and give it the keys if the lesson has them."""
        for screen in self.screen_stack[::-1]:
            for pane in screen.query(LessonPane):
                pane.renew()
                if self.learner.active and not isinstance(screen.focused, Input):
                    screen.set_focus(pane)
                return

    def on_resize(self) -> None:
        """Move the pane to where it has room."""
        self.call_later(self._follow)

    def on_descendant_focus(self, event: events.DescendantFocus) -> None:
        """Leave the keys to the page once the learner has gone there."""
        widget = event.widget
        on_page = widget.is_attached and isinstance(widget.screen, Page) and widget.has_focus
        if on_page and not isinstance(widget, LessonPane | Input):
            self.learner.active = False
            self._follow()

    # ---- keys ------------------------------------------------------------------------------

    def action_lesson(self) -> None:
        """Give the keys to the lesson. If it has them, fold or unfold it."""
        if isinstance(self.screen, Page):
            self.learner.folded = self.learner.active and not self.learner.folded
            self.learner.active = True
            self._follow()
            self.screen.renew()

    def action_interrupt(self) -> None:
        """End the lab as Ctrl-C ends any command."""
        self.exit(return_code=128 + signal.SIGINT)

    def command(self, text: str) -> None:
        """Run what was typed after a colon. The command that is due goes to the lesson."""
        words = self.learner.progress.words
        if words and same_command(text, words):
            self.learner.send(text)
        else:
            super().command(text)


def take_lab(
    lab: Lab, name: str, cluster: LabCluster, after: str, commands: Commands, *, mouse: bool
) -> tuple[int, Score]:
    """Run the console until the learner leaves it. Returns its exit code, and the score."""
    with inside(cluster.sandbox.home):
        app = LabConsole(lab, name, cluster, after, commands)
        app.uses_mouse = mouse
        try:
            return run_console(app), app.lesson.score
        finally:
            app.learner.close()
            sweep(cluster.sandbox.home)  # also a command that the lesson waits for
            if app.teacher.is_alive():
                app.teacher.join(END_S)
