"""What a picture of the screen would show: nothing is cut or hidden, also among 16 colours."""

from __future__ import annotations

import pytest
from msgspec.structs import replace
from rich.style import Style

from kvctl.cli.line.parser import parse_line
from kvctl.console.actions import Action
from kvctl.console.app import Console
from kvctl.console.model.view import Window
from kvctl.console.screens.faults import KINDS
from kvctl.console.screens.plan import HEAD_MOST, fitted
from kvctl.console.screens.repair import summary_line
from kvctl.console.text.exchanges import refill_lines
from kvctl.console.text.facts import sight_lines
from kvctl.console.themes import SIXTEEN
from kvctl.console.widgets.dialogs import TextDialog
from kvctl.console.widgets.grid import Cells, PartitionCell
from kvctl.console.widgets.lesson import summed_up
from kvctl.console.widgets.toast import Toast
from kvctl.console.widgets.tones import text_of
from kvctl.labs.lesson import Note
from tests.harness.kvctl.pilot import CALM, KILLED, awaited, opened, screen_text, until, view_of


def styles_of(app: Console, text: str) -> list[Style]:
    """The styles of the pieces on the screen that have this text."""
    strips = app.screen._compositor.render_strips()
    return [part.style for row in strips for part in row if part.style and text in part.text]


@pytest.mark.parametrize("moment", [CALM, KILLED])
@awaited
async def test_every_kind_of_fault_is_named_on_a_small_terminal(moment: int) -> None:
    async with opened(moment, (80, 24)) as (app, pilot):
        await pilot.press("6")
        await until(pilot, lambda: "What n can inject" in screen_text(app))
        assert [kind for kind in KINDS if kind not in screen_text(app)] == []
        assert "…" not in screen_text(app).partition("What n can inject")[2]


@awaited
async def test_among_16_colours_a_dialog_leaves_the_page_its_colours() -> None:
    async with opened(CALM) as (app, pilot):
        app.theme = SIXTEEN.name
        await pilot.press("3")
        await until(pilot, lambda: "Who sees whom" in screen_text(app))
        before = [style.color for style in styles_of(app, "▇▇")]
        await pilot.press("ctrl+k")
        await until(pilot, lambda: "Are you sure?" in screen_text(app))
        assert [style.color for style in styles_of(app, "▇▇")] == before != []


@awaited
async def test_among_16_colours_a_message_is_one_bar_of_one_colour() -> None:
    async with opened(CALM) as (app, pilot):
        app.theme = SIXTEEN.name
        app.say("it is done", "good")
        await until(pilot, lambda: "it is done" in screen_text(app))
        assert [style.reverse for style in styles_of(app, " it is done ")] == [True]
        toast = app.screen.query_one(Toast)
        line = toast.render_line(0)
        toast.show((), 120, 36)  # behind a dialog it is painted once more after its end
        assert toast.render_line(0) == line


@awaited
async def test_a_partition_without_a_quorum_stays_red_under_the_cursor() -> None:
    async with opened(CALM) as (app, pilot):
        await pilot.press("2", "v")
        await until(pilot, lambda: "a block for each owner" in screen_text(app))
        grid = app.screen.query_one(Cells)
        grid.show((PartitionCell("", "", "plain", (("×", "ground on red"),)),) * 2)
        under, other = (part.style for part in grid.render_line(0) if "×" in part.text)
        assert under == other


def test_a_question_and_its_result_name_every_node_that_is_killed() -> None:
    action = Action(("fault", "kill", "n2", "n4", "--for", "9s"))
    call = parse_line(action.argv)
    assert call.question.startswith("Kill each of n2, n4 (SIGKILL).")
    assert action.result(call, [], "H") == "each of n2, n4 was killed; H heals"


def test_one_exchange_is_counted_in_the_singular() -> None:
    assert summary_line(view_of(CALM), 1)[0] == " 1 exchange running  "


@pytest.mark.parametrize(("ago_ms", "lost"), [(1_000, "its disk"), (60_000, "writes")])
def test_a_wiped_node_has_lost_its_disk_from_the_first_rows_on(ago_ms: int, lost: str) -> None:
    """Hints and exchanges may have brought it more by then. A wipe before an earlier start is over."""
    view = view_of(CALM)
    row = view.rows[0]
    report = replace(row.report, keys=900, uptime_ms=1_000, counters={"refilled_rows": 3})
    wipe = Window("f1", "wipe", row.id, 0, view.at_ms - ago_ms)
    (line,) = refill_lines(replace(view, rows=(replace(row, report=report),), windows=(wipe,)))
    assert text_of(line[0]).startswith(f" {row.id} lost {lost}")


@pytest.mark.parametrize(
    ("command", "output", "shown"),
    [
        ("kvctl fault kill n2 --yes", "ID  TARGET\nf1  n2", "n2 was killed"),
        ("kvctl repair pause", "NODE  REPAIR\nn1    paused", "done"),
        ("kvctl status", "\n".join(["UN  n1"] * 9), "9 lines, in a box"),
        ("kvctl hints drop n2", "NODE  HINTS\n(exit 6)", "NODE  HINTS\n(exit 6)"),
        ("kvctl get cart --siblings", "milk\neggs", "milk\neggs"),
        ("kvctl hints ls", "HOLDER  FOR\nn1      n2", "HOLDER  FOR\nn1      n2"),
    ],
)
def test_a_lesson_has_one_line_for_a_change_and_keeps_answers_and_failures(
    command: str, output: str, shown: str
) -> None:
    notes = [Note("command", command, parse_line(command.split()[1:])), Note("output", output)]
    assert [note.text for note in summed_up(notes)] == [command, shown]


@awaited
async def test_a_table_that_is_a_little_too_wide_for_its_box_keeps_its_last_column() -> None:
    rows = (
        "--  Node  Address           Owns  Keys    Load  Hints  For it     P99  Faults",
        "UN  n1    127.0.0.1:49855  25.0%   523  7.6 KB      0       0  21.9ms  partition",
    )
    async with opened(CALM, (80, 24)) as (app, pilot):
        await app.push_screen(TextDialog("kvctl status", [(row,) for row in rows]))
        await until(pilot, lambda: "kvctl status" in screen_text(app))
        head, row = (
            line for line in screen_text(app).splitlines() if "P99 F" in line or ":49855" in line
        )
        assert head.index("Faults") == row.index("partition")


@pytest.mark.parametrize("moment", [CALM, KILLED])
@awaited
async def test_a_small_terminal_has_whole_columns_of_what_a_node_sees(moment: int) -> None:
    async with opened(moment, (80, 24)) as (app, _):
        row = app.view.rows[0]
    head, *peers = ("".join(map(text_of, line)).rstrip() for line in sight_lines(row, 35)[1:])
    assert max(map(len, (head, *peers))) <= 35
    assert ("SUSPECTED BY" in head) == (moment == KILLED) != ("PHI" in head)


def test_a_plan_that_is_too_long_says_where_the_rest_is() -> None:
    lines = fitted([(("word " * 20, "plain"),)] * 4, 76)
    assert len(lines) == HEAD_MOST and ":cluster plan" in text_of(lines[-1][0])
    assert len(fitted([(("word " * 20, "plain"),)] * 3, 76)) == 6
