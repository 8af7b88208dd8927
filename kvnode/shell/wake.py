"""Waking the loop: a descriptor that any thread of this process can make readable.

Promises: once rung it stays readable until it is heard, however often it was rung. It is a pipe, so
it works on every system. Never: blocks.
"""

from __future__ import annotations

import os

RING = b"\0"
HEARD_AT_ONCE = 4_096


class Wake:
    """One bell."""

    def __init__(self) -> None:
        self._hears, self._rings = os.pipe()
        os.set_blocking(self._hears, False)
        os.set_blocking(self._rings, False)

    def fileno(self) -> int:
        """A descriptor that is readable once the bell was rung."""
        return self._hears

    def ring(self) -> None:
        """Wake the thread that polls."""
        try:  # not `suppress`, which costs more than the call, at each commit
            os.write(self._rings, RING)
        except BlockingIOError:
            return  # the pipe is full: it was rung often enough

    def hear(self) -> None:
        """Make the descriptor unreadable until the next ring."""
        try:
            os.read(self._hears, HEARD_AT_ONCE)
        except BlockingIOError:
            return  # it was not rung

    def close(self) -> None:
        """Close the pipe. Nobody may ring it any more."""
        os.close(self._hears)
        os.close(self._rings)
