"""The console is ended from outside, and the shell it ran in is as it was before."""

from __future__ import annotations

import os
import pty
import select
import signal
import subprocess
import sys
import termios
import threading
import time
from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from kvctl.console.ending import GRACE_S, SIGNALS, run_console
from tests.harness.kvctl.pilot import STORY

START_S = 60.0
END_S = GRACE_S + 20.0
REPLAY = [sys.executable, "-m", "kvctl", "dashboard", "--replay", str(STORY)]
HANGS = """
import sys, time
from pathlib import Path
from kvctl.console.app import Console
from kvctl.console.ending import run_console
from kvctl.console.model.feeds import ReplayFeed
from kvctl.console.model.recording import Recording
from kvctl.console.model.replay import Replay

def hang():
    sys.__stderr__.write("HANGS")
    sys.__stderr__.flush()
    time.sleep(300)

Console.on_ready = lambda self: self.set_timer(1, hang)
sys.exit(run_console(Console(ReplayFeed(Replay(Recording(Path(sys.argv[1])))))))
"""
"""A console whose loop stands still after a second."""
FAILS_TWICE = """
import sys
from pathlib import Path
from kvctl.console.app import Console
from kvctl.console.ending import run_console
from kvctl.console.model.feeds import ReplayFeed
from kvctl.console.model.recording import Recording
from kvctl.console.model.replay import Replay

def fail(self):
    self._handle_exception(KeyError("the cause"))
    self._handle_exception(ValueError("what follows from it"))

Console.on_ready = fail
try:
    run_console(Console(ReplayFeed(Replay(Recording(Path(sys.argv[1]))))))
except Exception as error:
    print("REPORTED", repr(error), "END")
"""
"""A console in which one exception leads to another."""
KEEPS_WRITING = """
import os, runpy, sys, threading
from kvctl.console.app import Console

def write():
    while True:
        os.write(2, b"WRITES")

Console.on_ready = lambda self: threading.Thread(target=write, daemon=True).start()
sys.argv[1:1] = "dashboard", "--replay"
runpy.run_module("kvctl", run_name="__main__")
"""
"""A console with a thread that always writes to the terminal, as Textual's does while it draws."""
SWITCHED = {
    "the other screen": (b"\x1b[?1049h", b"\x1b[?1049l"),
    "reports of the mouse": (b"\x1b[?1000h", b"\x1b[?1000l"),
    "marks around what is pasted": (b"\x1b[?2004h", b"\x1b[?2004l"),
    "the keys of kitty": (b"\x1b[>", b"\x1b[<u"),
}
"""What the console switches on in the terminal, and how it is switched off."""


class Shell:
    """A terminal in which one program runs."""

    def __init__(self, command: list[str]) -> None:
        self.master, self._slave = pty.openpty()
        termios.tcsetwinsize(self._slave, (24, 80))
        self.before = termios.tcgetattr(self._slave)
        self.process = subprocess.Popen(
            command,
            stdin=self._slave,
            stdout=self._slave,
            stderr=self._slave,
            env=os.environ | {"TERM": "xterm-256color", "LC_ALL": "C.UTF-8"},
            start_new_session=True,
        )
        self.seen = b""

    def read_until(self, text: bytes, seconds: float) -> None:
        """Read what the program prints until this text is in it."""
        end = time.monotonic() + seconds
        while text not in self.seen:
            assert time.monotonic() < end, f"no {text!r} in {self.seen[-300:]!r}"
            self.read()

    def read(self) -> None:
        """Read what there is."""
        if select.select([self.master], [], [], 0.1)[0]:
            self.seen += os.read(self.master, 65536)

    def read_rest(self) -> None:
        """Read all that a program has left which has stopped: a terminal gives 4 KB at a time."""
        while select.select([self.master], [], [], 0)[0]:
            self.read()

    def wait(self) -> int:
        """Read until the program has ended. Returns its exit code."""
        end = time.monotonic() + END_S
        while self.process.poll() is None:
            assert time.monotonic() < end, "it does not end"
            self.read()
        self.read_rest()
        return self.process.returncode

    def after(self) -> list[object]:
        """Return how the terminal treats keys now."""
        return termios.tcgetattr(self._slave)

    def close(self) -> None:
        """End the program, and close the terminal."""
        self.process.kill()
        self.process.wait()
        os.close(self._slave)
        os.close(self.master)


@pytest.fixture
def shells() -> Iterator[list[Shell]]:
    """The terminals of a test. They are closed at its end."""
    opened: list[Shell] = []
    yield opened
    for shell in opened:
        shell.close()


def assert_restored(shell: Shell) -> None:
    """The terminal treats keys as before, and all that was switched on is off."""
    assert shell.after() == shell.before
    for what, (on, off) in SWITCHED.items():
        assert on in shell.seen, what
        assert shell.seen.rindex(off) > shell.seen.rindex(on), what


@pytest.mark.parametrize("number", SIGNALS, ids=lambda number: number.name)
def test_a_signal_ends_the_console_and_the_shell_is_as_before(
    shells: list[Shell], number: signal.Signals
) -> None:
    """The exit code is that of a program which the signal has ended."""
    shells.append(shell := Shell(REPLAY))
    shell.read_until(b"opening the console", START_S)  # it takes a slow machine seconds
    shell.read_until(b"overview", START_S)
    shell.process.send_signal(number)
    assert shell.wait() == 128 + number
    assert_restored(shell)


def test_the_console_ends_when_its_terminal_is_gone(shells: list[Shell]) -> None:
    """It is not the controlling terminal here, so the kernel sends no SIGHUP."""
    shells.append(shell := Shell(REPLAY))
    shell.read_until(b"overview", START_S)
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), shell.master)
    assert shell.process.wait(END_S) == 128 + signal.SIGHUP


def test_a_write_to_a_terminal_that_is_gone_is_no_crash(shells: list[Shell]) -> None:
    shells.append(shell := Shell([sys.executable, "-c", KEEPS_WRITING, str(STORY)]))
    shell.read_until(b"WRITES", START_S)
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), shell.master)
    assert shell.process.wait(END_S) == 128 + signal.SIGHUP


def test_a_console_that_hangs_is_ended_too(shells: list[Shell]) -> None:
    """SIGTERM needs no help from a loop that stands still."""
    shells.append(shell := Shell([sys.executable, "-c", HANGS, str(STORY)]))
    shell.read_until(b"HANGS", START_S)
    shell.process.terminate()
    assert shell.wait() == 128 + signal.SIGTERM
    assert_restored(shell)


def test_the_first_exception_is_the_one_that_is_reported(shells: list[Shell]) -> None:
    """Later exceptions come from the closing of a broken console, and would hide the cause."""
    shells.append(shell := Shell([sys.executable, "-c", FAILS_TWICE, str(STORY)]))
    shell.read_until(b"END", START_S)
    assert b"REPORTED KeyError('the cause')" in shell.seen


def test_ctrl_z_gives_the_shell_back_and_fg_returns_to_the_console(shells: list[Shell]) -> None:
    """The console stops with the terminal restored, and draws itself again when it goes on."""
    shells.append(shell := Shell(REPLAY))
    shell.read_until(b"overview", START_S)
    os.write(shell.master, b"\x1a")
    shell.read_until(b"\x1b[?1049l", END_S)
    os.waitid(os.P_PID, shell.process.pid, os.WSTOPPED | os.WNOWAIT)
    shell.read_rest()
    assert_restored(shell)
    shell.seen = b""
    shell.process.send_signal(signal.SIGCONT)
    shell.read_until(b"overview", START_S)
    assert b"\x1b[?1049h" in shell.seen


def test_no_reader_of_the_terminal_outlives_the_console() -> None:
    """A terminal that is closed while the console quits sends SIGCONT, at which Textual reads again."""
    driver = SimpleNamespace(exit_event=threading.Event())
    before = signal.getsignal(signal.SIGCONT)
    app = SimpleNamespace(_driver=driver, crash=None, return_code=0, uses_mouse=True)
    app.run = lambda **_: signal.signal(signal.SIGCONT, lambda *_: driver.exit_event.clear())
    assert run_console(app) == 0
    assert signal.getsignal(signal.SIGCONT) is before
    assert driver.exit_event.is_set()
