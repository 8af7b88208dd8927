"""Single questions to the cluster, for pages that show more than the view holds: the copies of a key,
the roots of a partition, a page of keys.

Promises: each question runs in a thread of its own with a deadline; the answer or the error comes
back to the caller. Never: keeps the console from closing.
"""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

from kvctl.client.blocking import Client, next_changes
from kvctl.client.errors import KvError
from kvctl.client.items import Item
from kvctl.client.watching import KeyWatch
from kvctl.target import Target
from kvnode.protocol.requests import PAGED_DESCRIBED

ASK_S = 3.0
WATCH_PAUSE_S = 0.2
"""The least time between two reads of a watched key."""
Answer = TypeVar("Answer")


class Asker:
    """Sends questions to the cluster that the console shows."""

    def __init__(self, target: Target | None) -> None:
        self.target = target

    async def ask(self, question: Callable[[Client], Answer]) -> Answer:
        """Return the answer. Raises `KvError`."""
        target = self.target
        assert target is not None
        loop = asyncio.get_running_loop()
        answered: asyncio.Future[Answer] = loop.create_future()

        def deliver(answer: Answer | None, error: Exception | None) -> None:
            if answered.done():
                return
            if error is not None:
                answered.set_exception(error)
            else:
                answered.set_result(answer)  # type: ignore[arg-type]

        def run() -> None:
            answer: Answer | None = None
            error: Exception | None = None
            try:
                with target.client(ASK_S) as client:
                    answer = question(client)
            except KvError as problem:
                error = problem
            except Exception as problem:  # noqa: BLE001 -- it is raised where it was asked
                error = problem
            with suppress(RuntimeError):  # the console has closed while the question ran
                loop.call_soon_threadsafe(deliver, answer, error)

        threading.Thread(target=run, name="asker", daemon=True).start()
        return await answered

    def watch(self, db: int, key: bytes, on_item: Callable[[Item], object]) -> threading.Event:
        """Call `on_item` in this event loop with each new state of a key, until the result is set."""
        loop, stop = asyncio.get_running_loop(), threading.Event()

        def run(target: Target) -> None:
            while not stop.is_set():
                with suppress(KvError), target.client(ASK_S) as connected:
                    client = connected.database(db)
                    state = KeyWatch(key, detail=PAGED_DESCRIBED)
                    while not stop.wait(WATCH_PAUSE_S):
                        for item in next_changes(client, state):
                            with suppress(RuntimeError):  # the console has closed
                                loop.call_soon_threadsafe(on_item, item)
                stop.wait(ASK_S)

        if self.target is not None:
            threading.Thread(target=run, args=(self.target,), name="watch", daemon=True).start()
        return stop


class Mute(Asker):
    """The asker of a recording, which has no cluster to ask."""

    def __init__(self) -> None:
        super().__init__(None)

    async def ask(self, question: Callable[[Client], Answer]) -> Answer:
        """Raise `KvError`."""
        raise KvError("this is a recording: there is no cluster to ask")
