"""Crowding: how many clients may wait at this node, if there are too many for each to be answered in time.

Promises: a client beyond that is refused, and its request leaves no trace. One that has a request under way is
not refused here: `overload.py` shares the room among those. Never: refuses while the node has time to spare, so
a slow disk or a dead owner is no crowd; counts large requests that wait for memory, which small ones pass; counts
anything in good times. Input: arriving requests, ticks.

    calm ── busy, and requests queue, at `CROWDED_LOOKS` in a row ──► crowded: `CLIENTS_MIN` may wait at first,
         ◄── nobody was refused for `CROWDED_FOR_MS` ───────────────  then as many as `CROWD_WAIT_MS` serve

By Little's law, that many wait for about that time. Without a limit, work on requests that nobody waits for any
more takes the place of all other work. So would the refusals, because a refused client asks again, and to read
a command costs a fifth of serving it. So beyond one refusal for two admissions, the reply is held back.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Any

from kvnode import config
from kvnode.core.admission.overload import overloaded
from kvnode.core.metering.activity import REQUESTS
from kvnode.core.metering.counts import SHARED_CLIENT
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.local import Local
from kvnode.protocol import causes, events
from kvnode.protocol.messages import Failed
from kvnode.protocol.types import Address, Millis

TOO_MANY_CLIENTS = causes.TOO_MANY_CLIENTS()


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
        """The clients with one open request at the last count, and those let in since."""
        self._counted_at: Millis = 0
        self._admitted: deque[int] = deque([0], maxlen=config.CROWDED_FOR_MS // config.INBOX_MS)
        """The clients that were let in after each of the last looks."""
        self._refused_at: Millis = 0
        """0 if nobody was refused since it became crowded."""
        self._crowded_at: Millis = 0
        self._skips_next = False
        self._prompt_refusals = 0
        """How many more may leave at once until the next look."""
        self._held: deque[tuple[Millis, Address, Failed]] = deque()
        """The other refusals, and when each is due."""

    @property
    def busy(self) -> bool:
        """Whether a client waits for its refusal."""
        return bool(self._held)

    @property
    def wake_at(self) -> Millis:
        """When the next one is due."""
        return self._held[0][0] if self._held else NO_TIMER

    def on_tick(self, now: Millis) -> None:
        """Look whether requests queue, and adjust the limit."""
        while self._held and self._held[0][0] <= now:
            _, client, refusal = self._held.popleft()
            self._local.outbox.send(client, refusal)
        if now < self._next_look:
            return
        self._next_look = now + config.INBOX_MS
        if self.is_crowded:
            self._adjust(now)
        elif not (self._is_busy and (self._sockets_queue(now) or self._requests_queue(now))):
            self._queued_looks = 0
        elif self._queued_looks < config.CROWDED_LOOKS:
            self._queued_looks += 1
        else:
            self.is_crowded = True
            self._crowded_at = now
            self._limit = config.CLIENTS_MIN

    @property
    def _is_busy(self) -> bool:
        """Background work does not count: it gives way to clients."""
        return self._local.budget.load >= config.CROWDED_BUSY

    def _sockets_queue(self, now: Millis) -> bool:
        return now < self._local.activity.sockets_queue_until

    def _requests_queue(self, now: Millis) -> bool:
        long_ago = now - config.QUEUED_MS
        old = sum(each[0] < long_ago for opened in self._open.values() for each in opened.values())
        return old - self._local.memory.waiters >= config.QUEUED_MIN

    def _adjust(self, now: Millis) -> None:
        served = (
            sum(self._admitted) * config.CROWD_WAIT_MS // (len(self._admitted) * config.INBOX_MS)
        )
        self._prompt_refusals = 1 + self._admitted[-1] // 2
        self._admitted.append(0)
        limit = self._limit * 5 // 4
        if self._is_busy:
            limit = min(limit, served)
        self._limit = max(config.CLIENTS_MIN, min(limit, config.PENDING_MAX))
        if now - max(self._crowded_at, self._refused_at) >= config.CROWDED_FOR_MS:
            if self._refused_at:
                self._local.event(events.OVERLOAD_ENDED())
            self.is_crowded = False
            self._queued_looks = 0
            self._refused_at = 0

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self._limit >= config.CLIENTS_MIN, f"only {self._limit} clients are let in"
        assert self.is_crowded or not self._refused_at, "the end of an overload was not told"

    def admit(self, sender: Address, requests: Sequence[Any]) -> list[Any]:
        """While it is crowded: those of a client's requests that do not find too many others waiting."""
        return [request for request in requests if not self._takes(sender, request)]

    def _takes(self, sender: Address, request: Any) -> bool:
        if type(request) not in REQUESTS and not hasattr(request, "operation"):
            return False
        local = self._local
        if sender == SHARED_CLIENT or not self._open.get(sender):
            if not self._has_room():
                self._refuse(sender, request)
                return True
            self._waiting += 1
            self._admitted[-1] += 1
        self._open[sender][request.rid] = local.now, request, None
        return False

    def _has_room(self) -> bool:
        """Whether one more client may wait. Those in the sockets are not counted, so every other one must go."""
        now = self._local.now
        if self._is_busy and self._sockets_queue(now):
            self._skips_next = not self._skips_next
            if self._skips_next:
                return False
        if self._waiting >= self._limit and self._counted_at != now:
            self._count()
        return self._waiting < self._limit

    def _refuse(self, client: Address, request: Any) -> None:
        local = self._local
        if not self._refused_at:
            local.event(events.OVERLOADED(ms=config.QUEUED_MS))
        self._refused_at = local.now
        self._prompt_refusals -= 1
        refusal = overloaded(local, request, TOO_MANY_CLIENTS)
        if local.activity.outcomes is not None:
            local.activity.outcomes.count(request, refusal)
        is_hurried = 0 < getattr(request, "timeout_ms", 0) <= config.REFUSAL_HELD_MS
        if self._prompt_refusals >= 0 or is_hurried or len(self._held) >= config.PENDING_MAX:
            local.outbox.send(client, refusal)
        else:
            self._held.append((local.now + config.REFUSAL_HELD_MS, client, refusal))

    def _count(self) -> None:
        """Each lone command is that of another client. One with several requests would never free its place."""
        self._counted_at = self._local.now
        lone = len(self._open.get(SHARED_CLIENT, ()))
        others = (opened for client, opened in self._open.items() if client != SHARED_CLIENT)
        clients = lone + sum(len(opened) == 1 for opened in others)
        self._waiting = max(0, clients - self._local.memory.waiters)
