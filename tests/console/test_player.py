"""The player's captions, its pause and its end, on a clock of the test's own."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager

from kvctl.console.player import CATCH_UP_S, FILM_IDLE_S, PlayerConsole
from kvctl.console.screens import SCREENS, SUBPAGES
from kvctl.scenarios import cues
from kvctl.scenarios.cues import OUTPUT, PAUSED, RESUMED, Cue
from tests.harness.kvctl.pilot import CALM, Noted, Still, awaited, screen_text, typed, view_of

FIRST = Cue(scene="1/5 Replicas", caption="A key [b]", screen="ring", seconds=2)
LAST = Cue(scene="The end", caption="All claims held.", last=True)


class Script:
    """Like the film's script, it gives its next cue only after a reply."""

    def __init__(self, cues):
        self.cues = list(cues)
        self.replies = 0
        self.is_paused = False
        self.over = False
        self._sent = 0

    def news(self):
        if self._sent == self.replies:
            self._sent += 1
            self.over = not self.cues
            if self.cues:
                self.replies += self.cues[0].timed
                yield self.cues.pop(0).line

    def reply(self, text):
        if text in (PAUSED, RESUMED):
            self.is_paused = text == PAUSED
        else:
            self.replies += 1


@asynccontextmanager
async def playing(*cues, **settings):
    app = PlayerConsole(Still(view_of(CALM)), runner=Noted())
    vars(app).update(story=Script(cues), **settings)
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
        assert "space Resume" in screen_text(app) and app.story.is_paused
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
async def test_without_a_key_the_film_ends_by_itself():
    async with playing(LAST, idle_s=FILM_IDLE_S) as app:
        await asyncio.sleep(FILM_IDLE_S - 3)
        assert app.return_code is None
        await asyncio.sleep(4)
        assert app.return_code == 0


@awaited
async def test_after_a_key_the_viewer_has_the_controls_until_q():
    async with playing(LAST, idle_s=FILM_IDLE_S) as app:
        typed(app, "H")
        await asyncio.sleep(FILM_IDLE_S + 5)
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


@awaited
async def test_a_demo_stays_until_it_is_closed():
    async with playing(LAST) as app:
        await asyncio.sleep(3 * FILM_IDLE_S)
        assert app.return_code is None and LAST.caption in screen_text(app)


@awaited
async def test_a_claim_stands_below_its_caption_for_its_own_time():
    caption = Cue(scene="demo", caption="n3 dies")
    claims = [
        Cue(scene="demo", caption="n3 dies", claim="word " * 12, holds=holds)
        for holds in (True, False)
    ]
    for claim, mark in zip(claims, ("✓ checked: word", "✗ FAILED: word"), strict=True):
        async with playing(caption, claim, LAST) as app:
            await asyncio.sleep(3.5)
            _, first, second, *_ = screen_text(app).splitlines()
            assert "n3 dies" in first and mark in second


@awaited
async def test_with_step_each_step_waits_for_enter_and_the_writers_rest():
    async with playing(FIRST, Cue(scene="", caption="Two"), LAST, is_stepping=True) as app:
        for replies in (0, 1):
            await asyncio.sleep(60)
            assert (app.story.replies, app.story.is_paused) == (replies, True)
            assert "enter Next" in screen_text(app)
            typed(app, "enter")
        await asyncio.sleep(1)
        assert app.has_controls and not app.story.is_paused


@awaited
async def test_output_stays_text():
    lines = (("$ kvctl get k", "accent"), ("[bold]a\x1b[2J", "plain"))
    async with playing(Cue(scene="", caption="Get", screen=OUTPUT, output=lines, seconds=9)) as app:
        text = screen_text(app)
        assert "$ kvctl get k" in text and "[bold]a" in text and "\x1b" not in text


@awaited
async def test_space_freezes_only_the_picture_of_a_scenario():
    first, second = (Cue(scene="1s", caption=text, timed=True) for text in ("One", "Two"))
    async with playing(*[first] * 40, *[second] * 200) as app:
        typed(app, "space")
        await asyncio.sleep(5)
        text = screen_text(app)
        assert "the scenario runs on" in text and "One" in text and "enter" not in text
        typed(app, "space")
        await asyncio.sleep(2)
        assert "Two" in screen_text(app)


@awaited
async def test_the_screen_of_a_cue_is_never_run_as_a_command():
    for screen in ("fault heal --all", "put k v", "quit", "node add", "db 3"):
        async with playing(Cue(scene="", caption="One", screen=screen, seconds=9)) as app:
            assert (app.runner.lines, app.return_code, app.state.db) == ([], None, 0)


def test_a_file_can_name_each_screen():
    assert set(cues.SCREENS) == {*SCREENS, *SUBPAGES}
