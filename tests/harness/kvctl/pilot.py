"""The console in tests: a feed that stands still, a runner that notes what it was told to run."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from functools import cache, wraps
from pathlib import Path

import pytest
from textual.app import App
from textual.events import Key
from textual.pilot import Pilot

from kvctl.cli.line.parser import parse_line
from kvctl.console.actions import Action, Outcome, Preview, Runner
from kvctl.console.app import Console
from kvctl.console.model.recording import Recording
from kvctl.console.model.replay import Replay
from kvctl.console.model.view import ClusterView
from kvctl.console.widgets.table import KeyTable
from tests.harness.clocks import SkippingLoop

STORY = Path(__file__).parent / "story.kvrec"
CALM, SPLIT, KILLED, DRAINING = 8, 22, 50, 57
"""Samples of the story: all is well; a partition; n3 is dead and hints for it grow; it is back and
they go."""

FRAME_S = 1 / 60
PATIENCE_S = 10.0
"""How long a test waits, by the clock of its loop."""
CLOCKS = (
    "kvctl.console.acting.monotonic",
    "kvctl.console.viewing.monotonic",
    "kvctl.console.player.monotonic",
    "kvctl.console.unwatched.monotonic",
    "textual._time.get_time",
    "textual.message_pump.time",
    "textual.widget.monotonic",
)
"""Where the console and Textual read the time."""


def awaited(test: Callable[..., Coroutine[None, None, None]]) -> Callable[..., None]:
    """A test that awaits, as pytest calls it. It has a time of its own, so timers fire at the same
    point of the test on every machine, and a pause costs nothing.
    """

    @wraps(test)
    def run(*args: object, **named: object) -> None:
        with (
            pytest.MonkeyPatch.context() as patch,
            asyncio.Runner(loop_factory=SkippingLoop) as runner,
        ):
            for clock in CLOCKS:
                patch.setattr(clock, runner.get_loop().time)
            runner.run(test(*args, **named))

    return run


@cache
def view_of(index: int) -> ClusterView:
    """The view of a sample of the story."""
    return Replay(Recording(STORY), playing=False).view_at(index)


class Still:
    """A feed that shows what a test gives it, at a time that stands still."""

    replay: Replay | None = None
    notice = ""
    recording = ""

    def __init__(self, view: ClusterView, age_ms: int = 400) -> None:
        self.view, self.age_ms = view, age_ms
        self.looked = 0
        self._post: Callable[[ClusterView], None] = lambda view: None

    def start(self, post: Callable[[ClusterView], None]) -> None:
        """Show the first one."""
        self._post = post
        post(self.view)

    def show(self, view: ClusterView) -> None:
        """Show another one."""
        self.view = view
        self._post(view)

    def stop(self) -> None:
        """Nothing runs."""

    def now_ms(self) -> int:
        """A little later than the view."""
        return self.view.at_ms + self.age_ms

    def poll_now(self) -> None:
        """Count it."""
        self.looked += 1


class Noted(Runner):
    """Runs nothing: notes the commands, and answers as it was told to."""

    def __init__(self, preview: Preview | None = None, ran: Outcome | None = None) -> None:
        super().__init__(parse_line, local="local")
        self.lines: list[str] = []
        self.seen = preview or Preview()
        self.ran = ran or Outcome(0, "", "")

    async def run(self, action: Action, *flags: str) -> Outcome:
        """Note it."""
        self.lines.append(action.line)
        return self.ran

    async def preview(self, action: Action) -> Preview:
        """As told."""
        return self.seen

    async def carry_out(self, action: Action) -> Outcome:
        """Note it, with the yes that it would get."""
        return await self.run(action)


@asynccontextmanager
async def opened(
    view: ClusterView | int = CALM,
    size: tuple[int, int] = (120, 36),
    *,
    readonly: bool = False,
    runner: Runner | None = None,
) -> AsyncIterator[tuple[Console, Pilot[None]]]:
    """The console, open on a view that stands still."""
    feed = Still(view_of(view) if isinstance(view, int) else view)
    app = Console(feed, readonly=readonly, runner=runner or Noted())
    async with app.run_test(size=size) as pilot:
        await settled(pilot)
        yield app, pilot


def screen_text(app: Console) -> str:
    """What is on the screen, as text."""
    return "\n".join(
        "".join(segment.text for segment in line) for line in app.screen._compositor.render_strips()
    )


def table(app: Console, name: str) -> KeyTable:
    """A table of the screen on top."""
    return app.screen.query_one(f"#{name}", KeyTable)


def typed(app: Console, *keys: str) -> None:
    """Keys that come in one piece, as of a paste or over a slow line: nobody waits between them."""
    for key in keys:
        character = {"colon": ":", "space": " ", "slash": "/"}.get(key, key)
        app.post_message(Key(key, character if len(character) == 1 else None))


async def settled(pilot: Pilot[None]) -> None:
    """Wait until all that was begun is done and painted."""
    await rest(pilot.app)


def busy(app: App[None]) -> bool:
    """Whether a task can run, or the app has put off a part of its work."""
    if asyncio.get_running_loop()._ready:  # type: ignore[attr-defined]
        return True
    if app._exit or not app.screen_stack:
        return False
    return bool(
        app._batch_count  # for 50 ms after a change of the screen Textual lays nothing out
        or app.screen._update_timer._active.is_set()
        or app.animator._animations
        or app.animator._scheduled
        or app._resize_timer
        or (isinstance(app, Console) and app._turns._busy)
    )


async def rest(app: App[None]) -> None:
    """Let an app work until it is not busy."""
    await frames_until(app, lambda: not busy(app), "it never rests")


async def until(pilot: Pilot[None], true: Callable[[], bool]) -> None:
    """Wait until this is so in a console that has settled."""
    await frames_until(pilot.app, lambda: not busy(pilot.app) and true(), "waited for in vain")


async def frames_until(app: App[None], true: Callable[[], bool], otherwise: str) -> None:
    """Let time pass until this is so."""
    for _ in range(round(PATIENCE_S / FRAME_S)):
        assert app._exception is None
        if true():
            return
        await asyncio.sleep(FRAME_S)
    raise AssertionError(otherwise)
