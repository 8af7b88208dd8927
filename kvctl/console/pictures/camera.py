"""Takes frames of a running console. They do not depend on the user's terminal or theme."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Iterator
from contextlib import contextmanager

from textual.app import App

from kvctl.console.pictures.svg import Frame, glyphs_of

PICTURE_SIZE = 100, 30
"""The columns and rows of a console that no terminal shows."""
PAINT_S = 0.1
"""The time in which the widgets of a screen take their messages."""


@contextmanager
def in_colour() -> Iterator[None]:
    """A console that is made in this block ignores `NO_COLOR`, which is meant for the terminal."""
    hidden = {name: os.environ.pop(name) for name in ("NO_COLOR",) if name in os.environ}
    try:
        yield
    finally:
        os.environ.update(hidden)


async def painted(app: App[None]) -> None:
    """Wait until the screen shows what it was given."""
    await asyncio.sleep(PAINT_S)
    await app.screen.wait_for_refresh()


def frame_of(app: App[None]) -> Frame:
    """What is on the screen now."""
    return [glyphs_of(strip) for strip in app.screen._compositor.render_strips()]
