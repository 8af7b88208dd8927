"""A queue that delivers keys one at a time, so that each key acts on what the key before it changed.

Textual forwards a key to the widget that has the focus at that moment, and the key then bubbles
from queue to queue until a widget handles it. Keys that arrive together (a paste, fast typing, a
slow line) would all go to the widget that had the focus before the first of them was handled:
`:faults`, typed at once, would be eight commands.

Promises: keys are delivered in order, each after everything that the previous key caused. Never:
delays a key by more than `TURN_S`, even if the widget that got the previous key is gone.

    key ─► focused widget ─► ... ─► screen ─► app      a marker follows the key twice; then the next key
"""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from textual import events
from textual.message_pump import MessagePump

if TYPE_CHECKING:
    from textual.app import App
    from textual.timer import Timer

TURN_S = 0.25
TRIPS = 2
"""The first marker passes behind the key itself, the second one behind the messages that the key
caused: a submitted line, a page that was opened.
"""


class KeyQueue:
    """The keys that wait, and the one on its way."""

    def __init__(self, app: App[None], forward: Callable[[events.Event], Awaitable[None]]) -> None:
        self._app, self._forward = app, forward
        self._waiting: deque[events.Event] = deque()
        self._busy = False
        self._turn = 0
        self._limit: Timer | None = None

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
        self._limit = self._app.set_timer(TURN_S, lambda: self._end(turn))
        await self._forward(key)
        await self._follow(self._first(), turn, TRIPS)

    async def _end(self, turn: int) -> None:
        """End this turn, unless it has ended already."""
        if turn == self._turn and self._busy:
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

        if not pump.call_later(passed):
            await self._end(turn)  # the widget is being removed, and takes no more messages

    def _first(self) -> MessagePump:
        return self._app.focused or self._app.screen
