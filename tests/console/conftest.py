"""What makes Textual quick and steady in all tests of the console."""

from __future__ import annotations

from typing import Any

import pytest
from textual._context import active_app
from textual.css.model import RuleSet
from textual.css.stylesheet import Stylesheet
from textual.pilot import Pilot

from kvctl import Client
from tests.conftest import Kvctl
from tests.harness.kvctl.pilot import rest

PARSED: dict[tuple[object, ...], list[RuleSet]] = {}
"""A style sheet and the colours of a theme -> its rules."""


@pytest.fixture(autouse=True)
def styles_are_parsed_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Textual keeps parsed rules for one app. Here all consoles of a session share them."""
    parse = Stylesheet._parse_rules

    def parsed(sheet: Stylesheet, *args: Any, **named: Any) -> list[RuleSet]:
        key = (*args, *named.items(), *sheet._variables.items())
        if key not in PARSED:
            PARSED[key] = parse(sheet, *args, **named)
        return PARSED[key]

    monkeypatch.setattr(Stylesheet, "_parse_rules", parsed)


@pytest.fixture(autouse=True)
def keys_wait_for_the_console(monkeypatch: pytest.MonkeyPatch) -> None:
    """After a key the pilot waits until the console has nothing to do.

    By itself it sleeps until the process has used no processor for 20 ms, twice for each key. That
    is long on an idle machine, and says nothing on a busy one.
    """

    async def wait_for_idle(min_sleep: float = 0, max_sleep: float = 1) -> None:
        await rest(active_app.get())

    async def wait_for_screen(pilot: Pilot[None]) -> bool:
        await rest(pilot.app)
        return True

    monkeypatch.setattr(Pilot, "_wait_for_screen", wait_for_screen)
    monkeypatch.setattr("textual.app.wait_for_idle", wait_for_idle)
    monkeypatch.setattr("textual.pilot.wait_for_idle", wait_for_idle)


@pytest.fixture(scope="module")
def kv(tmp_path_factory):
    shell = Kvctl(tmp_path_factory.mktemp("data") / "home")
    try:
        with Client(shell.up(1, "-q", "16", "-o", "json").json["connect"], 30, key="") as client:
            yield client
    finally:
        shell.end()
