"""Takes frames of a running console."""

from __future__ import annotations

from textual.app import App

from kvctl.console.pictures.svg import Frame, glyphs_of


def frame_of(app: App[None]) -> Frame:
    """What is on the screen now."""
    return [glyphs_of(strip) for strip in app.screen._compositor.render_strips()]
