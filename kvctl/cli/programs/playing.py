"""Plays the story of the film, a demo, a lab or a scenario: in the console, or to save a web page.

Promises: a file that cannot be written is reported before any node starts. Never: replaces a file that
is not a saved page, or saves a story that broke off.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, BinaryIO

import typer

from kvctl.cli.line.command import Ctl
from kvctl.cli.line.words import Usage
from kvctl.cli.programs.dashboard import live_console, need_terminal
from kvctl.client.errors import KvError, Refused

if TYPE_CHECKING:
    from kvctl.console.player import PlayerConsole
    from kvctl.console.story import Story

Html = Annotated[
    Path | None,
    typer.Option("--html", metavar="FILE", help="Save it as one web page. Needs no terminal."),
]
STARTING = "Starting temporary nodes ..."


def refuse_beside_html(html: Path | None, **flags: bool) -> None:
    """Raise `Usage` if `--html` comes with one of these flags."""
    for flag, is_given in flags.items():
        if html and is_given:
            raise Usage(f"--html saves a page, so it cannot be used with --{flag}")


@contextmanager
def story_console[AnyPlayer: "PlayerConsole"](
    story: Story, kind: type[AnyPlayer]
) -> Iterator[AnyPlayer]:
    """A console of a story's cluster. Its commands see no other cluster."""
    from kvctl.scenarios.sandbox import inside
    from kvctl.target import Target

    target = Target(tuple(story.addresses()), "cluster local")
    with inside(story.home):
        app = live_console(target, readonly=False, kind=kind)
        assert isinstance(app, kind)
        app.story = story
        yield app


def play(what: str, words: Sequence[str], *, step: bool = False, mouse: bool = True) -> int:
    """Play the story of a kvctl command in the console, and then print its output.

    `what` is film, demo, lab or scenario. Only the film runs without a terminal, and is printed there.
    Returns the exit code of the story.
    """
    from kvctl.console.story import Story

    is_film = what == "film"
    if not is_film:
        need_terminal("--html FILE saves it as a web page, without a terminal")
    is_seen = not is_film or (all(map(os.isatty, range(3))) and os.environ.get("TERM") != "dumb")
    print(STARTING, flush=True)
    with closing(Story(*words)) as story:
        # These load while the nodes start.
        from kvctl.console.ending import run_console
        from kvctl.console.pictures.camera import PICTURE_SIZE
        from kvctl.console.player import FILM_IDLE_S, PlayerConsole
        from kvctl.console.unwatched import PrintingPlayer

        with story_console(story, PlayerConsole if is_seen else PrintingPlayer) as app:
            app.is_stepping, app.uses_mouse = step, mouse
            if is_film:
                app.caption_rows, app.idle_s = 1, FILM_IDLE_S
            if code := run_console(app, None if is_seen else PICTURE_SIZE):
                return code
        code = story.dismiss()
        for line in story.transcript() if is_seen else story.news():
            print(line)
        if not app.cue.last:
            print(f"The {what} was not played to its end.")
        return code


def save(ctl: Ctl, title: str, words: Sequence[str], path: Path) -> int:
    """Play the story of a kvctl command without a terminal, print its output, and save it as a page.

    Returns the exit code of the story. A page with a failed claim is saved too.
    """
    from kvctl.console.ending import run_console
    from kvctl.console.pictures.camera import PICTURE_SIZE, in_colour
    from kvctl.console.pictures.slides import page_of
    from kvctl.console.story import Story
    from kvctl.console.unwatched import SlidePlayer

    with page_file(ctl, path) as file:
        ctl.note(STARTING)
        with closing(Story(*words, columns=PICTURE_SIZE[0])) as story:
            with in_colour(), story_console(story, SlidePlayer) as app:
                if code := run_console(app, PICTURE_SIZE):
                    raise typer.Exit(code)
            code = story.dismiss()
            for line in story.news():
                print(line)
        if not app.cue.last:
            raise KvError(f"it broke off, for the reason above; {path} is not written")
        file.write(page_of(title, app.slides).encode())
    return code


@contextmanager
def page_file(ctl: Ctl, path: Path) -> Iterator[BinaryIO]:
    """The draft of a page. It replaces only an earlier page. Raises `Refused` or `OSError`."""
    from kvctl.console.pictures.slides import SIGNATURE
    from kvctl.wholefile import SHARED, replacing

    if path.is_file():
        with path.open("rb") as earlier:
            if earlier.read(len(SIGNATURE)) not in (b"", SIGNATURE.encode()):
                raise Refused(f"{path} exists, and is not a saved page", "--html OTHER")
    with replacing(path, SHARED) as file:
        yield file
    ctl.note(f"written: {path}")
