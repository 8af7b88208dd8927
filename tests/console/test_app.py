"""The console as its user meets it: keys, screens, filters and commands."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
from textual.widgets import Input

from kvctl.client.errors import Invalid
from kvctl.console.app import Console
from kvctl.console.keymap import SCREEN_TABS, read_keymap
from kvctl.console.screens import SCREENS
from kvctl.console.screens.key import KeyPage
from kvctl.console.screens.node import NodePage
from kvctl.console.screens.partition import PartitionPage
from kvctl.console.text.words import WORDS
from kvctl.console.widgets.dialogs import TextDialog
from kvctl.console.widgets.grid import Cells
from kvctl.console.widgets.pane import Pane
from kvctl.console.widgets.table import KeyTable
from tests.harness.kvctl.pilot import (
    CALM,
    DRAINING,
    KILLED,
    SPLIT,
    Noted,
    Still,
    awaited,
    opened,
    screen_text,
    settled,
    table,
    view_of,
)

SIZES = ((80, 24), (50, 12), (20, 5))


@awaited
async def test_the_first_screen_answers_the_first_question() -> None:
    """The overview says whether the cluster takes reads and writes, what is wrong, and when it
    ends.
    """
    async with opened(KILLED) as (app, _):
        text = screen_text(app)
        assert "READ-WRITE" in text
        assert "n3 is down" in text
        assert "when you heal it" in text
        assert "0.4s old" in text


@awaited
async def test_every_screen_has_a_number_a_name_and_nothing_focused_that_takes_text() -> None:
    """Each screen opens by its number and by `:name`, and then letters are keys, not text."""
    async with opened(SPLIT) as (app, pilot):
        for place in SCREEN_TABS:
            await pilot.press(place.number)
            await settled(pilot)
            assert app.screen is app.screen_stack[-1]
            assert type(app.screen) is SCREENS[place.name]
            assert not isinstance(app.focused, Input)
            assert "SPLIT" in screen_text(app), place.name
        await pilot.press("colon", *"hints", "enter")
        await settled(pilot)
        assert type(app.screen) is SCREENS["hints"]
        await pilot.press("minus")
        await settled(pilot)
        assert type(app.screen) is SCREENS[SCREEN_TABS[-1].name], "back to the one before"


@awaited
async def test_no_size_is_refused() -> None:
    """Every screen shows its status line at any size, and everything again when the terminal grows."""
    async with opened(SPLIT) as (app, pilot):
        for place in SCREEN_TABS:
            await pilot.press(place.number)
            for size in SIZES:
                await pilot.resize_terminal(*size)
                await settled(pilot)
                assert "kvctl" in screen_text(app)
        await pilot.resize_terminal(120, 36)


@awaited
async def test_the_terminal_is_resized_under_a_dialog() -> None:
    """The dialog survives any size, and the focus stays on Cancel."""
    runner = Noted()
    async with opened(CALM, runner=runner) as (app, pilot):
        await pilot.press("3")
        await settled(pilot)
        await pilot.press("ctrl+k")
        await settled(pilot)
        for size in (*SIZES, (120, 36)):
            await pilot.resize_terminal(*size)
            await settled(pilot)
            assert app.focused is not None
            assert app.focused.id == "cancel"
        await pilot.press("enter")
        await settled(pilot)
        assert runner.lines == []


@pytest.mark.parametrize("keys", [(), ("6",), ("3", "enter"), ("question_mark",), ("3", "ctrl+k")])
@awaited
async def test_q_quits_from_anywhere(keys: tuple[str, ...]) -> None:
    """`q` closes the console from a screen, a page, the help and a confirmation."""
    async with opened(CALM) as (app, pilot):
        for key in keys:
            await pilot.press(key)
            await settled(pilot)
        await pilot.press("q")
        await settled(pilot)
        assert not app.is_running or app._exit


@awaited
async def test_help_lists_the_keys_that_work_here() -> None:
    """The help lists the keys of this screen, of its table, and of all screens."""
    async with opened(CALM) as (app, pilot):
        await pilot.press("6", "question_mark")
        await settled(pilot)
        assert isinstance(app.screen, TextDialog)
        text = app.screen.query_one("#text").text
        assert "inject a fault" in text
        assert "one row down" in text
        assert "close the console" in text
        assert "kill this node" not in text, "that is a key of another screen"


@awaited
async def test_a_filter_shows_only_what_was_asked_for() -> None:
    """The filter works while it is typed; `!` inverts it; escape removes it."""
    async with opened(SPLIT) as (app, pilot):
        await pilot.press("3")
        await settled(pilot)
        await pilot.press("slash", "n", "2")
        await settled(pilot)
        assert table(app, "all").keys == ("n2",)
        await pilot.press("enter")
        await settled(pilot)
        assert app.focused is table(app, "all")
        await pilot.press("escape")
        await settled(pilot)
        assert len(table(app, "all").keys) == 5
        await pilot.press("slash", "exclamation_mark", "n", "2", "enter")
        await settled(pilot)
        assert table(app, "all").keys == ("n1", "n3", "n4", "n5")


@awaited
async def test_the_cursor_stays_on_its_row_whatever_the_refresh_does() -> None:
    """The cursor follows its row by key when rows come, go or change their order."""
    view = view_of(CALM)
    async with opened(view) as (app, pilot):
        await pilot.press("3")
        await settled(pilot)
        await pilot.press("down", "down", "down")
        assert table(app, "all").cursor_key == "n4"
        assert isinstance(app.feed, Still)
        for rows in (view.rows[::-1], view.rows[2:], (view.rows[3],), view.rows):
            ring = msgspec.structs.replace(
                view.ring, members=tuple(m for r in rows for m in view.ring.members if m.id == r.id)
            )
            app.feed.show(msgspec.structs.replace(view, rows=rows, ring=ring))
            await settled(pilot)
            assert table(app, "all").cursor_key == "n4"
        await pilot.press("s", "S", "s")
        assert table(app, "all").cursor_key == "n4"


@awaited
async def test_enter_opens_a_node_and_escape_comes_back() -> None:
    """The page of a node shows the node's own report."""
    async with opened(SPLIT) as (app, pilot):
        await pilot.press("3")
        await settled(pilot)
        await pilot.press("down", "enter")
        await settled(pilot)
        text = screen_text(app)
        assert "Node n2" in text
        assert "sqlite, durability fsync" in text
        await pilot.press("escape")
        await settled(pilot)
        assert type(app.screen) is SCREENS["nodes"]


@awaited
async def test_the_matrix_shows_both_sides_of_a_partition() -> None:
    """Each row of the matrix shows what that observer reported."""
    async with opened(SPLIT) as (app, pilot):
        await pilot.press("3")
        await settled(pilot)
        lines = [line.split() for line in app.screen.query_one("#matrix").text.splitlines()]
        assert lines[1][:2] == ["n1", "-"]
        assert lines[1][2] == "up"
        assert lines[1][4:] == ["down"] * 3
        assert lines[4][1] == "down"


@awaited
async def test_partitions_are_cells_and_enter_opens_one() -> None:
    """Arrows move the cursor, and the selected partition is described below the grid."""
    async with opened(SPLIT) as (app, pilot):
        await pilot.press("2", "v")
        await settled(pilot)
        await pilot.press("right", "right", "down")
        await settled(pilot)
        grid = app.screen.query_one("#grid")
        assert grid.cursor == 2 + grid.across
        assert f" {grid.cursor}  slots" in screen_text(app)
        await pilot.press("enter")
        await settled(pilot)
        assert f"Partition {grid.cursor}" in screen_text(app)
        assert "no cluster to ask" in screen_text(app)


@awaited
async def test_events_follow_until_one_reads() -> None:
    """The table shows the newest event until the user moves the cursor up."""
    async with opened(KILLED) as (app, pilot):
        await pilot.press("7")
        await settled(pilot)
        events = table(app, "all-events")
        assert events.cursor_key == events.keys[-1]
        await pilot.press("up", "up")
        await settled(pilot)
        at = events.cursor_key
        assert isinstance(app.feed, Still)
        app.feed.show(view_of(60))
        await settled(pilot)
        assert events.cursor_key == at
        assert events.keys[-1] != at


@awaited
async def test_the_age_of_what_is_shown_is_told_and_grows() -> None:
    """The age of the data grows while no new data arrives."""
    async with opened(CALM) as (app, pilot):
        assert isinstance(app.feed, Still)
        app.feed.age_ms = 7_400
        app._tick()
        await settled(pilot)
        assert "7.4s old" in screen_text(app)


@awaited
async def test_a_held_screen_stands_still_and_says_so() -> None:
    """Space pauses the display, and space resumes it."""
    async with opened(CALM) as (app, pilot):
        await pilot.press("space")
        assert isinstance(app.feed, Still)
        app.feed.show(view_of(KILLED))
        await settled(pilot)
        text = screen_text(app)
        assert "FROZEN" in text
        assert "READ-WRITE" not in text, "a frozen picture says nothing of the cluster as it is now"
        assert "space shows the cluster as it is now" in text
        assert "n3 is down" not in text
        await pilot.press("3")
        await settled(pilot)
        assert "FROZEN" in screen_text(app)
        assert "READ-WRITE" not in screen_text(app)
        await pilot.press("1", "space")
        app.feed.show(view_of(KILLED))
        await settled(pilot)
        assert "n3 is down" in screen_text(app)


@awaited
async def test_on_the_first_screen_the_panel_with_the_cursor_has_the_focus() -> None:
    """Where nothing is wrong, enter opens the node under the cursor. Otherwise tab goes from what is
    wrong to the nodes, and the last line says so.
    """
    async with opened(CALM) as (app, pilot):
        assert app.focused is table(app, "nodes")
        assert "tab Panel" not in screen_text(app), "the other panel is empty"
        await pilot.press("down", "enter")
        await settled(pilot)
        assert isinstance(app.screen, NodePage)
    async with opened(KILLED) as (app, pilot):
        assert app.focused is table(app, "troubles")
        assert "tab Panel" in screen_text(app)
        await pilot.press("tab")
        await settled(pilot)
        assert app.focused is table(app, "nodes")


@awaited
async def test_a_click_moves_the_cursor_and_a_title_sorts() -> None:
    """A click selects a row, and a click on a title sorts by that column."""
    async with opened(CALM) as (app, pilot):
        await pilot.press("3")
        await settled(pilot)
        await pilot.click("#all", offset=(6, 4))
        assert table(app, "all").cursor_key == "n3"
        await pilot.click("#all", offset=(9, 1))
        await pilot.click("#all", offset=(9, 1))
        await settled(pilot)
        assert table(app, "all").keys == ("n5", "n4", "n3", "n2", "n1")
        assert table(app, "all").cursor_key == "n3"


def test_the_users_own_keys_are_read_and_judged(tmp_path: Path) -> None:
    """The user can set any key by its id; an unknown id is an error that lists the known ones."""
    path = tmp_path / "keys.toml"
    assert read_keymap(path, ()) == {}
    path.write_text('heal_all = "ctrl+h"\n')
    assert read_keymap(path, ("heal_all",)) == {"heal_all": "ctrl+h"}
    path.write_text('heal_al = "ctrl+h"\n')
    with pytest.raises(Invalid, match="unknown key `heal_al`: did you mean `heal_all`"):
        read_keymap(path, ("heal_all",))
    path.write_text("heal_all = 3\n")
    with pytest.raises(Invalid, match="must be a key"):
        read_keymap(path, ("heal_all",))


@awaited
async def test_a_remapped_key_works_and_the_old_one_does_not(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The console reads `keys.toml` in its home."""
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    (tmp_path / "keys.toml").write_text('go_faults = "f8"\n')
    async with opened(CALM) as (app, pilot):
        await pilot.press("6")
        await settled(pilot)
        assert type(app.screen) is SCREENS["overview"]
        await pilot.press("f8")
        await settled(pilot)
        assert type(app.screen) is SCREENS["faults"]


def test_the_command_line_does_without_textual() -> None:
    """`kvctl get` starts quickly because the command line does not import the console."""
    code = (
        "import sys; from kvctl.cli.line.tree import tree_of; tree_of();"
        "sys.exit(any(name.split('.')[0] == 'textual' or name == 'kvctl.console' for name in "
        "sys.modules))"
    )
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0


def test_tables_are_the_only_lists() -> None:
    """Every screen with rows uses `KeyTable`, whose cursor stays on its row."""
    for path in (Path(__file__).parents[2] / "kvctl" / "console").rglob("*.py"):
        assert "DataTable" not in path.read_text(), path
    assert KeyTable.BINDINGS


@awaited
async def test_a_number_pressed_twice_goes_to_the_screen_itself() -> None:
    """The first press returns to the page that was open there, the second one leaves it."""
    async with opened(CALM) as (app, pilot):
        await pilot.press("3", "enter")
        await settled(pilot)
        assert isinstance(app.screen, NodePage)
        await pilot.press("4", "3")
        await settled(pilot)
        assert isinstance(app.screen, NodePage)
        await pilot.press("3")
        await settled(pilot)
        assert type(app.screen) is SCREENS["nodes"]


@awaited
async def test_faults_are_healed_from_every_screen() -> None:
    """H is a key of the whole console."""
    runner = Noted()
    async with opened(SPLIT, runner=runner) as (_, pilot):
        for tab in SCREEN_TABS:
            await pilot.press(tab.number, "H")
            await settled(pilot)
    assert runner.lines == ["kvctl fault heal --all"] * len(SCREEN_TABS)


def test_a_letter_means_one_thing_on_all_screens() -> None:
    """Whoever has learned a key on one page can rely on it on the others. The screen `play` has
    letters of its own, which it shows, and hides none of the whole console.
    """
    assert not {b.key for b in SCREENS["play"].BINDINGS} & {b.key for b in Console.BINDINGS}
    screens = [page for name, page in SCREENS.items() if name != "play"]
    pages = (*screens, NodePage, PartitionPage, KeyPage, Console, KeyTable, Pane, Cells)
    meanings: dict[str, set[str]] = {}
    for page in pages:
        for binding in vars(page).get("BINDINGS", ()):
            for key in binding.key.split(","):
                if len(key) == 1 or key.startswith("ctrl+"):
                    meanings.setdefault(key, set()).add(binding.description)
    assert {key: labels for key, labels in meanings.items() if len(labels) > 1} == {}


EVIDENT = {
    *("", "NODE", "ADDRESS", "AT", "EVENT", "KEY", "VALUE", "BYTES", "OWNERS", "OPS/S", "MEMORY"),
    *(
        "DISK",
        "UP FOR",
        "WHAT",
        "WHY",
        "ENDS",
        "ID",
        "KIND",
        "TARGET",
        "SINCE",
        "FROM",
        "TO",
        "SENT",
    ),
    *(
        "LASTED",
        "LEFT",
        "RATE",
        "FOR",
        "OWNER IS",
        "PARTITION",
        "BETWEEN",
        "KEYS",
        "HASHES",
        "MEMBER",
    ),
    *("REPAIR", "EXCHANGES", "AFTER", "GIVES", "DONE", "TIME LEFT", "HINTS"),
}
"""Titles that need no explanation, or that stand beside another word in the help."""


@awaited
async def test_the_help_explains_the_title_of_every_column() -> None:
    """A word on the screen is explained where it stands."""
    async with opened(SPLIT) as (app, pilot):
        for tab in SCREEN_TABS:
            await pilot.press(tab.number)
            await settled(pilot)
            titles = {c.title for table in app.screen.query(KeyTable) for c in table._columns}
            assert titles - EVIDENT <= WORDS[tab.name].keys(), tab.name


@awaited
async def test_rows_out_of_sight_are_counted() -> None:
    """The frame says which rows are visible, and in which direction there are more."""
    async with opened(SPLIT, size=(80, 24)) as (app, pilot):
        await pilot.press("4")
        await settled(pilot)
        assert "▼ 1-9 of 12" in screen_text(app)
        await pilot.press("G")
        await settled(pilot)
        assert "▲ 4-12 of 12" in screen_text(app)
        await pilot.press("2", "v")
        await settled(pilot)
        assert "▼ 0-191 of 256 partitions" in screen_text(app)


@awaited
async def test_all_plots_have_one_time_axis() -> None:
    """A fault stands at the same place in the plots above each other."""
    async with opened(DRAINING) as (app, pilot):
        await pilot.press("8")
        await settled(pilot)
        lines = screen_text(app).splitlines()
        bars = {line.index("━") for line in lines if "net split" in line and "━" in line}
        assert len(bars) == 1
        axes = {line.index("now") for line in screen_text(app).splitlines() if "now" in line}
        assert len(axes) == 1


@pytest.mark.parametrize(
    ("moment", "keys", "shown"),
    [
        (SPLIT, "2v", ("OWNER  NODE", "SIDE")),
        (SPLIT, "3", ("Node n1", "hints for it")),
        (KILLED, "4", ("Node n3", "address")),
        (KILLED, "6", ("Fault ", "or kvctl fault heal f1")),
        (KILLED, "7", ("What the nodes reported", "n3")),
    ],
)
@awaited
async def test_what_is_under_the_cursor_is_shown_beside_its_list(
    moment: int, keys: str, shown: tuple[str, ...]
) -> None:
    """Nobody has to open an item to see what it is."""
    async with opened(moment) as (app, pilot):
        await pilot.press(*keys)
        await settled(pilot)
        text = screen_text(app)
        assert all(part in text for part in shown), text


@awaited
async def test_nothing_to_heal_is_said_as_such() -> None:
    """It needs no time either."""
    async with opened(CALM) as (app, pilot):
        await pilot.press("x")
        await settled(pilot)
        assert "nothing is wrong" in screen_text(app)


@awaited
async def test_a_page_is_complete_without_a_second_view() -> None:
    """A paused replay sends none. Each panel is filled for the size that it has in the end."""
    async with opened(SPLIT) as (app, pilot):
        for key in ("1", "3", "enter", "5"):
            await pilot.press(key)
            first = screen_text(app)
            app._renew()
            await pilot.pause(0.2)
            assert screen_text(app) == first, key


@awaited
async def test_another_theme_reaches_the_pages_that_were_out_of_sight() -> None:
    """They look like pages that were opened after the change."""
    pictures = []
    for before, after in ((("3", "enter", "1"), ("3",)), ((), ("3", "enter"))):
        async with opened(SPLIT, (80, 24)) as (app, pilot):
            await pilot.press(*before)
            app.theme = "textual-light"
            await settled(pilot)
            for keys in (after, ("escape",)):
                await pilot.press(*keys)
                pictures.append(app.export_screenshot(simplify=True))
    assert pictures[:2] == pictures[2:]
