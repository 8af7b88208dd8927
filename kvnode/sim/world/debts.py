"""Debts: the requests of clients that one node has yet to answer.

Promises: a request that reached a node is answered by its deadline, if the node had its turns.
Otherwise the run fails. An answer that waits for the disk counts as given. Never: counts requests
that were lost on the way, or with a boot.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Iterable
from heapq import heappop, heappush
from itertools import chain
from typing import cast

from kvnode import config
from kvnode.core.state.demand import has_deadline
from kvnode.core.state.memory import MemoryWaiter, RequestId
from kvnode.core.state.outbox import Turn
from kvnode.protocol.messages import Failed, Get, Got, Message, Put, Scan, Scanned, Written
from kvnode.protocol.types import Address
from kvnode.sim.world.clock import Tenths, tenths

SLACK: Tenths = tenths(200)
"""How late an answer may be: deadlines are kept in slices, and a forwarding node hears of one when
the owner does."""


class Debts:
    """The debts of a node in one boot."""

    def __init__(self) -> None:
        self._owed: dict[tuple[Address, int], tuple[Tenths, Get | Put | Scan]] = {}
        """Client and request id -> when it is due, and what. A desk uses an answered id again."""
        self._due: list[tuple[Tenths, bytes, int]] = []
        self._commands: dict[tuple[Address, int], tuple[int, Put]] = {}
        """Those of them that may yet join the commit queue, each with the turn of its arrival."""
        self._waiters: deque[list[MemoryWaiter]] = deque(maxlen=3)
        """Who has waited for memory at the end of this turn, and of the two before."""
        self._turns = 0
        self._queued = 0

    # The tuples below are made once. A union of types would be built again at each call.

    def take_on(self, client: Address, message: Message, now: Tenths) -> None:
        """Note a message that arrived. A client's request is owed an answer."""
        if type(client) is bytes and isinstance(message, (Get, Put, Scan)) and message.timeout_ms:
            due = now + tenths(message.timeout_ms) + SLACK
            self._owed[client, message.rid] = due, message
            heappush(self._due, (due, client, message.rid))
            if type(message) is Put and message.function:
                self._commands[client, message.rid] = self._turns, message

    def note_queued(
        self, total: int, contended: Container[bytes], queued: Container[bytes]
    ) -> None:
        """So many commands have joined the commit queue since the boot: on arrival, or when they found their
        key contended or queued for. They may wait there beyond their timeout (docs/limits.md "Sizes").
        """
        if total > self._queued:
            for (client, rid), (arrived, put) in list(self._commands.items()):
                if arrived == self._turns or put.key in contended or put.key in queued:
                    del self._commands[client, rid]
                    due = self._owed[client, rid][0] + tenths(config.QUEUE_MS_MAX)
                    self._owed[client, rid] = due, put
                    heappush(self._due, (due, cast(bytes, client), rid))
        self._queued = total
        self._turns += 1

    def note_waiting(self, waiters: Iterable[MemoryWaiter], now: Tenths) -> None:
        """The timeout of a read, and of any command of a port, begins when it has got its memory.

        It leaves the queue in one turn and begins in the next, and the node may be paused before each.
        """
        self._waiters.append(list(waiters))
        for waiter in chain.from_iterable(self._waiters):
            if isinstance(name := waiter.holder, RequestId) and name in self._owed:
                request = self._owed[name][1]
                if type(request) is Get or not has_deadline(name.sender):
                    due = max(self._owed[name][0], now + tenths(request.timeout_ms) + SLACK)
                    self._owed[name] = due, request
                    heappush(self._due, (due, cast(bytes, name.sender), name.rid))

    def excuse(self, now: Tenths) -> None:
        """The node has stood still. An answer that fell due meanwhile may need some turns."""
        for (client, rid), (due, request) in self._owed.items():
            if due < now + SLACK and isinstance(client, bytes):
                self._owed[client, rid] = now + SLACK, request
                heappush(self._due, (now + SLACK, client, rid))

    def postpone(self, took: Tenths) -> None:
        """A turn has taken time, in which the node could answer nothing else."""
        self._owed = {name: (due + took, request) for name, (due, request) in self._owed.items()}
        self._due = [(due + took, client, rid) for due, client, rid in self._due]

    def pay(self, turn: Turn, now: Tenths) -> None:
        """Note the answers of a turn, which leave now or once they are durable. Then check that no
        answer is overdue.
        """
        if self._owed:
            for client, messages in (*turn.sends.items(), *turn.acks.items()):
                for message in messages:
                    if isinstance(message, (Got, Written, Failed, Scanned)):
                        self._owed.pop((client, message.rid), None)
                        self._commands.pop((client, message.rid), None)
        while self._due and self._due[0][0] < now:
            _, client, rid = heappop(self._due)
            due, ask = self._owed.get((client, rid), (now, None))
            assert due >= now, f"{client!r} got no reply by the deadline of {ask}"
