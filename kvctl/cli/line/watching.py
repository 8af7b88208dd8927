"""`--watch`: repeats a command that shows something, until Ctrl-C.

Promises: on a terminal the picture stays in place, says what time it is, and marks what has changed.
Elsewhere every round is printed below the last one. A round that fails is told, and the next one
tries again. Never: goes on after Ctrl-C.
"""

from __future__ import annotations

import io
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.words import seconds
from kvctl.client.errors import KvError

if TYPE_CHECKING:
    from kvctl.cli.line.running import Ctl
    from kvctl.output import View

EVERY = "2s"
EVERY_S_MIN = 0.1
HOME, REST_OF_LINE, REST_OF_SCREEN = "\x1b[H", "\x1b[K", "\x1b[J"

Watch = Annotated[
    bool,
    typer.Option(
        "--watch", help=f"Repeat until Ctrl-C, every {EVERY}. --watch=10s sets the interval."
    ),
]
Every = Annotated[str, typer.Option("--every", metavar="TIME", hidden=True)]


def shown(ctl: Ctl, make: Callable[[], View], watch: bool, every: str) -> None:
    """Show a view once, or again and again. Raises `KvError` if the first one cannot be made."""
    if watch:
        _repeat(ctl, make, every)
    else:
        ctl.show(make())


def _repeat(ctl: Ctl, make: Callable[[], View], every: str) -> None:
    from kvctl.output import plain

    pause_s = max(EVERY_S_MIN, seconds(every))
    last = make()
    view: View | None = last
    alive = ctl.form in ("table", "wide") and not plain(sys.stdout)
    problem = ""
    while True:
        if alive:
            _redraw(ctl, last, view, problem, every)
        elif view is not None:
            ctl.show(view)
            sys.stdout.flush()
        else:
            ctl.note(f"kvctl: {problem}")
        last = view or last
        time.sleep(pause_s)
        try:
            view, problem = make(), ""
        except KvError as error:
            view, problem = None, error.message


def _redraw(ctl: Ctl, last: View, view: View | None, problem: str, every: str) -> None:
    """Draw one round over the last one, without clearing the screen in between."""
    from kvctl.output import changed, lines_of, write

    page = _Page()
    clock = time.strftime("%H:%M:%SZ", time.gmtime())
    page.write(f"{clock}  every {every}  Ctrl-C ends  {lines_of(problem)}".rstrip() + "\n")
    write(view or last, ctl.form, page, marked=changed(last, view or last))
    lines = page.getvalue().splitlines()
    text = "".join(f"{line}{REST_OF_LINE}\n" for line in lines)
    sys.stdout.write(f"{HOME}{text}{REST_OF_SCREEN}")
    sys.stdout.flush()


class _Page(io.StringIO):
    """Text on its way to the terminal."""

    def isatty(self) -> bool:
        return True
