"""A terminal for a program under test: types into it, and waits for what it shows."""

from __future__ import annotations

import os
import re
import select
import subprocess
import termios
import time
from collections.abc import Sequence
from types import TracebackType
from typing import Self

import psutil

from tests.conftest import eventually

ESCAPE = re.compile(rb"\x1b(\[[0-9;?]*[A-Za-z]|[=>]|\][^\x07]*\x07)")
WAIT_S = 30.0


class Terminal:
    """A program that runs on a terminal of its own, in a session of its own."""

    def __init__(self, command: Sequence[str], env: dict[str, str]) -> None:
        self._ours, theirs = os.openpty()
        self.process = subprocess.Popen(
            ["setsid", "--ctty", *command],
            env=env | {"TERM": "xterm", "PROMPT_TOOLKIT_NO_CPR": "1"},
            stdin=theirs,
            stdout=theirs,
            stderr=theirs,
        )
        self._theirs = theirs  # the modes can be read as long as one end is open
        self._sent = b""

    @property
    def modes(self) -> list[object]:
        """How the terminal is set: whether it echoes, and so on."""
        return termios.tcgetattr(self._theirs)

    @property
    def shown(self) -> str:
        """What has been shown since the last match of `until`, without colours."""
        while select.select([self._ours], [], [], 0)[0]:
            self._sent += os.read(self._ours, 65536)
        return ESCAPE.sub(b"", self._sent).decode(errors="replace")

    def type(self, text: str) -> None:
        """Press these keys."""
        os.write(self._ours, text.encode())

    def until(self, pattern: str) -> str:
        """What is shown up to a match of this pattern, without colours. Raises if none comes."""
        deadline = time.monotonic() + WAIT_S
        while True:
            text = ESCAPE.sub(b"", self._sent).decode(errors="replace")
            match = re.search(pattern, text)
            if match is not None:
                self._sent = text[match.end() :].encode()
                return text[: match.end()]
            assert time.monotonic() < deadline, f"no {pattern!r} in {text!r}"
            if select.select([self._ours], [], [], 0.05)[0]:
                self._sent += os.read(self._ours, 65536)

    def until_idle(self) -> None:
        """Wait until the program blocks. Python misses a Ctrl-C between a prompt and its read."""
        program, idle = (
            psutil.Process(self.process.pid),
            (psutil.STATUS_SLEEPING, psutil.STATUS_ZOMBIE),
        )
        assert eventually(lambda: program.status() in idle, WAIT_S), "the program never waits"

    def hang_up(self) -> None:
        """Close the terminal, as closing its window does."""
        with open(os.devnull) as nothing:
            os.dup2(nothing.fileno(), self._ours)

    def ended(self) -> int:
        """The exit code. What the program shows until then is read, so that it never blocks."""
        deadline = time.monotonic() + WAIT_S
        while self.process.poll() is None:
            assert time.monotonic() < deadline, "the program does not end"
            if select.select([self._ours], [], [], 0.05)[0]:
                self._sent += os.read(self._ours, 65536)
        return self.process.returncode

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        if self.process.poll() is None:
            self.process.kill()
        self.process.wait()
        os.close(self._theirs)
        os.close(self._ours)
