"""How the console ends when another program ends it, and how it pauses.

Promises: after SIGINT, SIGTERM, SIGHUP or SIGQUIT the terminal is as it was before the console, and
the exit code is 128 and the number of the signal. This also holds if the console hangs. A terminal
that is gone counts as SIGHUP. Never:
outlives such a signal by more than `GRACE_S` and `RESTORE_S`.

    signal ─► the console closes by itself ─► exit code
       └────► after GRACE_S a thread restores the terminal and ends the process
"""

from __future__ import annotations

import contextlib
import os
import select
import signal
import threading
from collections.abc import Iterator
from types import FrameType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from kvctl.console.app import Console

SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT)
GRACE_S = 3.0
"""How long the console may take to close. Its threads allow themselves two seconds."""
RESTORE_S = 2.0
"""How long it may then take to restore the terminal."""


def run_console(app: Console, unseen_size: tuple[int, int] | None = None) -> int:
    """Run the console until the user leaves it or a signal ends it. Returns the exit code. Raises
    the exception that ended the console, if one did. With `unseen_size` it uses no terminal.
    """
    with _ended_by_signals(app), _ended_with_terminal(), _input_ended(app), _threads_watched(app):
        app.run(headless=unseen_size is not None, size=unseen_size, mouse=app.uses_mouse)
    if app.crash is not None:
        raise app.crash
    return app.return_code or 0


@contextlib.contextmanager
def _threads_watched(app: Console) -> Iterator[None]:
    """Close the console if one of its threads crashes. It would go on showing old data."""
    had_terminal = os.isatty(0)

    def crashed(failure: threading.ExceptHookArgs) -> None:
        if had_terminal and not os.isatty(0):
            return  # the terminal is gone, so Textual's writer fails; that counts as SIGHUP
        if isinstance(failure.exc_value, Exception) and app.is_running:
            app.crash = app.crash or failure.exc_value
            app.end_soon(1)

    before, threading.excepthook = threading.excepthook, crashed
    try:
        yield
    finally:
        threading.excepthook = before


@contextlib.contextmanager
def _ended_with_terminal() -> Iterator[None]:
    """Raise SIGHUP when the terminal hangs up. The kernel does that only for a controlling terminal,
    and Textual would read the end of any other one for ever.
    """
    watched, closed = os.pipe()
    poll = select.poll()
    for descriptor in (0, watched) if os.isatty(0) else (watched,):
        poll.register(descriptor, 0)  # a hang-up is reported without being asked for

    def watch() -> None:
        events = dict(poll.poll())
        if watched not in events and events[0] & (select.POLLHUP | select.POLLERR):
            os.kill(os.getpid(), signal.SIGHUP)

    watcher = threading.Thread(target=watch, name="terminal", daemon=True)
    watcher.start()
    try:
        yield
    finally:
        os.close(closed)
        watcher.join(RESTORE_S)
        os.close(watched)


@contextlib.contextmanager
def _input_ended(app: Console) -> Iterator[None]:
    """Leave no thread behind that reads the terminal.

    Textual starts one at every SIGCONT, which a terminal also sends when it is closed. If the
    console has closed by then, nothing stops that thread, and the process never ends.
    """
    before = {number: signal.getsignal(number) for number in (signal.SIGCONT, signal.SIGTSTP)}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)
        stop = getattr(app._driver, "exit_event", None)
        if stop is not None:
            stop.set()


@contextlib.contextmanager
def _ended_by_signals(app: Console) -> Iterator[None]:
    """Close the console when a signal comes, and restore the handlers afterwards."""

    limits: list[threading.Timer] = []

    def end(number: int, frame: FrameType | None) -> None:
        limit = threading.Timer(GRACE_S, _end_now, (app, number))
        limit.daemon = True
        limit.start()
        limits.append(limit)
        app.end_soon(128 + number)

    before = {number: signal.signal(number, end) for number in SIGNALS}
    try:
        yield
    finally:
        for limit in limits:
            limit.cancel()
        for number, handler in before.items():
            signal.signal(number, handler)


def _end_now(app: Console, number: int) -> None:
    """End a console that does not close by itself. Writing to a terminal that is gone can block for
    ever, so the terminal is restored in a thread that is not waited for long.
    """
    restoring = threading.Thread(target=_restore_terminal, args=(app,), daemon=True)
    restoring.start()
    restoring.join(RESTORE_S)
    os._exit(128 + number)


def _restore_terminal(app: Console) -> None:
    driver = app._driver
    if driver is not None:
        with contextlib.suppress(Exception):
            # Outside the main thread the next call leaves the mouse as it is.
            getattr(driver, "_disable_mouse_support", bool)()
            driver.stop_application_mode()
            driver.close()
