"""How a command ends when Ctrl-C, SIGTERM or SIGHUP comes.

Promises: the command stops what it does and cleans up, which may take `CLEAN_S`. Then, or at the next
signal, the process ends, whatever it is doing. The exit code is 128 and the number of the signal.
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
        self._undo: list[Callable[[], None]] = []

    @property
    def for_good(self) -> bool:
        """Whether the process is to end. Ctrl-C ends only the command, in `kvctl shell`."""
        return self.exit not in (0, 128 + signal.SIGINT)

    def listen(self) -> None:
        """Handle signals from now on, except those that the parent process has had ignored."""
        for number in SIGNALS:
            if signal.getsignal(number) != signal.SIG_IGN:
                signal.signal(number, self._on_signal)
        signal.signal(signal.SIGALRM, self._end_now)
        atexit.register(self._keep_exit_code)

    def _keep_exit_code(self) -> None:
        """Python drops its handlers while it ends. The timer or a second Ctrl-C would then kill it."""
        signal.setitimer(signal.ITIMER_REAL, 0)
        if self.exit:
            signal.signal(signal.SIGINT, signal.SIG_IGN)

    def begin(self) -> None:
        """Forget the last signal: another command begins."""
        if self.exit:
            signal.setitimer(signal.ITIMER_REAL, 0)
            self.exit = 0

    @contextmanager
    def undoing(self, undo: Callable[[], None]) -> Iterator[None]:
        """Call `undo` after this block, and also if the process has to end in it.

        That happens more often than by a second signal: Python drops a `KeyboardInterrupt` that
        strikes in a finalizer, and an event loop that it strikes may never wake again.
        """
        self._undo.append(undo)
        try:
            yield
        finally:
            undo()
            self._undo.pop()

    def _on_signal(self, number: int, frame: FrameType | None) -> None:
        if self.exit:
            self._end_now(number, frame)
        self.exit = 128 + number
        signal.setitimer(signal.ITIMER_REAL, CLEAN_S)
        raise KeyboardInterrupt

    def _end_now(self, number: int, frame: FrameType | None) -> None:
        try:
            for undo in reversed(self._undo):
                undo()
        finally:
            os._exit(self.exit or 128 + number)


ending = Ending()
"""The one of this process."""
