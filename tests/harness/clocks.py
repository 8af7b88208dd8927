"""Clocks that do not depend on the speed of the machine, or on what else it has to do."""

from __future__ import annotations

import asyncio
import selectors
import threading
import time
from collections.abc import Callable
from typing import Any, Self

TURN_S = 0.0001
"""What a turn of a `SkippingLoop` takes, so that time passes for a task that never rests, too."""
BEAT_S = 0.005
STALL_S = 0.02
"""A beat that takes longer was held up by the machine."""


class SkippingSelector(selectors.DefaultSelector):
    """A selector that adds to its own time what another one would wait."""

    now = 1_000.0
    threads = 0

    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        """Wait only for a thread, or where no timer is left."""
        if timeout is None or (timeout and self.threads):
            return super().select(None)
        self.now += max(timeout, TURN_S)
        return super().select(0)


class SkippingLoop(asyncio.SelectorEventLoop):
    """An event loop whose time skips to the next timer when no task has anything to do. The work of
    `asyncio.to_thread` takes no time. Other threads and processes are not waited for.
    """

    def __init__(self) -> None:
        self._skipping = SkippingSelector()
        super().__init__(self._skipping)

    def time(self) -> float:
        """The time of this loop."""
        return self._skipping.now

    def run_in_executor(self, executor: Any, func: Callable[..., Any], *args: Any) -> Any:
        """Skip no time until the thread has ended."""
        future = super().run_in_executor(executor, func, *args)
        self._skipping.threads += 1
        future.add_done_callback(self._on_thread_ended)
        return future

    def _on_thread_ended(self, future: object) -> None:
        self._skipping.threads -= 1


class Stopwatch:
    """It times a `with` block. A thread beats meanwhile, and so sees when the process stood still."""

    def __init__(self) -> None:
        self.passed_s = 0.0
        """All of the time: for the claim that something does not end too soon."""
        self.running_s = 0.0
        """The time without stalls of the process: for the claim that it does not end too late."""
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._beat, args=(time.monotonic(),), daemon=True)

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *error: object) -> None:
        self._ended.set()
        self._thread.join()

    def _beat(self, begun: float) -> None:
        ended = False
        while not ended:
            ended = self._ended.wait(BEAT_S)
            beat_s = time.monotonic() - begun - self.passed_s
            self.passed_s += beat_s
            self.running_s += min(beat_s, STALL_S)
