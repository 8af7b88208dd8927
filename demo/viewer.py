"""The console that plays a story, as the story's process knows it.

Promises: during a pause the story's clock stands still, and background clients wait in `rest`. Once the
console has closed, nothing is paused. Never: pauses a story that runs as text.
"""

from __future__ import annotations

import os
import queue
import sys
import threading
import time

from kvctl.scenarios.cues import PAUSED, RESUMED, WATCHED, Cue

READ_BYTES = 4_096


class ConsoleClosed(Exception):
    """Nobody shows the story any more."""


class Viewer:
    """Sends cues, and follows what the console says on stdin."""

    def __init__(self) -> None:
        self.is_watching = False
        """Whether a person sees the console. Known after the first cue."""
        self.has_left = False
        self.shown_s = 0.0
        """For how long the story has waited for cues to be shown, outside of pauses."""
        self._playing = threading.Event()
        self._playing.set()
        self._pauses: tuple[float, float | None] = 0.0, None
        """The length of all earlier pauses, and when the present one began."""
        self._replies: queue.SimpleQueue[str] = queue.SimpleQueue()
        self._listener = threading.Thread(target=self._listen, name="viewer", daemon=True)

    def show(self, cue: Cue) -> None:
        """Have the console show a cue, and wait until it has. Raises `ConsoleClosed`."""
        if self._listener.ident is None:
            self._listener.start()
        if not self.has_left:
            sys.stdout.write(f"{cue.line}\n")  # in one piece, because other threads print too
            sys.stdout.flush()
            if not cue.timed:
                since = self.now()
                self.is_watching = self._replies.get() == WATCHED
                self.shown_s += self.now() - since
        if self.has_left:
            raise ConsoleClosed

    @property
    def is_paused(self) -> bool:
        """Whether the viewer holds the story back."""
        return not self._playing.is_set()

    def rest(self) -> None:
        """Wait until a pause has ended."""
        self._playing.wait()

    def now(self) -> float:
        """Seconds on a monotonic clock that stands still during a pause."""
        earlier_s, since = self._pauses
        return (since or time.monotonic()) - earlier_s

    def sleep(self, seconds: float) -> None:
        """Let so much time pass outside of pauses."""
        end = self.now() + seconds
        while (left_s := end - self.now()) > 0:
            time.sleep(left_s)
            self.rest()

    def hear(self, message: str) -> None:
        """Take one line of the console."""
        earlier_s, since = self._pauses
        if message == PAUSED:
            self._pauses = earlier_s, since or time.monotonic()
            self._playing.clear()
        elif message == RESUMED:
            self._pauses = earlier_s + (time.monotonic() - since if since else 0.0), None
            self._playing.set()
        else:
            self._replies.put(message)

    def _listen(self) -> None:
        # Python cannot end while a daemon thread reads `sys.stdin`, so this reads the descriptor.
        unfinished = b""
        while data := os.read(0, READ_BYTES):
            *lines, unfinished = (unfinished + data).split(b"\n")
            for line in lines:
                self.hear(line.decode())
        self.has_left = True
        self.hear(RESUMED)
        self._replies.put("")


viewer = Viewer()
"""The one of this process."""
