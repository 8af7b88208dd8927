"""The data browser in tests, on a real node or on a list of keys."""

from __future__ import annotations

import asyncio
import threading
from contextlib import asynccontextmanager

from kvctl.console.app import Console
from kvctl.console.model.asker import Asker
from kvctl.target import Target
from tests.harness.kvctl.pilot import (
    CALM,
    Noted,
    Still,
    settled,
    view_of,
)


class Direct(Asker):
    """Asks without a thread, which the tests' clock would not wait for."""

    def __init__(self, client, pause_s=0):
        super().__init__(Target(("127.0.0.1:1",)))
        self.client, self.pause_s = client, pause_s

    async def ask(self, question):
        await asyncio.sleep(self.pause_s)
        return question(self.client.database(self.target.db) if self.target.db else self.client)

    def watch(self, db, key, on_item):
        self.on_item, self.stopped = on_item, threading.Event()
        return self.stopped


@asynccontextmanager
async def browsing(client, line="keys", *, pause_s=0, readonly=False):
    runner, asker = Noted(), Direct(client, pause_s)
    runner.target = asker.target
    app = Console(Still(view_of(CALM)), runner=runner, asker=asker, readonly=readonly)
    async with app.run_test(size=(120, 36)) as pilot:
        await settled(pilot)
        app.command(line)
        await settled(pilot)
        yield app, pilot
