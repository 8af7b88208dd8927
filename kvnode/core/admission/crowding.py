"""Crowding: how many clients may wait at this node, if there are too many for each to be answered in time.

Promises: a client beyond that is refused at once, and leaves no trace. One that has a request under way is not
refused here: `overload.py` shares the room among those. Never: refuses while the node has time to spare, so a
slow disk or a dead owner is no crowd; counts anything in good times. Input: arriving requests, ticks.

    calm ── busy, and requests queue, for `CROWDED_AFTER_MS` ──► crowded: `CLIENTS_MIN` may wait at first, and
         ◄── nobody was refused for as long ────────────────────  then as many as are served in `CROWD_WAIT_MS`

By Little's law, that many wait for about that time. Without a limit, work on requests that nobody waits for any
more takes the place of all other work.
"""

from __future__ import annotations

from collections import deque
from typing import Any

from kvnode import config
from kvnode.core.admission.overload import refuse_overloaded
from kvnode.core.metering.activity import REQUESTS
from kvnode.core.metering.counts import SHARED_CLIENT
from kvnode.core.state.local import Local
from kvnode.protocol import causes, events
from kvnode.protocol.types import Address, Millis

LOOKS = config.CROWDED_AFTER_MS // config.INBOX_MS


class Crowding:
    """The limit of one node."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._open = local.activity.timed
        """All open requests while it is crowded; otherwise a sample of them."""
        self.is_crowded = False
        self._next_look: Millis = 0
        self._queued_looks = 0
        """At how many looks in a row requests have queued."""
        self._limit = config.CLIENTS_MIN
        self._waiting = 0
        """The clients with an open request at the last count, and those let in since."""
        self._counted_at: Millis = 0
        self._admitted: deque[int] = deque([0], maxlen=LOOKS)
        """The clients that were let in after each of the last looks."""
        self._refused_at: Millis = 0
        """0 if nobody was refused since it became crowded."""
        self._crowded_at: Millis = 0

    def on_tick(self, now: Millis) -> None:
        """Look whether requests queue, and adjust the limit."""
        if now < self._next_look:
            return
        self._next_look = now + config.INBOX_MS
        is_busy = self._local.budget.busy >= config.CROWDED_BUSY
        if self.is_crowded:
            self._adjust(now, is_busy=is_busy)
        elif not (is_busy and (self._sockets_queue(now) or self._requests_queue(now))):
            self._queued_looks = 0
        elif self._queued_looks < LOOKS:
            self._queued_looks += 1
        else:
            self.is_crowded = True
            self._crowded_at = now
            self._limit = config.CLIENTS_MIN

    def _sockets_queue(self, now: Millis) -> bool:
        return now < self._local.sockets_queue_until

    def _requests_queue(self, now: Millis) -> bool:
        long_ago = now - config.QUEUED_MS
        old = sum(each[0] < long_ago for opened in self._open.values() for each in opened.values())
        return old >= config.QUEUED_MIN

    def _adjust(self, now: Millis, *, is_busy: bool) -> None:
        served = (
            sum(self._admitted) * config.CROWD_WAIT_MS // (len(self._admitted) * config.INBOX_MS)
        )
        self._admitted.append(0)
        limit = self._limit * 5 // 4
        if self._sockets_queue(now):  # those wait where no count sees them
            limit = self._limit * 3 // 4
        elif is_busy:
            limit = min(limit, served)
        self._limit = max(config.CLIENTS_MIN, min(limit, config.PENDING_MAX))
        if now - max(self._crowded_at, self._refused_at) >= config.CROWDED_AFTER_MS:
            if self._refused_at:
                self._local.event(events.OVERLOAD_ENDED())
            self.is_crowded = False
            self._queued_looks = 0
            self._refused_at = 0

    def takes(self, sender: Address, request: Any) -> bool:
        """Refuse a request of a client that finds too many others waiting."""
        if not self.is_crowded or isinstance(sender, str):
            return False
        if type(request) not in REQUESTS and not hasattr(request, "operation"):
            return False
        local = self._local
        if sender == SHARED_CLIENT or not self._open.get(sender):
            if self._waiting >= self._limit and self._counted_at != local.now:
                self._count()
            if self._waiting >= self._limit:
                if not self._refused_at:
                    local.event(events.OVERLOADED(ms=config.QUEUED_MS))
                self._refused_at = local.now
                refuse_overloaded(local, sender, request, causes.TOO_MANY_CLIENTS())
                return True
            self._waiting += 1
            self._admitted[-1] += 1
        self._open[sender][request.rid] = local.now, request, None
        return False

    def _count(self) -> None:
        """Each lone command of a protocol port is that of another client."""
        self._counted_at = self._local.now
        lone = len(self._open.get(SHARED_CLIENT, ()))
        self._waiting = sum(map(bool, self._open.values())) + max(0, lone - 1)
