"""How a command ends when Ctrl-C, SIGTERM or SIGHUP comes.

Promises: the command stops what it does and cleans up, which may take `CLEAN_S`. Then, or at the next
signal, the process ends, whatever it is doing. The exit code is 128 and the number of the signal.
A clean-up after Ctrl-C has no time limit in a shell that a person types into, because that has to stay.
Never: a traceback.

    signal ─► `KeyboardInterrupt` ─► the command cleans up ─► exit code
       └────► after CLEAN_S, or with the next signal: the process ends

Children that have to end with this process do not rely on it: see `kvctl/local/warden.py` and
`processes.end_with_parent`.
"""

from __future__ import annotations

import atexit
import os
import signal
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from types import FrameType

CLEAN_S = 1.5
"""How long a command may take to clean up."""
SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


class Ending:
    """Whether a signal has come since the command began."""

    def __init__(self) -> None:
        self.exit = 0
        """The exit code after a signal. 0 if none has come."""
        self.interactive = False
        """Whether a person types commands into this process. Ctrl-C then ends only the command."""
        self._undo: list[Callable[[], None]] = []
        self._at_once = False

    @property
    def for_good(self) -> bool:
        """Whether the process is to end."""
        return self.exit != 0 and not (self.interactive and self.exit == 128 + signal.SIGINT)

    def listen(self) -> None:
        """Handle signals from now on, except those that the parent process has had ignored."""
        for number in SIGNALS:
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, self._on_signal)
        signal.signal(signal.SIGALRM, self._end_now)
        atexit.register(self._keep_exit_code)
        sys.unraisablehook = self._on_dropped

    def _on_dropped(self, dropped: sys.UnraisableHookArgs) -> None:
        """Say nothing of a finalizer that a signal has struck, or whose object it left half made."""
        if not self.exit:
            sys.__unraisablehook__(dropped)

    def _keep_exit_code(self) -> None:
        """Python drops its handlers while it ends. The timer or a second Ctrl-C would then kill it."""
        signal.setitimer(signal.ITIMER_REAL, 0)
        if self.exit:
            signal.signal(signal.SIGINT, signal.SIG_IGN)

    def go_on(self) -> None:
        """Forget a Ctrl-C, whose command has ended. Raises `KeyboardInterrupt` after another signal."""
        if self.for_good:
            raise KeyboardInterrupt
        self.exit = 0

    @contextmanager
    def undoing(self, undo: Callable[[], None], *, at_once: bool = False) -> Iterator[None]:
        """Call `undo` after this block, and also if the process has to end in it.

        That happens more often than by a second signal: Python drops a `KeyboardInterrupt` that
        strikes in a finalizer. With `at_once`, SIGTERM and SIGHUP end the process without that
        exception. An event loop needs this, because the exception can leave it in any state.
        """
        self._undo.append(undo)
        self._at_once = at_once
        try:
            yield
        finally:
            self._at_once = False
            undo()
            self._undo.pop()

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        if self.exit:
            self._end_now(number, frame)
        self.exit = 128 + number
        if self.for_good:
            signal.setitimer(signal.ITIMER_REAL, CLEAN_S)
            if self._at_once:
                self._end_now(number, frame)
        raise KeyboardInterrupt

    def _end_now(self, number: int, frame: FrameType | None) -> None:
        try:
            while self._undo:  # if one blocks, the timer comes here again and goes on without it
                self._undo.pop()()
        finally:
            os._exit(self.exit or 128 + number)


ending = Ending()
"""The one of this process."""
