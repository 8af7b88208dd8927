"""The node's budget of memory for requests: who holds how much of it, and who waits.

Promises: waiters are served in their order. The oldest holder of a pool may exceed its share, so any one
request fits. Never: lets a request wait for a pool of which it holds anything.

    take(holder, size)   True ─► work ─► take(holder, more) ─► ... ─► release(holder)
         │ False                              │ False: undo, for nothing is written yet
         └──────────────► wait(holder, size) ◄┘

Sizes are those of values. See docs/internals/memory.md.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable
from typing import NamedTuple

from kvnode import config
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.outbox import Outbox
from kvnode.protocol import causes
from kvnode.protocol.messages import Failed, Got, Stale, Written
from kvnode.protocol.types import Address, Millis

OUT_OF_MEMORY = Failed.of(causes.NO_MEMORY())
UNLIMITED = 1 << 60


class RequestId(NamedTuple):
    """A holder whose memory is released by its reply."""

    sender: Address
    rid: int


class MemoryWaiter(NamedTuple):
    """A request in the queue of a pool."""

    holder: Hashable
    size: int
    deadline: Millis
    resume: Callable[[bool], object]
    """Is called once, with whether the request has got its memory."""


class MemoryPool:
    """A share of the budget, for one kind of work."""

    def __init__(self, budget: MemoryBudget, share: int, copies: int, *, replies: bool) -> None:
        """copies: the memory for each byte of a size. replies: whether unread replies and lag hold it up."""
        self._budget = budget
        self._replies = replies
        self.copies = copies
        self.capacity = share // copies
        self.held: dict[Hashable, int] = {}
        """The oldest first."""
        self.used = 0
        """Invariant: the sum of `held`."""
        self.waiting: deque[MemoryWaiter] = deque()

    def room_for(self, holder: Hashable) -> int:
        """The largest size that `take` would grant now."""
        if self.waiting and holder not in self.held:
            return 0
        return self._room(holder)

    def _room(self, holder: Hashable) -> int:
        own, budget = self.held.get(holder, 0), self._budget
        is_oldest = next(iter(self.held), holder) == holder
        free = UNLIMITED if is_oldest else self.capacity - self.used
        if self._replies and budget.lagging and not (is_oldest or own):
            return 0
        if self._replies and 4 * (budget.unread + budget.at_ports) > budget.limit:
            free = min(free, (budget.limit - budget.used) // self.copies)
        return own + free if free > 0 else own

    def take(self, holder: Hashable, size: int) -> bool:
        """Let a holder have at least this much in all. False, with nothing changed, if there is no room."""
        if size > self.room_for(holder):
            return False
        self._grant(holder, size)
        return True

    def _grant(self, holder: Hashable, size: int) -> None:
        own = self.held.get(holder, 0)
        if size > own:
            self.held[holder] = size
            self.used += size - own
            if type(holder) is RequestId:
                self._budget.await_reply(holder)

    def wait(
        self, holder: Hashable, size: int, deadline: Millis, resume: Callable[[bool], object]
    ) -> None:
        """Give back all that a holder has, and queue it. One that has had its turn is the next."""
        waiter = MemoryWaiter(holder, size, deadline, resume)
        self._budget.waits += 1
        if holder in self.held:
            self.waiting.appendleft(waiter)
            self.release(holder)
        else:
            self.waiting.append(waiter)

    def release(self, holder: Hashable) -> None:
        """Take back what a holder has, if anything."""
        if holder in self.held:
            self.used -= self.held.pop(holder)
            if self.waiting:
                self.admit()

    def shrink(self, holder: Hashable, size: int) -> None:
        """Take back what a holder has beyond this size."""
        if (spare := self.held[holder] - size) > 0:
            self.held[holder] = size
            self.used -= spare
            self.admit()

    def make_oldest(self, holder: Hashable) -> None:
        """Let a holder be the one that may exceed the share, if the others are within it."""
        if self.used - self.held[holder] <= self.capacity:
            self.held = {holder: self.held[holder], **self.held}

    def admit(self) -> None:
        """Give memory to the waiters that fit. They go on in the next turn."""
        while self.waiting and self.waiting[0].size <= self._room(self.waiting[0].holder):
            waiter = self.waiting.popleft()
            self._grant(waiter.holder, waiter.size)
            self._budget.outbox.soon(waiter.resume, True)

    def refuse_until(self, time: Millis) -> None:
        """Refuse the waiters whose deadline is not after this time."""
        for waiter in [waiter for waiter in self.waiting if waiter.deadline <= time]:
            self.waiting.remove(waiter)
            self._budget.refusals += 1
            self._budget.outbox.soon(waiter.resume, False)


class LargeKeys:
    """The sizes of own values that were found to be large a moment ago. A crowd then loads each only once."""

    def __init__(self) -> None:
        self.sizes: dict[bytes, int] = {}
        self._until: Millis = 0

    def note(self, key: bytes, size: int, now: Millis) -> None:
        """Remember the size of a value that was just loaded."""
        if not self.sizes or len(self.sizes) >= config.MEASURED_KEYS_MAX:
            self.sizes.clear()
            self._until = now + config.MEASURED_MS
        self.sizes[key] = size

    def recall(self, key: bytes, now: Millis) -> int:
        """The remembered size; 0 if there is none."""
        if now >= self._until:
            self.sizes.clear()
        return self.sizes.get(key, 0)


class MemoryBudget:
    """The pools of one node. Work in one pool depends only on later ones, so no wait is circular."""

    def __init__(self, limit: int, outbox: Outbox) -> None:
        self.limit = limit
        self.outbox = outbox
        self.small = limit // config.SMALL_REQUESTS
        """The size up to which a request needs no pool."""
        self.large_keys = LargeKeys()
        copies = config.VALUE_COPIES
        self.input = MemoryPool(self, limit // 4, 1, replies=False)
        """Commands that are being received, are queued in a `MULTI`, or wait to begin."""
        self.transactions = MemoryPool(self, limit // 4, copies, replies=True)
        """Work on several keys or on pages: transactions, scripts and batches."""
        self.items = MemoryPool(self, limit // 16, copies // 2, replies=False)
        """The small operations of protocols that run inside the node."""
        self.values = MemoryPool(self, limit // 8, copies, replies=True)
        """The gets and puts of clients."""
        self.steps = MemoryPool(self, limit // 16, copies, replies=False)
        """The gets for requests that this node or another one has admitted."""
        self._pools = self.input, self.transactions, self.items, self.values, self.steps
        self._queues = [pool.waiting for pool in self._pools]
        self.unread = 0
        """The bytes that native clients have not taken yet. The loop sets it."""
        self.at_ports = 0
        """The same for the protocol ports, with the commands that wait there unparsed. The ports set it."""
        self.lagging = False
        """Whether a turn, a commit or the inbox was slow a moment ago. The driver sets it."""
        self.unanswered: dict[RequestId, Millis] = {}
        """Holder -> when it first got memory. The oldest first."""
        self.waits = self.refusals = 0
        self.stopping = False
        self._now: Millis = 0

    @property
    def used(self) -> int:
        """The memory that admitted requests are reckoned to need now."""
        return self.unread + self.at_ports + self.reserved

    @property
    def reserved(self) -> int:
        """The part of that which is held in pools."""
        return sum([pool.used * pool.copies for pool in self._pools])

    @property
    def waiters(self) -> int:
        """How many requests wait for memory."""
        return sum(map(len, self._queues))

    def await_reply(self, request: RequestId) -> None:
        """A request holds memory until its reply leaves."""
        self.unanswered.setdefault(request, self._now)

    def release_answered(self) -> None:
        """The turn ends: release the memory of the requests that it answers."""
        for sender in dict.fromkeys([request.sender for request in self.unanswered]):
            for message in self.outbox.messages_to(sender):
                if isinstance(message, Got | Written | Failed | Stale):
                    self._release(RequestId(sender, message.rid))

    def _release(self, request: RequestId) -> None:
        if request in self.unanswered:
            del self.unanswered[request]
            for pool in self._pools:
                pool.release(request)

    def on_tick(self, now: Millis) -> None:
        """Refuse those that have waited for too long, and admit others if clients have read their replies."""
        self._now = now
        while self.unanswered:
            request, since = next(iter(self.unanswered.items()))
            if now - since < config.RESERVATION_MS_MAX:
                break
            self._release(request)
        for pool in self._pools:
            if pool.waiting:
                pool.refuse_until(NO_TIMER if self.stopping and pool is not self.steps else now)
                pool.admit()

    def counts(self) -> dict[str, int]:
        """What it adds to the counters of a report."""
        return {
            "request_memory_bytes": self.used,
            "memory_waiters": self.waiters,
            "memory_waits": self.waits,
            "memory_refusals": self.refusals,
        }

    @property
    def busy(self) -> bool:
        """Whether a request waits."""
        return any(self._queues)

    @property
    def wake_at(self) -> Millis:
        """At once while one does."""
        return AT_ONCE if any(self._queues) else NO_TIMER

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for pool in self._pools:
            assert pool.used == sum(pool.held.values()), "memory is counted for no holder"
            others = pool.used - next(iter(pool.held.values()), 0)
            assert others <= pool.capacity, f"{others} bytes are held of {pool.capacity}"
