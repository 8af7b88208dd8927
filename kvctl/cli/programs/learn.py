"""`kvctl learn`: labs, in the console beside a lesson pane, or as plain text.

Promises: a mistake in a lab file is told before any node starts. Never: touches another cluster:
each lab starts its own, and removes it.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from functools import partial
from operator import itemgetter
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.parser import parse_line
from kvctl.cli.line.words import Usage
from kvctl.cli.programs.dashboard import NoMouse
from kvctl.cli.programs.playing import Html, play, refuse_beside_html, save
from kvctl.client.errors import KvError
from kvctl.effects import Reads
from kvctl.output import suggest
from kvctl.target import Target

if TYPE_CHECKING:
    from kvctl.labs import Lab
    from kvctl.labs.lesson import Score

UNATTENDED = "check", "auto", "show", "html"


def register(app: typer.Typer) -> None:
    """Add this command."""
    effect = Reads(
        host=itemgetter("lab"),
        terminal=lambda given: given["lab"] and not any(given[flag] for flag in UNATTENDED),
    )
    command(app, effect)(learn)


def learn(
    ctl: Ctl,
    lab: Annotated[
        str | None, typer.Argument(metavar="[LAB]", help="A lab by its name, or a TOML file.")
    ] = None,
    plain: Annotated[bool, typer.Option("--plain", help="As text, without the console.")] = False,
    list_them: Annotated[bool, typer.Option("--list", help="List the labs.")] = False,
    check: Annotated[
        bool, typer.Option("--check", help="Validate the lab file without running it.")
    ] = False,
    auto: Annotated[
        bool,
        typer.Option(
            "--auto", help="Run without questions. Exits with 1 on an unexpected outcome."
        ),
    ] = False,
    show: Annotated[
        bool, typer.Option("--show", help="Print the file of a built-in lab, to copy and change.")
    ] = False,
    dashboard: Annotated[
        bool, typer.Option("--dashboard", help="Play it like a demo: with captions, by itself.")
    ] = False,
    step: Annotated[
        bool, typer.Option("--step", help="Play it like a demo, and wait for enter at each step.")
    ] = False,
    html: Html = None,
    no_mouse: NoMouse = False,
) -> None:
    """List or run the interactive labs.

    In a lab you predict what a cluster will do, and then try it on a temporary cluster.
    To write your own, begin with: kvctl learn clocks --show > mine.toml
    """
    from kvctl import labs

    plays = dashboard or step
    refuse_beside_html(html, dashboard=dashboard, step=step, plain=plain, auto=auto, show=show)
    refuse_beside_html(html, check=check, list=list_them)
    if lab is None and (check or auto or show or plays or html):
        raise Usage("this needs a lab: name a built-in one, or a file", "kvctl learn --list")
    if plays and (plain or auto or show):
        raise Usage("--dashboard and --step cannot be used with --plain, --auto or --show")
    if lab is None or list_them:
        return show_labs(ctl, labs.COURSE)
    if show:
        return show_file(ctl, lab)
    loaded = checked_lab(ctl, lab)
    if check:
        return show_labs(ctl, [lab])
    if plays or html:
        raise typer.Exit(as_story(ctl, loaded, lab, html, step=step, mouse=not no_mouse))
    later = labs.COURSE[labs.COURSE.index(lab) + 1 :] if lab in labs.COURSE else ()
    after = suggest("Next: kvctl learn {}" + " --plain" * plain, later[0]) if later else ""
    terminal = sys.stdin.isatty() and sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
    if plain or auto or not (terminal or "TEXTUAL_DRIVER" in os.environ):
        score = in_text(loaded, after, auto=auto)
    else:
        score = in_console(ctl, loaded, Path(lab).stem, after, mouse=not no_mouse)
    if auto and (score.problems or not score.finished):
        raise KvError("the lab did not go as its file says: see above")
    return None


def checked_lab(ctl: Ctl, name: str) -> Lab:
    """Read a lab; of a teacher's file also check the commands. Raises `KvError`."""
    from kvctl.labs import COURSE, load

    if ctl.connect or ctl.shared.use_context:
        raise Usage("a lab runs on a cluster of its own, so it takes no --connect or --use-context")
    return load(name, None if name in COURSE else line_problem)


def show_labs(ctl: Ctl, names: Sequence[str]) -> None:
    """Print a row for each of these labs."""
    from kvctl.labs import COURSE, load
    from kvctl.output import Object, Table, View, escape

    lines: list[Object] = [
        {"name": name, "about": lab.about, "minutes": lab.minutes, "steps": len(lab.steps)}
        for name, lab in zip(names, map(load, names), strict=True)
    ]
    rows = tuple((escape(row["name"]), str(row["minutes"]), escape(row["about"])) for row in lines)
    hint = (
        suggest("Begin with: kvctl learn {}", COURSE[0])
        if len(names) > 1
        else "The lab file is valid."
    )
    table = Table(("NAME", "MINUTES", "LAB"), rows, frozenset({"MINUTES"}), below=(hint,))
    ctl.show(View("learn", {"labs": lines}, table, lines))


def show_file(ctl: Ctl, name: str) -> None:
    """Print the file of a built-in lab."""
    from kvctl.labs import built_in_text
    from kvctl.output import Table, View

    text = built_in_text(name)
    if ctl.form in ("json", "jsonl"):
        ctl.show(View("learn-show", {"name": name, "text": text}, Table((), ())))
    else:
        print(text, end="")


def as_story(ctl: Ctl, lab: Lab, name: str, html: Path | None, *, step: bool, mouse: bool) -> int:
    """Open the player, which runs this command again as its story. Returns the exit code."""
    from kvctl_demo.lab import tell
    from kvctl_demo.stage import HOME

    if HOME in os.environ:
        return int(tell(lab, parse_line, os.environ[HOME]))
    words = ("learn", "--dashboard", "--", name)
    if html:
        return save(ctl, lab.about, words, html)
    return play("lab", words, step=step, mouse=mouse)


def line_problem(words: Sequence[str]) -> str:
    """Why a lab cannot run these words; empty if it can. Nothing is run."""
    from kvctl.labs.script import command_problem

    return command_problem(words, parse_line)


def in_text(lab: Lab, after: str, *, auto: bool) -> Score:
    """Run a lab on stdin and stdout."""
    from kvctl.labs.cluster import started
    from kvctl.labs.lesson import Lesson
    from kvctl.labs.plain import HOW, Autopilot, PlainLearner

    learner = (Autopilot if auto else PlainLearner)(len(lab.steps))
    learner.say(f"{lab.about}\n\n{HOW}\n\nStarting {lab.nodes} nodes for this lab ...")
    with started(lab, parse_line) as cluster:
        score = Lesson(lab, cluster, learner, after).run()
    if not score.finished:
        learner.say(f"You left the lab before its end. {score.text}")
    return score


def in_console(ctl: Ctl, lab: Lab, name: str, after: str, *, mouse: bool) -> Score:
    """Run a lab in the console. Raises `typer.Exit` if a signal ends it."""
    from kvctl.cli.line.offers import offers
    from kvctl.labs.cluster import started

    ctl.note(f"starting {lab.nodes} nodes for this lab ...")
    with started(lab, parse_line) as cluster:
        from kvctl.console.labconsole import take_lab

        commands = partial(offers, Target(tuple(cluster.addresses)))
        code, score = take_lab(lab, name, cluster, after, commands, mouse=mouse)
    if code:
        raise typer.Exit(code)
    ctl.note(f"{score.text} The lab's cluster is gone. {after * score.finished}".strip())
    return score
