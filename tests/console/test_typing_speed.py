"""Keys at typing speed: an early `y`, the keys behind it, and the bottom line that names what works."""

import asyncio

import pytest

from kvctl.console.actions import Outcome, Preview
from kvctl.console.text.help import _entry
from kvctl.console.widgets.dialogs import EARLY_YES_DROPPED, Confirm
from kvctl.operate.permissions import Permissions
from kvctl.render.faults import NOTHING_HEALED
from kvnode.protocol.rules import Role
from tests.harness.kvctl.pilot import (
    CALM,
    KILLED,
    Noted,
    awaited,
    opened,
    screen_text,
    settled,
    typed,
)


@pytest.fixture(autouse=True)
def home(monkeypatch, tmp_path):
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))


class Slow(Noted):
    """Its dry runs and its commands take a second each."""

    def __init__(self, preview=None):
        super().__init__(preview)
        self.steps = []

    async def preview(self, action):
        self.steps.append("check")
        await asyncio.sleep(1)
        return self.seen

    async def carry_out(self, action):
        await asyncio.sleep(1)
        self.steps.append("done")
        return await super().carry_out(action)


async def typed_at_once(pilot, *keys):
    typed(pilot.app, *keys)
    await asyncio.sleep(6)
    await settled(pilot)


def footer(app):
    return screen_text(app).splitlines()[-1]


@awaited
async def test_early_keys_act_in_their_order_and_each_check_sees_the_command_before_it():
    async with opened(CALM, runner=Slow()) as (app, pilot):
        await typed_at_once(pilot, "K", "y", "right", "K", "y")
        assert app.runner.lines == ["kvctl fault kill n1", "kvctl fault kill n2"]
        assert app.runner.steps == ["check", "done", "check", "done"]


@pytest.mark.parametrize(
    "found",
    [Preview(problem="n1 is not running"), Preview(risks=("a risk",)), Preview(breaks_quorum=True)],
    ids=["problem", "risk", "word"],
)
@awaited
async def test_an_early_yes_and_the_keys_behind_it_are_dropped_if_the_check_finds_something(found):
    async with opened(CALM, runner=Slow(found)) as (app, pilot):
        await typed_at_once(pilot, "K", "y", "y", "n", "1", "enter")
        assert isinstance(app.screen, Confirm) and not app.runner.lines
        assert EARLY_YES_DROPPED in screen_text(app)
        assert app.screen.query_one("#word").value == ""
        assert ("y Do it" in footer(app)) == bool(found.risks)
        assert "Cancel" in footer(app) and "Heal all" not in footer(app)


@pytest.mark.parametrize("key", ["n", "escape"])
@awaited
async def test_an_early_yes_can_be_taken_back(key):
    async with opened(CALM, runner=Slow()) as (app, pilot):
        await typed_at_once(pilot, "K", "y", key)
        assert not isinstance(app.screen, Confirm) and not app.runner.lines


@awaited
async def test_lost_writes_have_two_sizes():
    async with opened(CALM, (80, 24), runner=Slow()) as (app, pilot):
        await typed_at_once(pilot, "W")
        assert "200,000 keys (m)" in screen_text(app)
        await typed_at_once(pilot, "y", "W", "m", "y")
        small = "kvctl fault lose-writes n1"
        assert app.runner.lines == [small, f"{small} --keys 200000"]


@awaited
async def test_an_identity_that_may_only_read_is_named_and_gets_only_the_keys_that_work():
    async with opened(CALM, (80, 24)) as (app, pilot):
        app.permissions, app.state.reader = Permissions(identity="ann", role=Role.READ), "ann"
        await pilot.press("W")
        await settled(pilot)
        assert "ann may only read" in screen_text(app).splitlines()[0]
        assert "ann has the role read" in screen_text(app) and not app.runner.lines
        assert footer(app).startswith(" K Kill  H Heal all")


@awaited
async def test_the_arrows_pass_over_dead_nodes():
    async with opened(KILLED) as (app, pilot):
        app.screen.query_one("#nodes").move_to("n3")
        await settled(pilot)
        assert "Lose writes" not in footer(app)
        marked = []
        for key in ["right"] * 5 + ["left"]:
            await pilot.press(key)
            marked.append(app.screen.marked_node)
        assert marked == ["n4", "n5", "n1", "n2", "n4", "n2"]
        await settled(pilot)
        assert "Lose writes" in footer(app)


@awaited
async def test_healing_nothing_is_no_success():
    runner = Noted(ran=Outcome(0, NOTHING_HEALED + "\n", "n2 stays down"))
    async with opened(CALM, runner=runner) as (app, pilot):
        await pilot.press("H")
        await settled(pilot)
        assert app.last_line == ((f"{NOTHING_HEALED}; n2 stays down", "warn"),)


def test_a_long_word_of_the_help_stands_apart_from_its_meaning():
    (((head, _), text),) = _entry("sloppy quorum", "in mode eventual", 100)
    assert head + text == "  sloppy quorum in mode eventual"
