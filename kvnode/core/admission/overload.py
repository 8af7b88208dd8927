"""Overload: how many requests may be in flight at this node, by what they hold and by how late it
is.

Promises: what is too much is refused at once, as `Overloaded`, without a trace; some requests are
taken on however many come, of each client; in good times nothing is counted. Never: turns away what
owners ask of each other. Input: Get and Put while `pressed`, since when messages have waited here
without a pause, ticks.

    the inbox was empty a moment ago   room grows by half each 100 ms, up to `PENDING_MAX`
    it has not been for 100 ms         room is three quarters of what is in flight, at least `PENDING_MIN`
    writes in flight hold too much     no room for writes

Where there is no room a client that has less than its share of it is still let in: who asks for
much does not keep out who asks for little.

What waits for long is answered when nobody listens any more: a node with seconds of work before it
is busy, and of no use. How much comes does not tell that; whether the inbox ever gets empty does
(CoDel, Nichols and Jacobson).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Any, Protocol

from kvnode import config
from kvnode.core.requests.writer import Writer
from kvnode.core.state.local import Local
from kvnode.protocol import causes, events
from kvnode.protocol.failures import Failure
from kvnode.protocol.messages import Failed, Get, Put
from kvnode.protocol.transactions import ENDINGS
from kvnode.protocol.types import Address, Millis


class Awaited(Protocol):
    """A mechanism that clients wait for."""

    @property
    def clients(self) -> Iterable[Address]:
        """Those that wait for an answer, once for each request."""
        ...


class Overload:
    """The door for requests while there are too many."""

    def __init__(self, local: Local, writer: Writer, awaited: tuple[Awaited, ...]) -> None:
        self._local = local
        self._writes, self._batches = writer.ledger.quorums, writer.batches
        self._awaited = awaited
        self.pressed = False
        """Whether a request must ask `admits` before anything else. Invariant: so it is while there
        is less room than in good times, for writes or for all."""
        self._room = config.PENDING_MAX
        self._full_of_writes = False
        self._next: Millis = 0.0
        self._free = 0
        """How many more may come until the next tick, whoever sends them."""
        self._share = 0
        self._left: dict[Address, int] = {}
        """How many more each client may have then, beyond that."""

    def on_tick(self, now: Millis) -> None:
        """Look how late it is, and how much is in flight if that matters."""
        local = self._local
        late = local.waiting_since > 0 and now - local.waiting_since > config.INBOX_MS
        many = (
            len(self._writes) + self._batches.puts
        ) * local.settings.max_pair_bytes > config.PENDING_BYTES_MAX
        if not (late or many or self.pressed):
            return
        in_flight = Counter(client for mechanism in self._awaited for client in mechanism.clients)
        if now >= self._next:
            self._next = now + config.INBOX_MS
            self._adjust(in_flight.total(), late=late)
        held = sum(len(quorum.record) for quorum in self._writes.values()) if many else 0
        self._full_of_writes = held + self._batches.size > config.PENDING_BYTES_MAX
        self.pressed = self._full_of_writes or self._room < config.PENDING_MAX
        self._free = self._room - in_flight.total()
        self._share = max(1, self._room // (len(in_flight) + 1))
        self._left = {client: self._share - count for client, count in in_flight.items()}

    def _adjust(self, in_flight: int, *, late: bool) -> None:
        local, before = self._local, self._room
        if late:
            self._room = max(config.PENDING_MIN, min(before, in_flight) * 3 // 4)
            if before == config.PENDING_MAX:
                waited = round(local.now - local.waiting_since)
                local.event(events.OVERLOADED(ms=waited))
        else:
            self._room = min(config.PENDING_MAX, before * 3 // 2)
            if self._room == config.PENDING_MAX > before:
                local.event(events.OVERLOAD_ENDED())

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self._room > 0, "nothing is taken on any more"
        less = self._full_of_writes or self._room < config.PENDING_MAX
        assert self.pressed == less, f"room for {self._room}, and pressed is {self.pressed}"

    def admits(self, client: Address, ask: Get | Put) -> bool:
        """Whether a request is taken on; who sent it has been told if not."""
        if not (self._full_of_writes and isinstance(ask, Put)):
            left = self._left.get(client, self._share)
            if self._free > 0 or left > 0:
                self._free -= 1
                self._left[client] = left - 1
                return True
        if client == self._local.me and type(ask) is Put and ask.function in ENDINGS:
            return True  # to refuse the end of a transaction would keep its keys locked
        self.refuse(client, ask)
        return False

    def refuse(self, client: Address, ask: Any) -> None:
        """Tell a client that there is too much, of its own or of others, for this request."""
        self._local.outbox.send(client, overloaded(self._local, ask, causes.TOO_BUSY()))


def overloaded(local: Local, request: Any, failure: Failure) -> Failed:
    """Count and word the refusal of a request that has not begun. An earlier attempt at it may have."""
    local.counters["refused_overloaded"] += 1
    tried = type(request) is Put and request.retry
    return Failed.of(failure, request.rid, local.routes.epoch, maybe_applied=tried)
