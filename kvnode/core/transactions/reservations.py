"""The memory of transactions outside the commit queue: those that only read, and those of one key.

Promises: one that waits has changed nothing, and begins anew. Never: counts this node's own transactions,
which are parts of admitted requests.
"""

from __future__ import annotations

from collections.abc import Callable

from msgspec.structs import replace

from kvnode.core.state.demand import (
    after_waiting,
    expected_bytes,
    has_deadline,
    waits_until,
    written_bytes,
)
from kvnode.core.state.local import Local
from kvnode.core.state.memory import OUT_OF_MEMORY, RequestId
from kvnode.protocol.transactions import SCRIPT, Transact
from kvnode.protocol.types import Address


class Reservations:
    """Those of one node."""

    def __init__(self, local: Local, begin: Callable[[Address, Transact], None]) -> None:
        """`begin` acts on a transaction as if it had just been sent."""
        self._local = local
        self._memory = local.memory
        self._pool = local.memory.transactions
        self._begin = begin
        self.parts: dict[int, RequestId] = {}
        """The id of an own transaction -> the request that has the memory for it."""

    def holder(self, client: Address, request: Transact) -> RequestId | None:
        """Under which name a transaction takes memory; None if it takes none."""
        return None if client == self._local.me else RequestId(client, request.rid)

    def admits(
        self, client: Address, request: Transact, keys: list[bytes], functions: set[bytes]
    ) -> bool:
        """Reserve what a transaction is expected to need. False if it waits for that, or is refused."""
        local, small = self._local, self._memory.small
        if (holder := self.holder(client, request)) is None:
            return True
        sent, reads = 0, functions <= local.functions.reads
        queues = not reads and bool(len(keys) != 1 or SCRIPT in functions or request.messages)
        if not reads and (has_deadline(client) or not queues):
            sent = sum([written_bytes(step.function, step.args) for step in request.steps])
        if sent > small and has_deadline(client) and not self._memory.input.take(holder, sent):
            self._memory.refusals += 1
            self._refuse(client, request)
            return False
        if queues:
            return True  # its batch takes the memory
        if reads:
            keys = request.gets or [step.key for step in request.steps]
        most = request.bytes_max(local.settings)
        room = min(most, max(small, self._pool.room_for(holder)))
        size = sent + min(most, expected_bytes(local, keys, room))
        if size <= small or self._pool.take(holder, size):
            return True
        self.wait(client, request, size)
        return False

    def wait(self, client: Address, request: Transact, size: int) -> None:
        """Give back what a transaction holds, and begin it again once it can have this much."""
        local = self._local
        writes = any(step.function not in local.functions.reads for step in request.steps)
        deadline = waits_until(local, client, request.timeout_ms, writes=writes)
        since = local.now

        def resume(granted: bool) -> None:
            resumed = after_waiting(local, client, request, since, writes=writes)
            if granted and resumed is not None:
                return self._begin(client, resumed)
            return self._refuse(client, request)

        self._pool.wait(RequestId(client, request.rid), size, deadline, resume)

    def _refuse(self, client: Address, request: Transact) -> None:
        refusal = replace(OUT_OF_MEMORY, rid=request.rid, epoch=self._local.routes.epoch)
        self._local.outbox.send(client, refusal)

    def give_back(self, client: Address, request: Transact) -> None:
        """A request enters the commit queue, where it may wait behind a batch that needs its memory."""
        holder = RequestId(client, request.rid)
        if client == self._local.me:
            holder = self.parts.get(request.rid, holder)
        self._pool.release(holder)
        self._memory.values.release(holder)
