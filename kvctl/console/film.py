"""The console that shows `kvctl demo film`: it follows the cues of a story, and adds captions.

Promises: each caption waits for its picture, and stands long enough to be read, unless enter skips it.
Space pauses the story and the picture. After the last cue the user has the controls, and the console
closes if nobody takes them. Never: draws anything but the live cluster.
"""

from __future__ import annotations

import asyncio
import re
import signal
from collections.abc import Callable
from time import monotonic

from msgspec.structs import replace
from textual import events

from kvctl.console.app import Console
from kvctl.console.widgets.keybar import KeyBar
from kvctl.console.widgets.screennames import ScreenNames
from kvctl.console.widgets.tones import Line, line_width
from kvctl.scenarios.cues import UNWATCHED, WATCHED, Cue, cue_in

STEP_S = 0.05
IDLE_S = 30.0
"""How long the console stays after the film if no key is pressed."""
CATCH_UP_S = 6.0
"""How long a shot waits for its screen to be up to date."""
PIPE_SIZE = 100, 30
ADVISED_KEYS = "traffic", "kill_marked", "lose_writes", "go_play"
"""The keys that panels suggest."""


class FilmConsole(Console):
    """A console whose `story` is the film."""

    cue = Cue(scene="", caption="")
    printer: Callable[[str], None] | None = None
    """Gets the film as text, if nobody watches it."""
    is_paused = False
    has_controls = False
    _closes_at: float | None = None
    _unread_s = 0.0
    """For how much longer the caption must stand."""
    _is_skipped = False
    """Whether the viewer has asked for the next caption."""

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
            await self._tick_film()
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
        is_new = cue.caption != self.cue.caption
        if is_new and not cue.last:
            self._write_line(cue.caption)
        if self._skips(cue):
            self.cue = cue
            return
        if cue.action and self.cue.awaits and self._skips(self.cue):
            # An action works on what the shot before it has waited for.
            await self._open(self.cue.screen)
            await self._catch_up(self.cue.awaits)
        opens = cue.screen != self.cue.screen or self.printer is not None
        is_result = is_new and not (opens or cue.action)
        if is_result:  # it is not true before the picture shows it
            await self._catch_up(cue.awaits)
        if is_new:
            await self._linger(self._unread_s)
        # Neither the last caption nor this one would be true while the picture changes.
        self.cue = replace(cue, caption="") if is_new and not is_result else cue
        if opens:
            await self._open(cue.screen)
        self._renew()
        if cue.action:
            await self.screen.run_action(cue.action)
        if not is_result:
            await self._catch_up(cue.awaits)
        if is_new:
            self.cue, self._unread_s, self._is_skipped = cue, cue.reading_s, False
            self._renew()
        if cue.still and self.printer is not None:
            self._write_line("\n".join(("", *self._frame(), "")))
        if not cue.last:
            await self._linger(cue.seconds if cue.leads else max(cue.seconds, self._unread_s))

    def _skips(self, cue: Cue) -> bool:
        """A pipe has no use for a shot that neither gives it a frame nor changes a later one."""
        return self.printer is not None and not (cue.still or cue.action)

    async def _open(self, screen: str) -> None:
        """Show a screen, and wait until it can take an action."""
        self.show_screen(screen)
        while not self.screen.is_mounted:
            await self._tick_film()

    async def _catch_up(self, pattern: str) -> None:
        if not pattern:
            return
        since_ms = self.now_ms()
        self.feed.poll_now()
        left_s = CATCH_UP_S
        while left_s > 0:
            for _ in range(3):
                left_s -= await self._tick_film()
            body = "\n".join(self._frame()).replace(self.cue.caption, "")
            if self.view.at_ms >= since_ms and re.search(pattern, body):
                return

    async def _linger(self, seconds: float) -> None:
        """Give the viewer so much time, unless there is none or they skip it."""
        while seconds > 0 and self.printer is None and not self._is_skipped:
            seconds -= await self._tick_film()

    async def _tick_film(self) -> float:
        """Let a moment pass, and any pause. Returns the length of that moment."""
        while True:
            began = monotonic()
            await asyncio.sleep(STEP_S)
            if not self.is_paused:
                passed_s = monotonic() - began
                self._unread_s -= passed_s
                return passed_s

    def _frame(self) -> list[str]:
        return [strip.text.rstrip() for strip in self.screen._compositor.render_strips()]

    def _write_line(self, text: str) -> None:
        if self.printer is not None:
            self.printer(text)

    # ---- the viewer ------------------------------------------------------------------------

    @property
    def story_lines(self) -> list[Line]:
        """The scene with its command, and below them the caption."""
        if self.printer is not None or (self.has_controls and self._closes_at is None):
            return []
        note = "paused " if self.is_paused else ""
        if self._closes_at is not None:
            note = f"ends in {max(0, self._closes_at - monotonic()):.0f}s unless you press a key "
        head = [(f" {self.cue.scene} ", "ground on accent")]
        if self.cue.command:
            head.append((f" $ kvctl {self.cue.command}", "accent"))
        gap = " " * (self.size.width - line_width(head) - len(note))
        return [(*head, gap, (note, "warn")), ((f" {self.cue.caption}", "bright"),)]

    def renew_keys(self) -> None:
        """Until the film is over, only its own keys are shown, and no names of screens."""
        super().renew_keys()
        pause = "Resume" if self.is_paused else "Pause"
        keys = (("space", pause), ("enter", "Skip ahead"), ("q", "Quit"))
        is_watching = not self.has_controls and self.printer is None
        for screen in self.screen_stack:
            screen.query(ScreenNames).set(display=not is_watching)
            for bar in screen.query(KeyBar):
                bar.show_only(keys if is_watching else ())

    def key_for(self, key_id: str) -> str:
        """No key is suggested that the film would ignore. The diagnosis waits for the viewer."""
        if key_id == "earlier_incidents" and not (self.has_controls and self._closes_at is None):
            return ""
        return "" if key_id in ADVISED_KEYS and not self.has_controls else super().key_for(key_id)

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
            self._pause(paused=not self.is_paused)
        elif key == "enter":
            self._is_skipped = True
            self._pause(paused=False)
        elif key == "q":
            self.exit()
        elif key == "ctrl+c":
            self.exit(return_code=128 + signal.SIGINT)
        else:
            self.say("You get the controls after the film. Its own keys are at the bottom.")

    def _pause(self, *, paused: bool) -> None:
        self.is_paused = paused
        self.state.held = paused
        self._renew()
