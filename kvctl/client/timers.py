"""Timers of the asynchronous client, which also fire while a test has frozen the time.

An event loop goes by `time.monotonic`. While freezegun or a mock replaces that, none of the loop's
timers is ever due, so a thread keeps the time.
"""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from types import BuiltinFunctionType
from typing import TypeAlias

Timer: TypeAlias = asyncio.TimerHandle | threading.Timer


def call_later(
    loop: asyncio.AbstractEventLoop, seconds: float, callback: Callable[[], object]
) -> Timer:
    """Have the loop call a function after so many real seconds."""
    if isinstance(time.monotonic, BuiltinFunctionType):
        return loop.call_later(seconds, callback)

    def hand_over() -> None:
        with suppress(RuntimeError):  # the loop is closed
            loop.call_soon_threadsafe(callback)

    timer = threading.Timer(seconds, hand_over)
    timer.daemon = True
    timer.start()
    return timer


async def sleep(seconds: float) -> None:
    """Wait for so many real seconds."""
    over = asyncio.Event()
    timer = call_later(asyncio.get_running_loop(), seconds, over.set)
    try:
        await over.wait()
    finally:
        timer.cancel()
