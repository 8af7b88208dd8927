"""A temporary `KVCTL_HOME` in which real kvctl commands run: the place of a demo or a lab.

Promises: every process that its commands start, and the directory, are gone afterwards, even if this
process is killed. Never: sees the clusters, contexts or `KVCTL_*` variables of the user.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import termios
import tty
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from kvctl.client.endpoints import NoHome, home
from kvctl.local.warden import guarded, sweep

SAFE_PATH = {"PYTHONSAFEPATH": "1"}
"""Else `python -m` imports from the working directory, where someone else's lesson may bring modules."""
COMMAND_S = 90
"""How long a command may take."""
DIAGRAM_SIZE = 24, 76
"""The rows and columns of the terminal on which `--explain` draws. A frame fits around it in 80."""
READ_BYTES = 4_096


class Ran(NamedTuple):
    """A command that was run."""

    exit: int
    out: str
    err: str

    @property
    def json(self) -> Any:
        """What it printed with `-o json`; its error object where it failed without output."""
        return json.loads(self.out or self.err)


class Sandbox:
    """A home directory, and the environment of the commands that use it."""

    def __init__(self, home: Path) -> None:
        self.home = home
        self.env = {name: text for name, text in os.environ.items() if name[:6] != "KVCTL_"}
        self.env |= {"KVCTL_HOME": str(home), "KVCTL_OUTPUT": "table"} | SAFE_PATH

    @contextmanager
    def guarded(self) -> Iterator[None]:
        """End the processes and delete the directory after the `with` block, however it ends."""
        with guarded(self.home):
            try:
                yield
            finally:  # while the warden still waits: it finishes this if a signal cuts it short
                sweep(self.home)
                shutil.rmtree(self.home, ignore_errors=True)

    def kvctl(self, *args: str, stdin: str | None = None) -> Ran:
        """Run a command to its end. With `--explain` its stderr is a terminal, so that it draws the
        request. Raises `subprocess.TimeoutExpired`.
        """
        if "--explain" not in args:
            return self._run(args, stdin, subprocess.PIPE)
        screen, terminal = os.openpty()
        tty.setraw(terminal)
        termios.tcsetwinsize(terminal, DIAGRAM_SIZE)
        with ThreadPoolExecutor(1) as reader:
            shown = reader.submit(_read_screen, screen)
            try:
                ran = self._run(args, stdin, terminal)
            finally:
                os.close(terminal)
            return ran._replace(err=shown.result())

    def _run(self, args: tuple[str, ...], stdin: str | None, stderr: int) -> Ran:
        done = subprocess.run(  # noqa: S603 -- our own command
            [sys.executable, "-m", "kvctl", *args],
            env=self.env,
            input=stdin or "",
            stdout=subprocess.PIPE,
            stderr=stderr,
            encoding="utf-8",
            errors="replace",
            timeout=COMMAND_S,
            check=False,
        )
        return Ran(done.returncode, done.stdout, done.stderr or "")


def _read_screen(screen: int) -> str:
    """All that is written to a terminal until it is closed."""
    shown = b""
    with suppress(OSError):  # on Linux, that is the end of a terminal
        while data := os.read(screen, READ_BYTES):
            shown += data
    os.close(screen)
    return shown.decode(errors="replace")


@contextmanager
def inside(temporary: Path) -> Iterator[None]:
    """Give this process and its commands a temporary home, with the user's keys and theme."""
    for file in ("keys.toml", "theme"):
        with suppress(OSError, NoHome):
            shutil.copy(home() / file, temporary)
    outside = {name: os.environ.pop(name) for name in [*os.environ] if name.startswith("KVCTL_")}
    added = {"KVCTL_HOME": str(temporary)} | SAFE_PATH
    outside |= {name: os.environ[name] for name in added if name in os.environ}
    os.environ.update(added)
    try:
        yield
    finally:
        for name in added:
            del os.environ[name]
        os.environ.update(outside)
