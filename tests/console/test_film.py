"""The film's captions, its pause and its end, on a clock of the test's own."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

from kvctl.console.film import CATCH_UP_S, IDLE_S, FilmConsole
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
        assert "space Resume" in screen_text(app)
        typed(app, "space")
        await asyncio.sleep(3)
        assert app.story.replies == 1 and LAST.caption in screen_text(app)


@awaited
async def test_a_caption_stands_until_it_is_read_also_if_the_script_goes_on():
    for leads in (False, True):
        long = Cue(scene="1/6", caption="word " * 15, leads=leads)
        async with playing(long, LAST) as app:
            await asyncio.sleep(2.5)
            assert app.cue == long and app.story.replies == leads
            await asyncio.sleep(2)
            assert app.cue == LAST


@awaited
async def test_enter_skips_all_shots_of_one_caption_and_ends_a_pause():
    slow = Cue(scene="1/6", caption="One", seconds=60)
    following = Cue(scene="1/6", caption="Two", seconds=60)
    async with playing(slow, slow, following, LAST) as app:
        typed(app, "space", "enter")
        await asyncio.sleep(10)
        assert (app.cue, app.story.replies) == (following, 2)


@awaited
async def test_a_result_is_not_told_while_the_picture_lacks_it():
    result = Cue(scene="1/6", caption="Done", screen="ring", awaits="not on the screen")
    async with playing(FIRST, result, LAST) as app:
        await asyncio.sleep(CATCH_UP_S)
        assert app.story.replies == 1 and FIRST.caption in screen_text(app)
        await asyncio.sleep(2)
        assert app.cue == result


@awaited
async def test_no_caption_stands_while_a_new_screen_lacks_what_it_tells():
    result = Cue(scene="1/6", caption="Mended", screen="hints", awaits="not on the screen")
    async with playing(FIRST, result, LAST) as app:
        await asyncio.sleep(3)
        text = screen_text(app)
        assert app.current_mode == "hints"
        assert FIRST.caption not in text and result.caption not in text
        await asyncio.sleep(CATCH_UP_S - 1)
        assert result.caption in screen_text(app)


@awaited
async def test_only_keys_that_work_are_shown():
    async with playing(Cue(scene="1/6", caption="One", seconds=2), LAST) as app:
        text = screen_text(app)
        assert "enter Skip" in text and not any(key in text for key in ("Kill", "kills", "2 ring"))
        await asyncio.sleep(3)
        text = screen_text(app)
        assert "enter Skip" not in text and "K Kill" in text and "2 ring" in text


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
