"""Findings and their evidence, the tables of nodes and links, and plots of the nodes' history."""

import re

import pytest
from msgspec.structs import replace

from kvctl.console.model.history import joined, points_of
from kvctl.console.model.recording import Recorder, Recording
from kvctl.console.model.replay import Replay
from kvctl.console.model.troubles import troubles_of
from kvctl.console.model.view import Point, concealed
from kvctl.console.periods import DAY_MS, Period
from kvctl.console.screens.evidence import EvidencePage, line_of
from kvctl.facts.evidence import Evidence, TimeSeries
from tests.harness.kvctl.histories import HistoryAsker, diagnosed, history_until
from tests.harness.kvctl.pilot import (
    CALM,
    SPLIT,
    awaited,
    opened,
    screen_text,
    settled,
    view_of,
)

DOTS = "[\u2801-\u28ff]"


async def after(pilot, *keys):
    await pilot.press(*keys)
    await settled(pilot)
    return screen_text(pilot.app)


@pytest.mark.parametrize("size", [(120, 36), (80, 24)])
@awaited
async def test_a_finding_leads_to_its_evidence_and_to_the_nodes_at_that_time(size):
    async with opened(diagnosed(view_of(CALM)), size) as (app, pilot):
        app.asker = HistoryAsker(app.view.at_ms)
        assert re.search("slow disk: n3 .* ongoing", screen_text(app))
        text = await after(pilot, "enter")
        assert "n3's disk is slow" in text and "n3 ≤150ms" in text and "n1 ≤2.0ms" in text
        text = await after(pilot, "c")
        assert re.findall(r"(n\d) .*▲150ms", text) == ["n3"]
        assert re.search(r"n1 → n2 +0\.5ms", text)
        assert app.asker.asked[-1] == (app.view.diagnosis.notes[0].began_ms - app.view.at_ms, 0)
        text = await after(pilot, "left", "left")
        assert "2.0ms" in text and "150ms" not in text and "Earlier" in text


@awaited
async def test_an_incident_that_is_over_is_listed_as_such():
    view = diagnosed(view_of(CALM))
    view.diagnosis.notes[0] = replace(view.diagnosis.notes[0], ended_ms=view.at_ms - 20_000)
    async with opened(view) as (app, _):
        assert "nothing is wrong now" in screen_text(app) and "ended 20s ago" in screen_text(app)


@awaited
async def test_an_older_note_does_not_scroll_a_worse_finding_out_of_sight():
    async with opened(diagnosed(view_of(CALM)), (80, 24)) as (app, pilot):
        listed = app.screen.query_one("#troubles")
        note = listed.cursor_key
        app.feed.show(replace(view_of(SPLIT), diagnosis=app.view.diagnosis))
        await settled(pilot)
        assert note in listed.keys[1:]
        assert listed.cursor_key == listed.keys[0] and listed.scroll_y == 0


@awaited
async def test_plots_open_filled_and_scroll_back_to_a_gap():
    async with opened(CALM) as (app, pilot):
        app.asker = HistoryAsker(app.view.at_ms)
        text = await after(pilot, "8")
        assert re.search(f"{DOTS}{{28}}", text) and "no history from n4,n5" in text
        text = await after(pilot, "left", "left")
        assert app.asker.asked[-1] == (-240_000, -120_000)
        assert re.search(f"{DOTS}{{6}} {{14,20}}{DOTS}{{6}}", text), text
        assert "until 2m ago" in text and "now" not in text


def test_points_add_up_the_nodes_and_follow_the_consoles_clock():
    points = points_of(history_until(1_000_000), 0, 900_000, offset_ms=100_000)
    assert [point.ops_s for point in points] == [150] * 95 + [None] * 30 + [150] * 75
    assert points[-1].at_ms == 899_000
    for start_ms, rates in ((901_000, [150, 7]), (960_000, [None, 7])):
        live = [Point(start_ms - 1_000), Point(start_ms, ops_s=7)]
        assert [point.ops_s for point in joined(points, live)[-2:]] == rates


def test_the_time_of_a_suspended_console_has_the_nodes_points_or_a_gap():
    live = [Point(1_000 * second, ops_s=1, hints=0) for second in (1, 2, 3, 40, 41)]
    stored = [Point(1_000 * second, hints=1_600) for second in range(4, 40, 2)]
    for known, between in (
        (stored, [1_600] * 18),
        (stored[:3], [1_600] * 3 + [None]),
        ([], [None]),
    ):
        assert [point.hints for point in joined(known, live)] == [0, 0, 0, *between, 0, 0]
    seldom = [Point(30_000 * number, ops_s=1, hints=0) for number in range(4)]
    assert joined([], seldom) == seldom


def test_evidence_has_a_gap_where_nothing_was_measured():
    series = TimeSeries("n1", ((0, 2_000, 1), (2_000, 4_000, 2), (6_000, 8_000, 3)))
    assert line_of(series, "one", 0, 9_000).values == (1, 1, 2, 2, None, 3, 3)


def test_a_period_stays_where_it_was_scrolled_to_within_the_last_day():
    now_ms = 5 * DAY_MS
    earlier = Period(60_000).panned(1, now_ms)
    assert earlier.bounds(now_ms + 9_000) == (now_ms - 90_000, now_ms - 30_000)
    assert earlier.panned(-1, now_ms + 9_000) == Period(60_000)
    assert earlier.panned(10_000, now_ms).bounds(now_ms)[0] == now_ms - DAY_MS


def test_a_replay_has_the_findings_from_their_sample_on(tmp_path):
    view = diagnosed(view_of(CALM))
    recorder = Recorder(tmp_path / "a.kvrec")
    for second, diagnosis in enumerate((None, view.diagnosis, None)):
        sample = replace(view.sample, at_ms=view.at_ms + 1_000 * second, diagnosis=diagnosis)
        recorder.take(sample, view.ring)
    recorder.close()
    replay = Replay(Recording(tmp_path / "a.kvrec"), playing=False)
    assert [replay.view_at(index).diagnosis for index in (2, 0)] == [view.diagnosis, None]


def test_a_lab_can_conceal_faults_and_findings():
    view = concealed(diagnosed(view_of(SPLIT)))
    rows = [(trouble.what, trouble.why) for trouble in troubles_of(view, view.at_ms)]
    assert not re.search("fault|slow disk", f"{rows} {view.events}")


@awaited
async def test_names_in_a_finding_stay_text_and_any_figure_can_be_drawn():
    view, name = diagnosed(view_of(CALM)), "[/b] \x1b[2J宽"
    evidence = tuple(
        Evidence(
            name, name, name, (TimeSeries(name, ((0, view.at_ms, value),)), TimeSeries("", ()))
        )
        for value in (-5.0, 5e-324, 1.7e308)
    )
    note = replace(view.diagnosis.notes[0], rule=name, subjects=(name,), evidence=evidence)
    async with opened(view) as (app, pilot):
        app.push_screen(EvidencePage(app, view.diagnosis, note))
        text = await after(pilot)
        assert "[/b]" in text and "\x1b" not in text
