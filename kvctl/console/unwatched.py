"""The player without a terminal: it prints the film, or takes the slides of a story.

Promises: each shot waits for its picture, as it does for a viewer. Never: waits for a caption to be read.
"""

from __future__ import annotations

from time import monotonic

from msgspec.structs import replace

from kvctl.console.pictures.camera import frame_of, painted
from kvctl.console.pictures.slides import Slide
from kvctl.console.pictures.svg import Frame
from kvctl.console.player import PlayerConsole
from kvctl.console.screens.key import KeyPage
from kvctl.console.themes import NIGHT
from kvctl.console.widgets.tones import Line
from kvctl.scenarios.cues import UNWATCHED, Cue

MOTION_S = 1.0
"""How often a frame is taken while the story acts."""


class UnwatchedPlayer(PlayerConsole):
    """A player that prints the story's text as it comes, draws no captions, and closes at the end."""

    @property
    def story_lines(self) -> list[Line]:
        """The frames have no captions."""
        return []

    def _take_text(self, line: str) -> None:
        print(line, flush=True)

    async def _linger(self, seconds: float) -> None:
        """Nobody reads."""

    async def _hand_over(self) -> None:
        self.exit()


class PrintingPlayer(UnwatchedPlayer):
    """Prints each caption, and the frames of the cues that are `still`."""

    REPLY = UNWATCHED

    def _own_keys(self) -> list[tuple[str, str]]:
        return []

    def _needs_opening(self, cue: Cue) -> bool:
        return True  # the cue before it may have been left out

    async def shoot(self, cue: Cue) -> None:
        before = self.cue
        if cue.is_news_after(before) and not cue.last:
            self._take_text(cue.caption)
        if not _matters_in_print(cue):
            self.cue = cue
            return
        if cue.action and before.awaits and not _matters_in_print(before):
            # An action works on what the shot before it has waited for.
            await self._open(before.screen)
            await self._catch_up(before.awaits)
        await super().shoot(cue)
        if cue.still:
            self._take_text("\n".join(("", *self._frame(), "")))


def _matters_in_print(cue: Cue) -> bool:
    """Whether a shot gives a frame, or changes a later one."""
    return cue.still or bool(cue.action)


class SlidePlayer(UnwatchedPlayer):
    """Takes a frame of each cue, and more while the story acts."""

    _next_frame_at: float | None = None
    """None while the screen does not belong to the last slide."""

    def on_mount(self) -> None:
        """Begin without slides."""
        self.slides: list[Slide] = []
        self.theme = NIGHT.name

    async def shoot(self, cue: Cue) -> None:
        self._next_frame_at = None
        for claim, holds in cue.unshown_claims:  # they are about the step that ends now
            await self._catch_up(".")
            checked = replace(self.cue, claim=claim, holds=holds, leads=False)
            await self._take_slide(checked)
            self._next_frame_at = None
        await super().shoot(cue)
        await self._take_slide(cue)

    async def show_at_once(self, cue: Cue) -> None:
        self._next_frame_at = None
        await super().show_at_once(cue)
        await self._take_slide(cue)

    async def _take_slide(self, cue: Cue) -> None:
        if not (cue.caption or cue.claim):
            return  # a lab sets its scene
        while isinstance(self.screen, KeyPage) and self.screen.waiting:
            await self.tick_story()
        await painted(self)
        self._renew()  # a new screen has its size only now
        await painted(self)
        if self.slides and self.slides[-1].goes_on_with(cue):
            self.slides[-1].go_on(cue, self._picture())
        else:
            self.slides.append(Slide(cue, [self._picture()]))
        if not cue.timed:
            self._next_frame_at = monotonic() + MOTION_S

    async def tick_story(self) -> float:
        if self._next_frame_at is not None and monotonic() >= self._next_frame_at:
            self._next_frame_at = monotonic() + MOTION_S
            self.slides[-1].add_motion(self._picture())
        return await super().tick_story()

    def _picture(self) -> Frame:
        """The screen without its last row, whose keys do nothing in a page."""
        return frame_of(self)[:-1]
