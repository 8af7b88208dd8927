"""The first screen: its panels, the marked node and the keys for faults; and the choice of a theme."""

from __future__ import annotations

import asyncio

import pytest
from msgspec.structs import replace

from kvctl.cli.line.candidates import KEYS_MAX
from kvctl.console.completion import Completer, Offer
from kvctl.console.text import nodetable
from kvctl.console.themes import DAY, NIGHT, THEME_FILE
from kvctl.console.widgets.dialogs import Confirm
from tests.harness.kvctl.histories import diagnosed
from tests.harness.kvctl.pilot import (
    CALM,
    DRAINING,
    SPLIT,
    awaited,
    opened,
    screen_text,
    settled,
    table,
    typed,
    view_of,
)


@pytest.fixture(autouse=True)
def home(monkeypatch, tmp_path):
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    return tmp_path


@pytest.mark.parametrize("size", [(80, 24), (120, 36), (200, 50)])
@awaited
async def test_the_first_screen_has_ring_nodes_hints_merkle_repair_and_faults(size):
    async with opened(DRAINING, size) as (app, pilot):
        text = screen_text(app)
        for part in ("▸n1", "UN  n5", "delivered, 182 waiting", "Merkle repair", "256 unknown"):
            assert part in text
        assert text.splitlines()[-1].startswith(" K Kill  I Isolate  W Lose writes  H Heal all")
        assert "╳" not in text
        app.feed.show(view_of(SPLIT))
        await settled(pilot)
        assert screen_text(app).count("╳") == 2 or "side 2: n3,n4,n5" in screen_text(app)


@awaited
async def test_faults_act_on_the_node_that_an_arrow_or_a_click_has_marked():
    async with opened(SPLIT, (80, 24)) as (app, pilot):
        await pilot.press("right", "K")
        assert isinstance(app.screen, Confirm)
        await pilot.press("I", "W")
        assert not app.runner.lines
        await pilot.press("y")
        rows = enumerate(screen_text(app).splitlines())
        x, y = next((row.index(" n4 "), y) for y, row in rows if " n4 " in row[:28])
        await pilot.click(offset=(x + 1, y))
        assert "▸n4" in screen_text(app) and table(app, "nodes").cursor_key == "n4"
        await pilot.press("I", "y", "left", "W", "y", "7", "K")
        assert app.runner.lines == [
            "kvctl fault kill n2",
            "kvctl fault partition n4 --for 5m",
            "kvctl fault lose-writes n3",
        ]


@awaited
async def test_a_read_only_console_has_no_keys_for_faults_and_keeps_no_theme(home):
    async with opened(CALM, readonly=True) as (app, pilot):
        await pilot.press(*"KIW", "ctrl+p", *"light", "enter")
        assert not app.runner.lines and "Kill" not in screen_text(app)
        assert app.theme == DAY.name and not (home / THEME_FILE).exists()


@awaited
async def test_the_bindings_of_the_user_win(home):
    (home / "keys.toml").write_text(
        'heal_all = "K"\ndown = "W"\ncompare = "I"\ngo_ring = "p"\nlast = "i"\n'
    )
    async with opened(CALM) as (app, pilot):
        assert "W loses" not in screen_text(app)
        await pilot.press("K", "W")
        assert app.runner.lines == ["kvctl fault heal --all"] and app.screen.marked_node == "n2"
        await pilot.press("I")
        assert app.screen.NAME == "compare"
        await pilot.press("escape", "p")
        assert app.screen.NAME == "ring"
        await pilot.press("1", "i")
        assert app.screen.NAME == "ring"


@awaited
async def test_past_incidents_take_one_line_and_their_age_grows():
    view = diagnosed(view_of(CALM))
    view.diagnosis.notes[:] = [replace(view.diagnosis.notes[0], ended_ms=view.at_ms - 20_000)] * 3
    async with opened(view) as (app, pilot):
        assert table(app, "troubles").outer_size.height == 1
        assert "3 earlier incidents" in screen_text(app)
        app.feed.age_ms += 2_000
        await pilot.press("i")
        assert screen_text(app).count("ended 22s ago") == 3


@awaited
async def test_merkle_and_more_lead_to_screens():
    async with opened(CALM, (80, 24)) as (app, pilot):
        await pilot.press("colon", *"merkle", "enter")
        assert "Merkle trees" in screen_text(app)
        await pilot.click("#last", offset=(screen_text(app).splitlines()[-2].index("more"), 0))
        typed(app, *"actv", "enter")
        await settled(pilot)
        assert "[A activity]" in screen_text(app) and "more" in screen_text(app)


@awaited
async def test_the_chosen_theme_is_kept_and_an_unknown_one_is_ignored(home):
    (home / THEME_FILE).write_bytes(b"\xff[/]\0")
    async with opened() as (app, pilot):
        assert app.theme == NIGHT.name
        await pilot.press("ctrl+p", *"theme", "enter", *"kvctl-l", "enter")
    async with opened() as (app, _):
        assert app.theme == DAY.name


def test_nodes_are_listed_in_natural_order():
    view, names = view_of(CALM), ("n1", "n10", "n11", "n2", "n3")
    view = replace(
        view, rows=tuple(replace(r, id=n) for r, n in zip(view.rows, names, strict=True))
    )
    rows = nodetable.node_rows(nodetable.FULL, view, 0, colour=True)
    assert [row.key for row in rows] == ["n1", "n2", "n3", "n10", "n11"]


def test_a_growing_word_narrows_only_offers_that_were_complete():
    keys = [f"k{number}" for number in range(100, 200)]
    completer = Completer(
        lambda: view_of(CALM),
        lambda _, word: [Offer(key) for key in keys if key.startswith(word)][:KEYS_MAX],
    )
    asyncio.run(completer.offers("get k"))
    assert completer.known_offers("get k19") is None
    asyncio.run(completer.offers("get k19"))
    assert completer.known_offers("get k197") == [Offer("k197")]
    assert [completer.known_offers(line) for line in ("get k1", "put k197", "get k19 ")] == [
        None
    ] * 3
