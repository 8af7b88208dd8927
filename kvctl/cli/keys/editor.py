"""Lends the terminal to the user's editor.

Promises: Ctrl-C is the editor's, and stops kvctl only if it ends the editor; in Emacs, Ctrl-G sends
that signal. After any other signal the editor has a moment to save its work. Never: leaves the terminal
without echo.
"""

from __future__ import annotations

import signal
import subprocess
import termios
from contextlib import ExitStack, suppress

from kvctl.cli.line.signals import CLEAN_S


def run_editor(words: list[str]) -> int:
    """Run an editor, and return its exit code. Raises `OSError` if it cannot be started."""
    with ExitStack() as afterwards:
        with suppress(termios.error):  # there is no terminal
            afterwards.callback(_restore_terminal, termios.tcgetattr(0))
        handler = signal.signal(signal.SIGINT, lambda *_: None)  # a child would inherit SIG_IGN
        afterwards.callback(signal.signal, signal.SIGINT, handler)
        editor = subprocess.Popen(words)  # noqa: S603 -- the user's own command line
        afterwards.callback(_stop, editor)
        code = editor.wait()
    if code in (-signal.SIGINT, 128 + signal.SIGINT):
        signal.raise_signal(signal.SIGINT)
    return code


def _stop(editor: subprocess.Popen[bytes]) -> None:
    editor.terminate()
    with suppress(subprocess.TimeoutExpired):
        editor.wait(CLEAN_S / 2)
    editor.kill()


def _restore_terminal(modes: list[int | list[bytes | int]]) -> None:
    """Vim does not do that itself when a signal ends it."""
    with suppress(termios.error):  # the terminal is gone
        if termios.tcgetattr(0) != modes:  # setting them would stop a job in the background
            termios.tcsetattr(0, termios.TCSANOW, modes)
