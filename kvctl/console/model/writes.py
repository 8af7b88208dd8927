"""The writes that the user has confirmed in the data browser.

Promises: writes run in the order of their confirmations, and to their end, even if their page or the
console closes first. Never: remembers more than the last change.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine
from typing import Any, NamedTuple

from kvctl.operate.changes import KeyChange
from kvctl.operate.elements import ElementChange


class Undoable(NamedTuple):
    """A change, and the message that reported it."""

    change: KeyChange | ElementChange
    text: str


class Writes:
    """The writes under way, and the last one that can be undone."""

    def __init__(self) -> None:
        self.last: Undoable | None = None
        self.begun = 0
        self._running: set[asyncio.Task[None]] = set()
        self._turn = asyncio.Lock()

    @property
    def busy(self) -> bool:
        """Whether a write is under way."""
        return bool(self._running)

    async def run(self, write: Coroutine[Any, Any, None]) -> None:
        """Wait for a write. Cancelling the caller does not cancel it."""
        self.begun += 1
        task = asyncio.create_task(self._in_turn(write))
        self._running.add(task)
        task.add_done_callback(self._running.discard)
        await asyncio.shield(task)

    async def _in_turn(self, write: Coroutine[Any, Any, None]) -> None:
        async with self._turn:
            await write

    async def finished(self) -> None:
        """Wait for all writes under way."""
        if self._running:
            await asyncio.wait(self._running)
