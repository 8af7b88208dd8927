"""The film's captions, its pause and its end, on a clock of the test's own."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

from kvctl.console.film import IDLE_S, FilmConsole
from kvctl.scenarios.cues import Cue
from tests.harness.kvctl.pilot import CALM, Noted, Still, awaited, screen_text, typed, view_of

FIRST = Cue(scene="1/5 Replicas", caption="A key [b]", screen="ring", seconds=2)
LAST = Cue(scene="The end", caption="The controls are yours", last=True)


class Script:
    """Like the film's script, it gives its next cue only after a reply."""

    def __init__(self, cues):
        self.cues = list(cues)
        self.replies = 0
        self.over = False
        self._sent = 0

    def news(self):
        if self._sent == self.replies:
            self._sent += 1
            self.over = not self.cues
            if self.cues:
                yield self.cues.pop(0).line

    def reply(self, text):
        self.replies += 1


@asynccontextmanager
async def playing(*cues):
    app = FilmConsole(Still(view_of(CALM)), runner=Noted(), story=Script(cues))
    async with app.run_test(size=(80, 24)):
        await asyncio.sleep(1)
        yield app


@awaited
async def test_space_holds_the_script_back_and_other_keys_do_nothing():
    async with playing(FIRST, LAST) as app:
        assert app.current_mode == "ring" and "A key [b]" in screen_text(app)
        typed(app, "H", "3", "space")
        await asyncio.sleep(20)
        assert (app.story.replies, app.runner.lines, app.current_mode) == (0, [], "ring")
        assert "space resumes" in screen_text(app)
        typed(app, "space")
        await asyncio.sleep(3)
        assert app.story.replies == 1 and LAST.caption in screen_text(app)


@awaited
async def test_without_a_key_it_ends_by_itself():
    async with playing(LAST) as app:
        await asyncio.sleep(IDLE_S - 3)
        assert app.return_code is None
        await asyncio.sleep(4)
        assert app.return_code == 0


@awaited
async def test_after_a_key_the_viewer_has_the_controls_until_q():
    async with playing(LAST) as app:
        typed(app, "H")
        await asyncio.sleep(IDLE_S + 5)
        assert app.return_code is None and app.runner.lines == ["kvctl fault heal --all"]
        assert LAST.caption not in screen_text(app) and app.story.replies == 0
        typed(app, "q")
        await asyncio.sleep(1)
        assert app.return_code == 0


@awaited
async def test_a_script_that_breaks_off_closes_the_console():
    async with playing(FIRST) as app:
        await asyncio.sleep(3)
        assert app.return_code is not None and not app.has_controls
