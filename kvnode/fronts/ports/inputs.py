"""The memory for what clients of protocol ports have sent, and what is not answered yet.

Promises: a connection that waits for memory holds no more than `INPUT_FREE_BYTES` and one read: the rest
stays in its socket. Never: drops a command that is complete.

    the connection has                  and there is no room
    no reservation                      it is not read until its turn has come
    used it up, with commands running   it is not read until those are answered
    used it up, for one command         that command or transaction is refused
    a reservation, and is silent        it keeps only what it uses. If others still wait, it is refused

A blocking command may wait for ever. So its connection gives its reservation back, and no more than
`INPUT_FREE_BYTES` are read behind it.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import takewhile

from kvnode import config
from kvnode.core.state.memory import MemoryBudget
from kvnode.fronts.ports.clients import PortClient
from kvnode.fronts.ports.sockets import Sockets
from kvnode.protocol.types import Millis


class InputMemory:
    """The reservations of one node's connections."""

    def __init__(
        self, memory: MemoryBudget, sockets: Sockets, resume: Callable[[PortClient], object]
    ) -> None:
        """`resume` has a connection served in the next turn."""
        self._sockets = sockets
        self._memory = memory
        self._pool = memory.input
        self._resume = resume
        self.waiting: set[PortClient] = set()
        self._granted_at: dict[PortClient, Millis] = {}
        """Since when each reservation has kept others waiting."""
        self._usual = 0
        """About the size of the largest recent command or transaction."""

    def update(self, client: PortClient, now: Millis) -> None:
        """Decide whether a connection with much input may be read further."""
        connection, pool = client.desk.connection, self._pool
        before, behind = connection.around_blocking
        if connection.idle or (before, behind) == (0, 0):
            client.input_bytes = connection.unfinished_bytes
            self._usual = max(self._usual, client.input_bytes + config.INPUT_FREE_BYTES)
        if client.input_bytes <= config.INPUT_FREE_BYTES:
            self.release(client)
        elif before is not None:
            if not before:
                self.release(client)
            client.throttled = True
        elif client not in pool.held:
            self._reserve(client)
        elif client.input_bytes <= pool.held[client]:
            client.throttled = False
        elif not connection.idle:
            plenty = 8 * pool.used < pool.capacity and not pool.waiting
            client.throttled = not (plenty and pool.take(client, client.input_bytes))
        elif pool.take(client, client.input_bytes) or self._passes_silent(client, now):
            client.throttled = False
        else:
            self._discard(client)

    def _passes_silent(self, client: PortClient, now: Millis) -> bool:
        """Let a connection exceed the pool's share in place of older holders that are all silent."""
        pool = self._pool
        older = takewhile(lambda holder: holder is not client, pool.held)
        if all(isinstance(each, PortClient) and self._is_silent(each, now) for each in older):
            pool.make_oldest(client)
        return pool.take(client, client.input_bytes)

    def _is_silent(self, client: PortClient, now: Millis) -> bool:
        if client.moved_at >= now - config.INPUT_SILENT_MS:
            return False
        return not (client.backlog or self._sockets.unread_bytes(client))

    def _reserve(self, client: PortClient) -> None:
        if client not in self.waiting and not self._pool.take(client, self._size):
            self._wait(client)
        client.throttled = client in self.waiting

    def _wait(self, client: PortClient) -> None:
        self.waiting.add(client)
        deadline = client.moved_at + config.MEMORY_WAIT_MS
        self._pool.wait(client, self._size, deadline, partial(self._on_turn, client))

    @property
    def _size(self) -> int:
        """The first reservation of a connection."""
        usual = min(self._usual, self._pool.capacity // 8)
        return max(usual, config.INPUT_RESERVED_BYTES_MIN)

    def _on_turn(self, client: PortClient, granted: bool) -> None:
        self.waiting.discard(client)
        if client.input_bytes <= config.INPUT_FREE_BYTES or self._memory.stopping:
            self.release(client)
        elif not granted:
            if client.desk.connection.idle:  # else it asks again when its commands are answered
                self._discard(client)
        elif client in self._pool.held and not self._pool.take(client, self._size):
            self._wait(client)  # commands have grown meanwhile
        else:
            self._resume(client)

    def _discard(self, client: PortClient) -> None:
        self._memory.refusals += 1
        client.desk.connection.discard_unfinished()
        client.input_bytes = 0
        self.release(client)
        self._resume(client)

    def release(self, client: PortClient) -> None:
        """A connection is closed, or has little input left."""
        client.throttled = False
        if client in self._pool.held:
            self._granted_at.pop(client, None)
            self._usual -= self._usual // 16
            self._pool.release(client)

    def reclaim(self, now: Millis) -> None:
        """Others wait: take memory from clients that are slow to finish what they have begun."""
        pool, long_ago = self._pool, now - config.INPUT_SILENT_MS
        clients = [
            each for each in pool.held if isinstance(each, PortClient) and each not in self.waiting
        ]
        silent = []
        for client in clients:
            if self._is_silent(client, now):
                silent.append(client)
                pool.shrink(client, client.input_bytes)
            elif self._granted_at.setdefault(client, now) < long_ago:
                pool.shrink(client, 2 * client.input_bytes + config.INPUT_RESERVED_BYTES_MIN)
        for client in silent:
            is_full = sum([each.input_bytes for each in clients]) > pool.capacity / 2
            if is_full and pool.waiting and client.desk.connection.idle:
                self._discard(client)
