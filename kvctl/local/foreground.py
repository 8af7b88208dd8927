"""Lends the terminal to a command that has a process group of its own, as a shell does.

Promises: the terminal comes back. Never: takes it from the rest of a pipeline, unless the command asks
for it.
"""

from __future__ import annotations

import os
import signal
from contextlib import suppress

from kvctl.local.watchdog import signal_group


class Foreground:
    """The controlling terminal of this process, if it has one."""

    def __init__(self, group: int) -> None:
        self._group = group
        self._is_wanted = os.isatty(0) and os.isatty(1)
        self._terminal: int | None = None
        with suppress(OSError):
            self._terminal = os.open("/dev/tty", os.O_RDWR)

    def offer(self) -> bool:
        """Give the terminal to the command, if that wants it and kvctl has it."""
        return self._is_wanted and self._move(os.getpgrp(), self._group)

    def on_stopped(self, number: int) -> None:
        """The command has stopped. If the terminal did that, serve it, or stop with it."""
        if self._terminal is None or number == signal.SIGSTOP:
            return
        if number != signal.SIGTSTP:
            self._is_wanted = True
            if self.offer() or self._move(self._group, self._group):
                signal_group(self._group, signal.SIGCONT)
                return
        self._move(self._group, os.getpgrp())
        # The whole job stops, so that its shell notices. The system drops this signal if there is none.
        handler = signal.signal(number, signal.SIG_DFL)
        os.killpg(os.getpgrp(), number)
        signal.signal(number, handler)
        if self.offer():
            signal_group(self._group, signal.SIGCONT)

    def close(self) -> None:
        """Take the terminal back."""
        self._move(self._group, os.getpgrp())
        if self._terminal is not None:
            os.close(self._terminal)

    def _move(self, source: int, target: int) -> bool:
        """Make `target` the foreground group, if `source` is that."""
        if self._terminal is None:
            return False
        blocked = signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTTOU])
        try:
            if os.tcgetpgrp(self._terminal) != source:
                return False
            os.tcsetpgrp(self._terminal, target)
        except OSError:  # the terminal has hung up, or the group is gone
            return False
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
        return True
