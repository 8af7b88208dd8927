"""The console that shows `kvctl demo film`: it follows the cues of a story, and adds captions.

Promises: space pauses the story and the picture. After the last cue the user has the controls, and
the console closes if nobody takes them. Never: draws anything but the live cluster.
"""

from __future__ import annotations

import asyncio
import re
import signal
from collections.abc import Callable
from time import monotonic

from textual import events

from kvctl.console.app import Console
from kvctl.console.widgets.tones import Line, line_width
from kvctl.scenarios.cues import UNWATCHED, WATCHED, Cue, cue_in

STEP_S = 0.05
IDLE_S = 30.0
"""How long the console stays after the film if no key is pressed."""
CATCH_UP_S = 6.0
"""How long a shot waits for its screen to be up to date."""
PIPE_SIZE = 100, 30


class FilmConsole(Console):
    """A console whose `story` is the film."""

    cue = Cue(scene="", caption="")
    printer: Callable[[str], None] | None = None
    """Gets the film as text, if nobody watches it."""
    is_paused = False
    has_controls = False
    _closes_at: float | None = None

    def on_mount(self) -> None:
        """Start the film."""
        self.run_worker(self._play(), group="film")

    # ---- following the story ---------------------------------------------------------------

    async def _play(self) -> None:
        try:
            await self._follow_story()
        except OSError as error:  # the reader of the pipe has gone
            self.crash = error
        if self.cue.last and self.printer is None:
            self.has_controls = True
            self._closes_at = monotonic() + IDLE_S
            self._renew()
            while self._closes_at is not None and monotonic() < self._closes_at:
                await asyncio.sleep(STEP_S)
            if self._closes_at is None:
                return
        self.exit()

    async def _follow_story(self) -> None:
        assert self.story is not None
        is_over = False
        while not is_over:
            await self._wait(STEP_S)
            is_over = self.story.over
            for line in self.story.news():
                cue = cue_in(line)
                if cue is None:
                    self._write_line(line)
                    continue
                await self._shoot(cue)
                if cue.last:
                    return  # the story keeps its cluster until it gets a reply
                self.story.reply(UNWATCHED if self.printer else WATCHED)

    def _read_story(self) -> None:
        """`_follow_story` reads it, at the film's own pace."""

    async def _shoot(self, cue: Cue) -> None:
        before, self.cue = self.cue, cue
        if cue.caption != before.caption and not cue.last:
            self._write_line(cue.caption)
        if self.printer is not None and not cue.still:
            return
        if cue.screen != before.screen or self.printer is not None:
            if cue.screen.startswith("key "):
                self.show_screen("keys")  # the tab to which that page belongs
            self.show_screen(cue.screen)
        if cue.action:
            await self.screen.run_action(cue.action)
        self._renew()
        if cue.awaits:
            await self._catch_up(cue.awaits)
        if self.printer is None:
            await self._wait(cue.seconds)
        else:
            self._write_line("\n".join(("", *self._frame(), "")))

    async def _catch_up(self, pattern: str) -> None:
        since_ms = self.now_ms()
        self.feed.poll_now()
        self._read_again()
        deadline = monotonic() + CATCH_UP_S
        while monotonic() < deadline:
            await self._wait(3 * STEP_S)
            body = "\n".join(self._frame()).replace(self.cue.caption, "")
            if self.view.at_ms >= since_ms and re.search(pattern, body):
                return

    async def _wait(self, seconds: float) -> None:
        """Let so much time pass, not counting pauses."""
        while seconds > 0 or self.is_paused:
            began = monotonic()
            await asyncio.sleep(STEP_S)
            if not self.is_paused:
                seconds -= monotonic() - began

    def _frame(self) -> list[str]:
        return [strip.text.rstrip() for strip in self.screen._compositor.render_strips()]

    def _write_line(self, text: str) -> None:
        if self.printer is not None:
            self.printer(text)

    # ---- the viewer ------------------------------------------------------------------------

    @property
    def story_lines(self) -> list[Line]:
        """The scene with its command and the film's keys, and below them the caption."""
        if self.printer is not None or (self.has_controls and self._closes_at is None):
            return []
        keys = "space resumes · q quits " if self.is_paused else "space pauses · q quits "
        if self._closes_at is not None:
            keys = f"ends in {max(0, self._closes_at - monotonic()):.0f}s unless you press a key "
        width = self.size.width
        head = [(f" {self.cue.scene} ", "ground on accent")]
        if self.cue.command:
            head.append((f" $ kvctl {self.cue.command}", "accent"))
        if line_width(head) + len(keys) >= width:
            head, keys = (head[:1], keys) if self.is_paused else (head, "")
        gap = " " * (width - line_width(head) - len(keys))
        return [(*head, gap, (keys, "dim")), ((f" {self.cue.caption}", "bright"),)]

    def traffic_line(self, *, invite: bool) -> Line:
        """No key is offered that the film would ignore."""
        return super().traffic_line(invite=invite and self.has_controls)

    async def on_event(self, event: events.Event) -> None:
        """Until the film is over, only its own keys count."""
        if not isinstance(event, events.InputEvent | events.Paste) or event.is_forwarded:
            await super().on_event(event)
        elif self.has_controls:
            if self._closes_at is not None and isinstance(event, events.Key | events.MouseDown):
                self._closes_at = None
                self.call_later(self._renew)
            await super().on_event(event)
        elif isinstance(event, events.Key):
            self._film_key(event.key)

    def _film_key(self, key: str) -> None:
        if key == "space":
            self.is_paused = not self.is_paused
            self.state.held = self.is_paused
            self._renew()
        elif key == "q":
            self.exit()
        elif key == "ctrl+c":
            self.exit(return_code=128 + signal.SIGINT)
        else:
            self.say("You get the controls after the film. Space pauses it, and q quits.")
