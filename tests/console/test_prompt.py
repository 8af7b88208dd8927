"""The prompt of the console: it completes and remembers, and its letters are never keys of the page."""

from __future__ import annotations

from functools import partial

import pytest

from kvctl.cli.line.offers import offers
from kvctl.console.app import Console
from kvctl.console.completion import Completer, Offer, completed
from kvctl.console.widgets.prompt import Prompt
from tests.harness.kvctl.pilot import CALM, Noted, Still, awaited, settled, until, view_of


@awaited
async def test_tab_completes_up_remembers_and_no_letter_leaves_the_line() -> None:
    """`p`, `h` and `k` are keys of the page below. In the line they are letters, after tab too."""
    runner = Noted()
    app = Console(Still(view_of(CALM)), runner=runner, commands=partial(offers, None))
    async with app.run_test(size=(120, 36)) as pilot:
        await settled(pilot)
        await pilot.press(":")
        prompt = app.screen.query_one(Prompt)
        await pilot.press(*"fau", "tab")
        await until(pilot, lambda: prompt.value == "fault")  # there is a screen `faults`, too
        await pilot.press("space", "k", "tab")
        await until(pilot, lambda: prompt.value == "fault kill ")
        await pilot.press("tab", *"hpk")
        await until(pilot, lambda: prompt.value.endswith("hpk"))
        assert app.focused is prompt
        prompt.value = "hints ls"
        await pilot.press("enter")
        await until(pilot, lambda: runner.lines == ["kvctl hints ls"])
        await pilot.press("escape", ":", "up")
        assert app.screen.query_one(Prompt).value == "hints ls"


@pytest.mark.parametrize(
    ("line", "there", "then"),
    [
        ("fault ki", ["kill"], "fault kill "),
        ("fault p", ["pause", "partition"], "fault pa"),
        ("fault kill n", ["n1", "n2"], "fault kill n"),
        ("fault partition n1,", ["n2"], "fault partition n1,n2 "),
        ("get my", [], "get my"),
        ("get my", ["my key"], "get 'my key' "),
    ],
)
def test_a_line_is_completed_as_far_as_it_is_certain(
    line: str, there: list[str], then: str
) -> None:
    """With a blank after the only word that fits."""
    assert completed(line, [Offer(word) for word in there]) == then


def test_lines_are_remembered_once_and_the_newest_first() -> None:
    """As a shell does it without duplicates."""
    completer = Completer(lambda: view_of(CALM))
    for line in ("status", "check", "status"):
        completer.remember(line)
    assert [completer.recalled(steps) for steps in (1, 2, 3)] == ["status", "check", None]
    assert completer.begun("ch") == "check"
