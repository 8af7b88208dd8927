"""Gets and puts of large values wait for memory before they begin.

Promises: the requests of one sender for one key keep their order. Never: holds up a put that was forwarded
or is a step of a transaction: its coordinator has the memory for it.

A node without a copy cannot know that a value is large. Its get names the room that it has, the owner
answers with the size, and the get then waits at the node that its client has asked:

    client ─► n4 ── Get(room) ──► owner      takes: the value exceeds the room
              n4 ◄─ NEEDS_ROOM ── owner      on_size: reserve in `values`, or wait
              n4 ── Get ────────► owner      takes: reserve in `steps`, or wait
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from functools import partial

from kvnode.core.registers.round import refuse
from kvnode.core.requests.rules import with_time_left
from kvnode.core.state.demand import (
    after_waiting,
    has_deadline,
    stored_bytes,
    waits_until,
    written_bytes,
)
from kvnode.core.state.local import Local
from kvnode.core.state.memory import RequestId
from kvnode.protocol import causes
from kvnode.protocol.messages import Failed, Get, Put
from kvnode.protocol.types import Address, Millis


class LargeValues:
    """The check of one node."""

    def __init__(self, local: Local, begin: Callable[[Address, Get | Put], None]) -> None:
        """`begin` acts on a request that has waited."""
        self._local = local
        self._memory = local.memory
        self._begin = begin
        self.waiting: Counter[tuple[Address, bytes]] = Counter()
        """Sender and key -> how many of its requests wait."""

    def takes(self, sender: Address, request: Get | Put) -> bool:
        """Reserve memory for a large request. True if it waits for that, or is refused."""
        local, memory, sent = self._local, self._memory, 0
        if type(request) is Put:
            if isinstance(sender, str):
                return False
            sent = len(request.value or b"") + written_bytes(request.function, request.args)
        size = sent + stored_bytes(local, (request.key,))
        if type(request) is Get and request.forwarded and 0 < request.room < size:
            told = Failed.of(causes.NEEDS_ROOM(), request.rid, local.routes.epoch, size=size)
            local.outbox.send(sender, told)
            return True
        follows = bool(self.waiting) and (sender, request.key) in self.waiting
        if size <= memory.small and not follows:
            return False
        return self._waits(sender, request, size, sent, follows=follows)

    def on_size(self, client: Address, get: Get, size: int, deadline: Millis) -> None:
        """An owner has told the size of a client's value. Ask again once there is memory for it."""
        rest = with_time_left(get, max(1, deadline - self._local.now))
        follows = (client, get.key) in self.waiting
        if not self._waits(client, rest if has_deadline(client) else get, size, 0, follows=follows):
            self._begin(client, rest)

    def _waits(
        self, sender: Address, request: Get | Put, size: int, sent: int, *, follows: bool
    ) -> bool:
        """False if a request has its memory now. sent: the bytes that it holds while it waits."""
        local, memory = self._local, self._memory
        holder = RequestId(sender, request.rid)
        pool = memory.steps if isinstance(sender, str) else memory.values
        if holder in pool.held or (not follows and pool.take(holder, size)):
            return False
        if has_deadline(sender) and not memory.input.take(holder, sent):
            memory.refusals += 1
            refuse(local, sender, request, causes.NO_MEMORY())
            return True
        self.waiting[sender, request.key] += 1
        deadline = waits_until(local, sender, request.timeout_ms, writes=type(request) is Put)
        pool.wait(holder, max(1, size), deadline, partial(self._resume, sender, request, local.now))
        return True

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert all(count > 0 for count in self.waiting.values()), "a key is held up by no request"

    def _resume(self, sender: Address, request: Get | Put, since: Millis, granted: bool) -> None:
        local = self._local
        self.waiting[sender, request.key] -= 1
        if not self.waiting[sender, request.key]:
            del self.waiting[sender, request.key]
        resumed = after_waiting(local, sender, request, since, writes=type(request) is Put)
        if granted and resumed is not None:
            return self._begin(sender, resumed)
        return refuse(local, sender, request, causes.NO_MEMORY())
