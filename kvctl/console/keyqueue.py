"""A queue that delivers keys one at a time, so that each key acts on what the key before it changed.

Textual forwards a key to the widget that has the focus at that moment, and the key then bubbles
from queue to queue until a widget handles it. Keys that arrive together (a paste, fast typing, a
slow line) would all go to the widget that had the focus before the first of them was handled:
`:faults`, typed at once, would be eight commands.

Promises: keys are delivered in order, each after everything that the previous key caused. That holds
on a busy machine too. Never: waits for a widget that is gone, or longer than `CHECKS_MAX` checks.

    key ─► focused widget ─► ... ─► screen ─► app      a marker follows the key twice; then the next key
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from textual import events
from textual.message_pump import MessagePump

if TYPE_CHECKING:
    from textual.app import App
    from textual.timer import Timer

CHECK_S = 0.05
CHECKS_MAX = 200
WAKE_STEPS = 3
"""The steps of the event loop until a worker runs that a key has started, or whose dialog it closed."""
TRIPS = 2
"""The first marker passes behind the key itself, the second one behind the messages that the key
caused: a submitted line, a page that was opened.
"""


class KeyQueue:
    """The keys that wait, and the one on its way."""

    def __init__(
        self,
        app: App[None],
        forward: Callable[[events.Event], Awaitable[None]],
        ready: Callable[[], bool],
    ) -> None:
        """Keys wait while `ready` is false."""
        self._ready = ready
        self._holder: MessagePump | None = None
        """The widget in whose queue the marker waits."""
        self._app, self._forward = app, forward
        self._waiting: deque[events.Event] = deque()
        self._busy = False
        self._turn = 0
        self._limit: Timer | None = None

    @property
    def is_idle(self) -> bool:
        """Whether every key so far has had its effects."""
        return not self._busy

    @property
    def waiting(self) -> list[str]:
        """The names of the keys that wait. A paste has an empty one."""
        return [event.key if isinstance(event, events.Key) else "" for event in self._waiting]

    def clear(self) -> None:
        """Drop the keys that wait."""
        self._waiting.clear()

    async def take(self, key: events.Event) -> None:
        """Deliver a key now, or when its turn comes."""
        self._waiting.append(key)
        if not self._busy:
            await self._next()

    async def _next(self) -> None:
        if self._limit is not None:
            self._limit.stop()
        if not self._waiting:
            self._busy = False
            return
        self._busy = True
        self._turn += 1
        turn, key = self._turn, self._waiting.popleft()
        self._holder = self._app
        self._check_later(turn, CHECKS_MAX)
        await self._forward(key)
        await self._follow(self._first(), turn, TRIPS)

    def _check_later(self, turn: int, left: int) -> None:
        """End the turn once its marker has passed or was lost with a widget, and the screen is ready."""

        async def check() -> None:
            if turn != self._turn or not self._busy:
                return
            under_way = self._holder is not None and self._holder.is_attached
            if left and (under_way or not self._ready()):
                self._check_later(turn, left - 1)
            else:
                await self._next()

        self._limit = self._app.set_timer(CHECK_S, check)

    async def _end(self, turn: int) -> None:
        """End this turn, unless it has ended already."""
        for _ in range(WAKE_STEPS):
            await asyncio.sleep(0)
        if turn == self._turn and self._busy:
            self._holder = None
            if self._ready():
                await self._next()

    async def _follow(self, pump: MessagePump, turn: int, trips: int) -> None:
        """Put a marker behind the key in the queue of `pump`, and from there in the queue of its
        parent.
        """

        async def passed() -> None:
            if turn != self._turn:
                return
            if pump is not self._app:
                await self._follow(pump._parent or self._app, turn, trips)
            elif trips > 1:
                await self._follow(self._first(), turn, trips - 1)
            else:
                await self._end(turn)

        self._holder = pump
        if not pump.call_later(passed):
            await self._end(turn)  # the widget is being removed, and takes no more messages

    def _first(self) -> MessagePump:
        return self._app.focused or self._app.screen
