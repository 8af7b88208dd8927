"""Frames of the console at the main moments of a recording, for `kvctl report`.

Promises: each frame is the overview as a replay shows it at that sample. Never: needs a terminal.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from kvctl.console.app import Console
from kvctl.console.ending import run_console
from kvctl.console.model.feeds import ReplayFeed
from kvctl.console.model.recording import Recording
from kvctl.console.model.replay import Replay
from kvctl.console.pictures.camera import PAINT_S, PICTURE_SIZE, frame_of, in_colour, painted
from kvctl.console.pictures.svg import Frame
from kvctl.console.themes import NIGHT

KEY_ROWS = 2
"""The names of the screens, and the keys."""


class StillsConsole(Console):
    """Goes to each of some samples, takes its frame, and closes."""

    def __init__(self, recording: Recording, samples: Sequence[int]) -> None:
        self._replay = Replay(recording, playing=False)
        super().__init__(ReplayFeed(self._replay))
        self.theme = NIGHT.name
        self._samples = samples
        self.frames: list[Frame] = []

    def on_mount(self) -> None:
        """Begin."""
        self.run_worker(self._take_frames(), group="stills")

    async def _take_frames(self) -> None:
        for sample in self._samples:
            self._replay.seek(sample)
            while self.view.at_ms != self._replay.recording.at_ms(sample):
                await asyncio.sleep(PAINT_S)
            await painted(self)
            self.frames.append(frame_of(self)[:-KEY_ROWS])
        self.exit()


def frames_at(recording: Recording, times_ms: Sequence[int]) -> list[Frame]:
    """The frames at these times. Raises `SystemExit` if a signal ends the console."""
    with in_colour():
        app = StillsConsole(recording, [recording.at(at_ms) for at_ms in times_ms])
        if code := run_console(app, PICTURE_SIZE):
            raise SystemExit(code)
    return app.frames
