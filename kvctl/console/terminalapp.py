"""The console as a Textual application: its themes, its terminal driver, and how it ends.

Promises: a crash closes the console and is kept for the command that started it. Never: knows of a
cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
from functools import partial
from typing import TYPE_CHECKING

from rich.console import RenderableType
from textual.app import App
from textual.css.query import NoMatches
from textual.driver import Driver
from textual.drivers.linux_driver import LinuxDriver
from textual.worker import WorkerFailed

from kvctl.console.terminal import TolerantDriver
from kvctl.console.themes import DAY, NIGHT, SIXTEEN, saved_theme

if TYPE_CHECKING:
    pass

SETTLE_S = 0.5
"""By when a screen that was opened has its widgets."""


def settle() -> None:
    """Exclude everything that exists when a screen first stands from garbage collection. It lives
    until the console closes, and scanning it stopped the console for up to 110 ms, in the middle of
    a key press.
    """
    gc.freeze()
    gc.enable()


class TerminalApp(App[None]):
    """What the console changes of Textual."""

    def __init__(self) -> None:
        super().__init__()
        self._load_theme()
        self._first_theme = self.theme
        """The theme for which the styles are parsed at the start; empty once another was used."""
        self.crash: Exception | None = None
        """The exception that ended the console, if one did."""
        self._own_loop: asyncio.AbstractEventLoop | None = None
        self.uses_mouse = True
        """False leaves the mouse to the terminal, which then selects text."""

    def _fit_terminal(self) -> None:
        """Choose colours and animations that this terminal can show."""
        self._own_loop = asyncio.get_running_loop()
        has_sixteen = self.console.color_system == "standard" and not self.no_color
        if has_sixteen and self.theme == NIGHT.name and not self.is_headless:
            self.theme = SIXTEEN.name
        if os.environ.get("SSH_CONNECTION") or os.environ.get("SSH_TTY") or self.is_web:
            self.animation_level = "none"
        # The shell has written on the terminal in the meantime.
        self.app_resume_signal.subscribe(self, lambda app: app.screen.refresh(layout=True))

    def _load_theme(self) -> None:
        for theme in (NIGHT, DAY, SIXTEEN):
            self.register_theme(theme)
        chosen = saved_theme()
        self.theme = chosen if chosen in self.available_themes else NIGHT.name
        self.stylesheet.set_variables(self.get_css_variables())

    def refresh_css(self, animate: bool = True) -> None:
        """Do not parse the styles a second time for the first theme, as Textual would."""
        if self.theme != self._first_theme:
            self._first_theme = ""
            super().refresh_css(animate)

    def on_load(self) -> None:
        """Start tasks lazily. Textual starts them eagerly, and then an `Input` of the first page is
        mounted before that page is on the screen stack.
        """
        asyncio.get_running_loop().set_task_factory(None)

    def _handle_exception(self, error: Exception) -> None:
        """Close the console and keep the first exception, so that the command that started it can
        report the bug without a traceback on the screen. Later exceptions follow from the first.
        """
        if isinstance(error, WorkerFailed) and isinstance(error.error, Exception):
            error.__cause__ = error.error  # Textual leaves the worker's traceback out
        if self._exit and isinstance(error, NoMatches):
            return  # a page that opens while the console closes gets no widgets
        if self.is_headless:
            super()._handle_exception(error)
        else:
            self.crash = self.crash or error
            self.exit(return_code=1)

    def panic(self, *renderables: RenderableType) -> None:
        """Treat a failure of one of Textual's threads as a crash. Textual would exit with 0."""
        if self.is_headless:
            return super().panic(*renderables)
        report = "".join(part.text for each in renderables for part in self.console.render(each))
        return self._handle_exception(RuntimeError(f"Textual has failed:\n{report}"))

    def get_driver_class(self) -> type[Driver]:
        """Read a terminal with a driver that no input can end."""
        driver = super().get_driver_class()
        return TolerantDriver if driver is LinuxDriver else driver

    def end_soon(self, code: int) -> None:
        """Close the console with this exit code. A signal handler or another thread may call this.
        Raises `SystemExit` if the console has not started yet.
        """
        if self._own_loop is None:
            raise SystemExit(code)
        with contextlib.suppress(RuntimeError):  # the loop has closed in the meantime
            self._own_loop.call_soon_threadsafe(partial(self.exit, return_code=code))
