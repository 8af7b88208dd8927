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
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, NamedTuple

from kvctl.client.endpoints import NoHome, home
from kvctl.local.warden import guarded, sweep

COMMAND_S = 90
"""How long a command may take."""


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
        self.env |= {"KVCTL_HOME": str(home), "KVCTL_OUTPUT": "table"}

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
        """Run a command to its end. Raises `subprocess.TimeoutExpired`."""
        done = subprocess.run(  # noqa: S603 -- our own command
            [sys.executable, "-m", "kvctl", *args],
            env=self.env,
            input=stdin or "",
            capture_output=True,
            encoding="utf-8",
            errors="replace",
            timeout=COMMAND_S,
            check=False,
        )
        return Ran(done.returncode, done.stdout, done.stderr)


@contextmanager
def inside(temporary: Path) -> Iterator[None]:
    """Give this process and its commands a temporary home, with the user's keys and theme."""
    for file in ("keys.toml", "theme"):
        with suppress(OSError, NoHome):
            shutil.copy(home() / file, temporary)
    outside = {name: os.environ.pop(name) for name in [*os.environ] if name.startswith("KVCTL_")}
    os.environ["KVCTL_HOME"] = str(temporary)
    try:
        yield
    finally:
        del os.environ["KVCTL_HOME"]
        os.environ.update(outside)
