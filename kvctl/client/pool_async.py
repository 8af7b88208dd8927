"""The connections of one `AsyncClient`: a pump that an asyncio loop turns.

Promises: it turns when a socket has something, when a deadline is near, and when a request was made.
Requests that are made within one iteration of the loop leave as one batch. Never: blocks the loop,
or is kept alive by it while no request is in flight: a pool that is dropped closes itself.

`pool.py` is the same for a `Client`. Here all tasks share one pump, since they run one at a time.
"""

from __future__ import annotations

import asyncio
import os
import weakref
from asyncio import get_running_loop
from collections.abc import Callable, Iterable
from contextlib import nullcontext, suppress
from functools import partial
from random import SystemRandom
from typing import TYPE_CHECKING

import zmq

from kvctl.client import endpoints as where
from kvctl.client import timers
from kvctl.client.call import Call
from kvctl.client.clocks import monotonic
from kvctl.client.errors import Misused
from kvctl.client.links import Links
from kvctl.client.pump import POLL_MS, Pump
from kvctl.client.session import Session
from kvnode.protocol import causes
from kvnode.protocol.authors import Author
from kvnode.protocol.ring import Ring

if TYPE_CHECKING:
    from kvnode.auth.keyfile import CurveKey

TURN_S = 0.005
"""How often the pump turns for whoever waits for something else than a reply."""


class AsyncPool:
    """A pump for the event loop on which it was opened."""

    clock = staticmethod(monotonic)
    """The clock of its session, by which the deadlines of calls go."""

    def __init__(
        self,
        addresses: tuple[str, ...],
        *,
        ordered: bool = True,
        key: CurveKey | None = None,
        rack: str = "",
    ) -> None:
        """`ordered=False` makes each write stand alone; see `Author`."""
        self._addresses = addresses
        self._ordered = ordered
        self._key = key
        self._rack = rack
        self._loop: asyncio.AbstractEventLoop | None = None
        """The loop that this pool belongs to; None while it is not open."""
        self._pump: Pump
        self.session: Session
        """The requests in flight."""
        self._watched: dict[int, zmq.Socket[bytes]] = {}
        self._due = False
        self._ticker: timers.Timer
        self._tick_at = 0.0
        self._anchor: list[AsyncPool] = []
        """The loop holds this list, which has the pool while requests are in flight."""
        self._dropped: weakref.finalize[..., AsyncPool]

    async def open(self, within_s: float) -> None:
        """Connect to the first node that answers. Raises `NoEndpoint` or `Misused`."""
        if self._loop is not None:
            raise Misused("this client is open already", "make one for each `async with`")
        author = Author(SystemRandom(), ordered=self._ordered)
        # The resolver may take its time, and the loop has other things to do.
        addresses = await asyncio.to_thread(where.dialled, self._addresses)
        self._pump = Pump(addresses, author, key=self._key, rack=self._rack)
        self.session = self._pump.session
        self._loop = loop = get_running_loop()
        links = self._pump.links
        self._dropped = weakref.finalize(self, _drop, loop, self._watched, links, os.getpid())
        self._dropped.atexit = False
        self._tick()
        try:
            await self._connect(within_s)
        except BaseException:
            self.close()
            raise

    def close(self) -> None:
        """Close the connections, and end every request. A second call does nothing."""
        if self._loop is None:
            return
        self.check()
        self._ticker.cancel()
        self._dropped.detach()
        loop, self._loop = self._loop, None
        self.session.abandon(causes.CLIENT_CLOSED())
        _close(loop, self._watched, self._pump.links)

    # ---- for requests ----------------------------------------------------------------------

    def check(self) -> None:
        """Raise `Misused` unless this is the loop on which the client was opened."""
        if self._loop is None:
            raise Misused("this client is not open: write `async with AsyncClient(...) as kv:`")
        if get_running_loop() is not self._loop:
            raise Misused("this client belongs to another event loop", "open one on each loop")

    def take(self, within_s: float) -> nullcontext[AsyncPool]:
        """The pump, for an `async with`, as `Pool` lends one. Raises `Misused`.

        Nobody waits for it, so `within_s` does not matter.
        """
        self.check()
        return nullcontext(self)

    @property
    def ring(self) -> Ring:
        """The ring by which requests are routed."""
        return self._pump.ring

    async def end_of(self, call: Call) -> None:
        """Wait until this request has ended."""
        if call.outcome is not None:
            return
        assert self._loop is not None
        done: asyncio.Future[None] = self._loop.create_future()

        def ended(_: Call) -> None:
            if not done.done():
                done.set_result(None)

        call.notify = ended
        self._soon()
        await done

    async def finish(self, calls: Iterable[Call]) -> None:
        """Wait until all these requests have ended."""
        for call in calls:
            await self.end_of(call)

    async def turn(self, wait_s: float) -> None:
        """Let the loop run, for less than `wait_s`, and take in what has come."""
        await timers.sleep(min(wait_s, TURN_S))
        self._turn()

    def write_as(self, author: Author) -> None:
        """Name all further writes as those of this author."""
        self.check()
        self.session.author = author

    # ---- the loop --------------------------------------------------------------------------

    def _soon(self) -> None:
        """Turn the pump when this iteration of the loop is over."""
        if not self._due and self._loop is not None:
            self._due = True
            self._loop.call_soon(self._turn)

    def _turn(self) -> None:
        self._due = False
        if self._loop is None:
            return
        try:
            self._pump.turn(0)
            self._watch()
        except zmq.ZMQError as error:
            self.session.abandon(causes.NO_SOCKET(problem=error.strerror))
            return
        finally:
            self._anchor[:] = [self] if self.session.in_flight else []
        # ZeroMQ's descriptors are edge-triggered, so go on until nothing is ready.
        if self.session.has_mail or self._pump.links.poll(0):
            self._soon()
        elif self._anchor and self.session.hedges.due_at < self._tick_at:
            self._ticker.cancel()
            self._schedule_tick(self.session.hedges.due_at)

    def _watch(self) -> None:
        """Have the loop watch the sockets that were opened since the last time."""
        assert self._loop is not None
        for socket in self._pump.links.sockets():
            fd = socket.getsockopt(zmq.FD)
            assert isinstance(fd, int)
            if fd not in self._watched:
                self._watched[fd] = socket
                self._loop.add_reader(fd, _call, weakref.WeakMethod(self._soon))

    def _tick(self) -> None:
        """Look at deadlines from time to time, also while no node says anything."""
        if self._loop is not None:
            self._schedule_tick(monotonic() + POLL_MS / 1000)
            if self.session.in_flight:
                self._turn()

    def _schedule_tick(self, at: float) -> None:
        assert self._loop is not None
        self._tick_at = at
        tick = partial(_call, weakref.WeakMethod(self._tick), self._anchor)
        self._ticker = timers.call_later(self._loop, max(0, at - monotonic()), tick)

    async def _connect(self, within_s: float) -> None:
        session = self.session
        session.greet()
        self._soon()
        deadline = monotonic() + within_s
        while not self._pump.connected(deadline):
            await self.turn(TURN_S)


def _call(method: weakref.WeakMethod[Callable[[], None]], anchor: object = None) -> None:
    """Call a method of a pool, if that still exists. The loop holds `anchor` until then."""
    if (bound := method()) is not None:
        bound()


def _close(
    loop: asyncio.AbstractEventLoop, watched: dict[int, zmq.Socket[bytes]], links: Links
) -> None:
    """Close the sockets, once the loop has forgotten their descriptors."""
    for fd in watched:
        loop.remove_reader(fd)
    watched.clear()
    links.close()


def _drop(
    loop: asyncio.AbstractEventLoop, watched: dict[int, zmq.Socket[bytes]], links: Links, pid: int
) -> None:
    """A pool was collected, by any thread. If its loop is closed, its links close themselves."""
    if os.getpid() == pid:
        with suppress(RuntimeError):
            loop.call_soon_threadsafe(_close, loop, watched, links)
