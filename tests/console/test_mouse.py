"""Double clicks on the overview, and its key for a resize."""

from __future__ import annotations

import pytest

from tests.harness.kvctl.pilot import awaited, opened, screen_text, settled


@pytest.mark.parametrize(("panel", "screen"), [("#handoff", "hints"), ("#merkle", "repair")])
@awaited
async def test_a_double_click_on_a_panel_opens_its_screen(panel, screen):
    async with opened() as (app, pilot):
        await pilot.click(panel, offset=(5, 1))
        await pilot.double_click("#events", offset=(5, 1))
        assert app.current_mode == "overview"
        await pilot.double_click(panel, offset=(5, 1))
        await settled(pilot)
        assert app.current_mode == screen


@awaited
async def test_plus_offers_other_sizes_of_a_local_cluster_only():
    async with opened() as (app, pilot):
        await pilot.press("plus")
        assert "cluster resize" not in screen_text(app)
        app.cluster = object()
        await pilot.press("plus")
        await settled(pilot)
        assert "kvctl cluster resize 6" in screen_text(app)
        await pilot.press("m")
        await settled(pilot)
        await pilot.press("y")
        await settled(pilot)
        assert app.runner.lines == ["kvctl cluster resize 4"]
