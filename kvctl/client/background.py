"""Work that goes on beside its caller until it is stopped, in a thread.

`background_async.py` has the same for a task.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable


class Background:
    """One function in a thread, which does not keep the process alive."""

    def __init__(self) -> None:
        self._stopped = threading.Event()
        self._pid = os.getpid()
        self._thread: threading.Thread

    @property
    def is_inherited(self) -> bool:
        """Whether this process is a fork of the one in which the work runs."""
        return os.getpid() != self._pid

    def start(self, work: Callable[[], None]) -> None:
        """Begin the work."""
        self._thread = threading.Thread(target=work, name="kvctl", daemon=True)
        self._thread.start()

    def pause(self, seconds: float) -> bool:
        """For the work: let time pass. False as soon as it is to stop."""
        return not self._stopped.wait(seconds)

    def stop(self) -> None:
        """Tell the work to stop, and wait until it has."""
        self._stopped.set()
        self._thread.join()
