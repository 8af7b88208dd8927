"""Plays a demo or a scenario on real nodes in a console without a terminal, and notes what it showed."""

from __future__ import annotations

import asyncio
import re
from contextlib import closing
from time import monotonic
from typing import NamedTuple

from kvctl.cli.programs.playing import story_console
from kvctl.console.player import PlayerConsole
from kvctl.console.story import Story
from kvctl.scenarios.cues import Cue
from tests.harness.kvctl.pilot import typed
from tests.harness.source import ROOT


class Played(NamedTuple):
    """How a story went."""

    code: int
    transcript: str
    frames: list[tuple[Cue, str]]
    """Each step, with the screen at its end."""
    problems: list[str]
    """Pictures that did not come, and captions that were not shown whole."""
    new_keys_in_pause: int | None
    """How many keys the nodes gained in the last two thirds of the pause."""


class Watched(PlayerConsole):
    """A viewer who may need no time to read, and who may pause once."""

    CSS_PATH = ROOT / "kvctl/console/console.tcss"
    reads = False
    pause_at, pause_s = "", 0.0
    """A pattern for the caption or claim during which space is pressed, and the length of the pause."""
    new_keys_in_pause: int | None = None

    def __init__(self, *args, **named) -> None:
        super().__init__(*args, **named)
        self.frames: list[tuple[Cue, str]] = []
        self.problems: list[str] = []

    async def _catch_up(self, pattern: str) -> bool:
        is_there = await super()._catch_up(pattern)
        if not is_there:
            self.problems.append(f"no {pattern!r} on this screen:\n" + "\n".join(self._frame()))
        return is_there

    async def _linger(self, seconds: float) -> None:
        await super()._linger(seconds if self.reads else min(seconds, 0.1))

    async def shoot(self, cue: Cue) -> None:
        await super().shoot(cue)
        if not cue.leads:
            await self._note_frame(cue)
        if self.pause_at and re.search(self.pause_at, cue.claim or cue.caption):
            self.pause_at = ""
            await self._sit_out_pause()

    async def show_at_once(self, cue: Cue) -> None:
        is_new = cue.is_news_after(self.cue)
        await super().show_at_once(cue)
        if is_new:
            await self._note_frame(cue)

    async def _note_frame(self, cue: Cue) -> None:
        wanted, deadline = "".join((cue.claim or cue.caption).split()), monotonic() + 3
        while wanted not in "".join("".join(self._frame()).split()):
            if monotonic() > deadline:
                self.problems.append(f"not shown whole: {cue.claim or cue.caption}")
                break
            await asyncio.sleep(0.05)
        self.frames.append((cue, "\n".join(self._frame())))

    async def _sit_out_pause(self) -> None:
        typed(self, "space")
        await asyncio.sleep(self.pause_s / 3)
        assert self.play_state.holds_picture
        before = await self.asker.ask(_keys_held)
        await asyncio.sleep(self.pause_s * 2 / 3)
        self.new_keys_in_pause = await self.asker.ask(_keys_held) - before
        typed(self, "space")


def _keys_held(client) -> int:
    return sum(report.keys for report in client.admin.status().reports if report)


def play(*words: str, size: tuple[int, int] = (80, 24), **viewer: object) -> Played:
    """Play the story of a kvctl command to its end. `viewer` sets attributes of `Watched`."""

    async def watch(app: Watched) -> None:
        async with app.run_test(size=size):
            while not app.has_controls and app.return_code is None:
                await asyncio.sleep(0.1)

    with closing(Story(*words)) as story:
        with story_console(story, Watched) as app:
            vars(app).update(viewer)
            asyncio.run(watch(app))
        assert app.crash is None, repr(app.crash)
        code, transcript = story.dismiss(), "\n".join(story.transcript())
    return Played(code, transcript, app.frames, app.problems, app.new_keys_in_pause)
