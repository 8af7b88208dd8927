"""Work that goes on beside its caller until it is stopped, in a task. See `background.py`."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine

from kvctl.client import timers


class AsyncBackground:
    """One coroutine in a task of the running loop."""

    is_inherited = False
    """An event loop does not go on in a fork."""

    def __init__(self) -> None:
        self._stopped = False
        self._woken = asyncio.Event()
        self._task: asyncio.Task[None]

    def start(self, work: Callable[[], Coroutine[None, None, None]]) -> None:
        """Begin the work."""
        self._task = asyncio.create_task(work())

    async def pause(self, seconds: float) -> bool:
        """For the work: let time pass. False as soon as it is to stop."""
        if not self._stopped:
            self._woken.clear()
            timer = timers.call_later(asyncio.get_running_loop(), seconds, self._woken.set)
            try:
                await self._woken.wait()
            finally:
                timer.cancel()
        return not self._stopped

    async def stop(self) -> None:
        """Tell the work to stop, and wait until it has. A task that was cancelled has, too."""
        self._stopped = True
        self._woken.set()
        await asyncio.wait([self._task])
