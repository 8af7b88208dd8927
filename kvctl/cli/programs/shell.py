"""`kvctl shell`: a prompt at which every command works, without `kvctl` before it.

Promises: one connection stays open, so that a get takes about a millisecond. After each command the
time that it took is shown, and the node that answered. Ctrl-C ends the command and not the shell. If
a node dies, the next one answers. Never: goes on after a failure, unless a person types the commands;
moves to another cluster, except by an `up`, `down --wipe` or `config` command that is typed into it.

    kvctl shell                     a prompt with completion, history and colours
    kvctl shell < commands.txt      one command a line; it exits with the code of the first failure
"""

from __future__ import annotations

import copy
import re
import shlex
import sys
import time
from collections.abc import Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

import typer

from kvctl.cli.commands import wants_json
from kvctl.cli.dispatch import INTERRUPTED, run
from kvctl.cli.line.command import Ctl, command
from kvctl.cli.line.running import Kept, Shared
from kvctl.cli.line.signals import ending
from kvctl.cli.line.tree import tree_of
from kvctl.cli.line.words import Usage
from kvctl.client.errors import KvError, NoEndpoint, Unavailable
from kvctl.effects import Changes, Db
from kvctl.local.dotlog import forget_dots
from kvctl.target import resolve_target

if TYPE_CHECKING:
    from kvctl.cli.programs.prompt import ShellPrompt

ENDS = ("exit", "quit")
"""The words that end the shell, as Ctrl-D does."""
_LINE = re.compile(
    r"""[ \t]* \# [^\r]*                # a comment
    | (?: '[^']*' | "(?:\\.|[^"\\])*"    # or quoted text,
        | \\. | [^\r] )++               # escaped and other characters
    """,
    re.VERBOSE | re.DOTALL,
)
"""A command of a script. A bare CR ends one too, unless it is quoted."""


def register(app: typer.Typer) -> None:
    """Add this command."""
    command(app, Changes(host=True, terminal=True, db=Db.OBEYED))(shell)


def shell(ctl: Ctl) -> None:
    """Run commands at a prompt, with completion and history."""
    from kvctl.output import plain

    lines = Lines(ctl.shared)
    ending.interactive = sys.stdin.isatty()
    try:
        if not (ending.interactive and sys.stdout.isatty()) or plain(sys.stdout):
            raise typer.Exit(lines.run_all(sys.stdin, goes_on=ending.interactive))
        from kvctl.cli.programs.prompt import ShellPrompt

        talk(lines, ShellPrompt(lines.tree, ctl))
    finally:
        lines.close()


def talk(lines: Lines, prompt: ShellPrompt) -> None:
    """Read and run commands until the user has enough."""
    print("help lists the commands, Tab completes, exit or Ctrl-D ends", file=sys.stderr)
    while True:
        ending.go_on()
        try:
            line = prompt.ask()
        except KeyboardInterrupt:
            continue  # Ctrl-C at the prompt drops what was typed
        except EOFError:
            return
        words = lines.split(line) or []
        if words[:1] and words[0] in ENDS:
            return
        if words:
            done = lines.run(words)
            if done.code == INTERRUPTED:
                print(file=sys.stderr)  # the terminal has written ^C
            prompt.tell(done.took_s, done.coordinator)


class Done(NamedTuple):
    """How a command went."""

    code: int
    took_s: float
    coordinator: str
    """The node that answered, for commands about keys."""


class Lines:
    """Runs command lines one after the other, over one connection."""

    def __init__(self, given: Shared) -> None:
        """`given` are the options of `kvctl shell` itself. They hold for every command."""
        self.tree: Any = tree_of()
        self._given = given
        self._given.kept = Kept()
        self._pin()

    def _pin(self) -> None:
        """Resolve the target for all following lines. Without a cluster the next line tries again."""
        self._given.target = None
        forget_dots()
        with suppress(KvError):
            self._given.target = resolve_target(
                self._given.connect, self._given.use_context
            ).in_database(self._given.db or 0)

    def split(self, line: str) -> list[str] | None:
        """The words of a line. A comment has no words. Returns None if it cannot be read."""
        try:
            words = shlex.split(line, comments=line.lstrip().startswith("#"))
        except ValueError as error:
            print(f"kvctl: this line cannot be read: {error}", file=sys.stderr)
            return None
        words = words[1:] if words[:1] == ["kvctl"] else words
        return [words[0].lower(), *words[1:]] if words else []

    def run(self, words: list[str]) -> Done:
        """Run a command, and print what it says. It may fail."""
        if words[0] == "help" and len(words) > 1:
            words = [*words[1:], "--help"]  # `help` itself would make all commands anew
        shared = copy.copy(self._given)
        begun = time.monotonic()
        code = run(words, self.tree, shared)
        if shared.retargets or self._given.target is None:
            self._pin()
        if shared.retargets or code in (NoEndpoint.exit, Unavailable.exit):
            self.close()  # a client stays with its cluster, and this may be a new one
        return Done(code, time.monotonic() - begun, shared.coordinator)

    def run_all(self, source: Iterable[str], *, goes_on: bool = False) -> int:
        """Run the lines up to the first that fails, and return its exit code.

        With `goes_on` all lines are run, and the code is that of the last failure.
        """
        code = 0
        for number, text in enumerate(source, 1):
            for match in _LINE.finditer(text):
                words = self.split(match[0])
                if words is None:
                    code = Usage.exit
                elif words and words[0] in ENDS:
                    return code
                elif words:
                    code = self.run(words).code or code
                if goes_on:
                    ending.go_on()
                if ending.exit:
                    return ending.exit
                if code and not goes_on:
                    if not wants_json([*sys.argv[1:], *(words or ())]):
                        print(f"kvctl: stopped at line {number}, which failed", file=sys.stderr)
                    return code
        return code

    def close(self) -> None:
        """Close the connection."""
        if self._given.kept is not None:
            self._given.kept.close()
