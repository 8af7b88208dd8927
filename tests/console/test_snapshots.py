"""Pictures of every screen, made from a recording of a real cluster with a clock that stands still.

`pytest tests/console/test_snapshots.py --snapshot-update` makes new pictures; look at them before
you commit them. One console visits all screens, because starting it takes longer than all pictures.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable

import pytest
from syrupy.assertion import SnapshotAssertion
from syrupy.extensions.single_file import SingleFileSnapshotExtension, WriteMode

from kvctl.client.blocking import Client
from kvctl.console.app import Console
from kvctl.console.keymap import SCREEN_TABS
from kvctl.console.model.asker import Answer, Asker
from tests.harness.kvctl.pilot import (
    DRAINING,
    KILLED,
    SPLIT,
    Noted,
    Still,
    awaited,
    settled,
    view_of,
)
from tests.harness.kvctl.samples import Listing

pytestmark = pytest.mark.wording

MOMENTS = {"hints": KILLED, "repair": DRAINING, "plots": DRAINING, "events": DRAINING}
"""The sample at which each screen has most to show. The others show the network partition."""
SIZES = {"120x36": (120, 36), "80x24": (80, 24)}
PAGES = {
    "node": ("3", "enter"),
    "partition": ("2", "enter"),
    "way": ("2", "slash", "a", "enter"),
    "grid": ("2", "v"),
    "counters": ("5", "v"),
    "help": ("6", "question_mark"),
    "new-fault": ("6", "n"),
    "kill": ("3", "ctrl+k"),
}


CARTS = {b"cart:1": (b"milk,bread",), b"cart:2": (b"apple", b"pear"), b"cart:3": (b"tea",)}


@pytest.fixture(autouse=True)
def nothing_depends_on_chance_or_the_user(monkeypatch, tmp_path):
    """The key of `play` is random, and the user may have chosen a theme."""
    monkeypatch.setattr("secrets.token_hex", lambda size: "5a" * size)
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))


class SVGImageExtension(SingleFileSnapshotExtension):
    """A picture in a file of its own, without the checksum that Rich puts into its names."""

    file_extension = "svg"
    _write_mode = WriteMode.TEXT

    def serialize(self, data, **options):
        return re.sub(r"terminal-\d+-", "terminal-", data)


class Lister(Asker):
    """An asker that lists keys and never answers anything else, so other pages stay as they are when
    they open.
    """

    async def ask(self, question: Callable[[Client], Answer]) -> Answer:
        """Return keys, or wait for ever."""
        try:
            return question(Listing(CARTS))  # type: ignore[arg-type]
        except AttributeError:
            await asyncio.Event().wait()
            raise


async def drawn(
    size: tuple[int, int], visits: dict[str, tuple[int, tuple[str, ...]]]
) -> dict[str, str]:
    """Visit screens at some moment with some keys, and return their pictures by name."""
    app = Console(Still(view_of(SPLIT)), runner=Noted(), asker=Lister(None))
    found = {}
    async with app.run_test(size=size) as pilot:
        feed = app.feed
        assert isinstance(feed, Still)
        for name, (moment, keys) in visits.items():
            app._said_until = 0.0  # remove the last message, which would go by itself at any time
            feed.show(view_of(moment))
            await settled(pilot)
            for key in keys:
                await pilot.press(key)
                await settled(pilot)
            found[name] = app.export_screenshot()
            while len(app.screen_stack) > 1:
                app.pop_screen()
                await settled(pilot)
    return found


@pytest.mark.parametrize("colour", ["dark", "colourless"])
@pytest.mark.parametrize("size", SIZES)
@awaited
async def test_screens(
    snapshot: SnapshotAssertion, monkeypatch: pytest.MonkeyPatch, size: str, colour: str
) -> None:
    """Each screen has a picture at both sizes, with colours and with NO_COLOR."""
    if colour == "colourless":
        monkeypatch.setenv("NO_COLOR", "1")
    visits = {p.name: (MOMENTS.get(p.name, SPLIT), (p.number,)) for p in SCREEN_TABS}
    for name, picture in (await drawn(SIZES[size], visits)).items():
        assert (
            snapshot(name=f"{name}-{size}-{colour}", extension_class=SVGImageExtension) == picture
        )


@awaited
async def test_pages_and_dialogs(
    snapshot: SnapshotAssertion, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Pages and dialogs have a picture at the small size, and so has the overview of a healthy
    cluster.
    """
    # The picture shows the form before its dry run.
    monkeypatch.setattr("kvctl.console.widgets.orderform.PAUSE_S", 3_600)
    visits = {name: (SPLIT, keys) for name, keys in PAGES.items()} | {"calm": (8, ("1",))}
    for name, picture in (await drawn((80, 24), visits)).items():
        assert snapshot(name=name, extension_class=SVGImageExtension) == picture
