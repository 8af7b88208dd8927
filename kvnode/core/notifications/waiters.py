"""Waiters: the blocking pops of this node's connections, in a queue for each key and type.

Promises: after a key may have changed, the first waiter of each of its queues begins a read. Never:
reads or pops: the front door does, by ordinary commands. Input: AwaitKeys, EndWait, changed keys, ticks.
"""

from __future__ import annotations

from msgspec import Struct

from kvnode.core.notifications.leases import Leases
from kvnode.core.notifications.replies import refuse, to_door
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.local import Local
from kvnode.core.values.consensus import DELETED, VALUED
from kvnode.protocol.notifications import (
    POP_FIRST,
    READ_KEYS,
    AwaitKeys,
    DoorReply,
    EndWait,
    Topic,
    TopicKind,
)
from kvnode.protocol.queues import AskQueues, WaitingClients
from kvnode.protocol.types import Address, Millis


class PopWaiter(Struct, kw_only=True, eq=False):
    """One blocking pop."""

    client: Address
    topics: list[Topic]
    value_type: bytes
    deadline: Millis
    rid: int | None = None
    """The request that waits. None while the front door reads or pops."""
    notified: bool = False
    """Whether a key may have changed since that began."""
    listens: bool = False
    """Whether its keys are among the node's interests. A pop that finds an element needs no notices."""


class PopWaiters:
    """The waiters of one node."""

    def __init__(self, local: Local, leases: Leases) -> None:
        self._local = local
        self._leases = leases
        self._waiters: dict[Address, PopWaiter] = {}
        self._queues: dict[bytes, dict[bytes, dict[PopWaiter, None]]] = {}
        """Key -> type -> its waiters, oldest first. No inner dict is empty."""
        self.interests = 0
        self.wake_at: Millis = NO_TIMER
        """No sleeping waiter has an earlier deadline."""

    @property
    def count(self) -> int:
        """How many clients wait."""
        return len(self._waiters)

    def on_ask_queues(self, client: Address, ask: AskQueues) -> None:
        """Report who waits here, with the traffic of lists and streams."""
        waiting = (
            WaitingClients(key, value_type, len(queue))
            for key, queues in self._queues.items()
            for value_type, queue in queues.items()
        )
        self._local.outbox.send(client, self._local.queues.report(ask, waiting))

    def on_await_keys(self, client: Address, request: AwaitKeys) -> None:
        """A blocking pop begins, or has found nothing."""
        waiter = self._waiters.get(client)
        if waiter is None:
            self._begin(client, request)
            return
        if not waiter.listens:
            if refusal := self._leases.no_room(waiter.topics):
                self.forget(client)
                refuse(self._local, client, request.rid, refusal)
                return
            self._listen(waiter)
        waiter.rid = request.rid
        waiter.notified |= request.at_once
        if self._local.now >= waiter.deadline:
            self.forget(client)
        elif waiter.notified:
            self._wake(waiter)
        else:
            self.wake_at = min(self.wake_at, waiter.deadline)

    def _begin(self, client: Address, request: AwaitKeys) -> None:
        local = self._local
        topics = [Topic(TopicKind.KEY, key) for key in dict.fromkeys(request.keys)]
        if refusal := self._leases.no_room(topics):
            return refuse(local, client, request.rid, refusal)
        self._waiters[client] = waiter = PopWaiter(
            client=client,
            topics=topics,
            value_type=request.value_type,
            deadline=local.now + request.timeout_ms if request.timeout_ms else NO_TIMER,
            rid=request.rid,
        )
        for topic in topics:
            self._queues.setdefault(topic.name, {}).setdefault(waiter.value_type, {})[waiter] = None
        if self._has_value(topics[0].name):
            return self._wake(waiter, POP_FIRST)
        self._listen(waiter)
        return self._wake(waiter)

    def _listen(self, waiter: PopWaiter) -> None:
        """No change since its read is missed: a key that is new among the interests is rechecked."""
        waiter.listens = True
        self.interests += len(waiter.topics)
        for topic in waiter.topics:
            self._leases.add(topic)

    def _has_value(self, key: bytes) -> bool:
        """A guess from this node's copy."""
        (register,) = self._local.outbox.registers_of((key,))
        return register is not None and register >= VALUED and not register[0] & DELETED

    def _wake(self, waiter: PopWaiter, advice: int = READ_KEYS) -> None:
        waiter.notified = waiter.rid is None
        if waiter.rid is not None:
            to_door(self._local, waiter.client, DoorReply(waiter.rid, advice))
            waiter.rid = None

    def on_end_wait(self, client: Address, request: EndWait) -> None:
        """A blocking pop has its reply."""
        self.forget(client)
        to_door(self._local, client, DoorReply(request.rid))

    def forget(self, client: Address) -> None:
        """Remove a client's waiter. The next ones read, unless it has seen that its keys are empty."""
        waiter = self._waiters.pop(client, None)
        if waiter is None:
            return
        if waiter.rid is not None:
            to_door(self._local, client, DoorReply(waiter.rid, 0))
        may_leave_elements = waiter.rid is None or waiter.notified
        for topic in waiter.topics:
            if waiter.listens:
                self.interests -= 1
                self._leases.remove(topic)
            queues = self._queues[topic.name]
            queue = queues[waiter.value_type]
            was_first = next(iter(queue)) is waiter
            del queue[waiter]
            if not queue:
                del queues[waiter.value_type]
            elif was_first and may_leave_elements:
                self._wake(next(iter(queue)))
            if not queues:
                del self._queues[topic.name]

    def on_change(self, key: bytes) -> None:
        """A key may have changed."""
        for queue in self._queues.get(key, {}).values():
            self._wake(next(iter(queue)))

    def recheck(self) -> None:
        """Any key may have changed."""
        for key in self._queues:
            self.on_change(key)

    def on_tick(self, now: Millis) -> None:
        """End the waits whose time is over."""
        if now < self.wake_at:
            return
        self.wake_at = NO_TIMER
        for waiter in [each for each in self._waiters.values() if each.rid is not None]:
            if waiter.deadline <= now:
                self.forget(waiter.client)
            else:
                self.wake_at = min(self.wake_at, waiter.deadline)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for waiter in self._waiters.values():
            if waiter.rid is not None:
                assert waiter.listens, "a waiter sleeps, and gets no notices"
                assert not waiter.notified, "a waiter sleeps after a notice"
                assert waiter.deadline >= self.wake_at, "the deadline of a waiter has no timer"
