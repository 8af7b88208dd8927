"""The scheduler of tasks: work of several steps, each written as a generator.

Promises: every request that a task yields gets one answer, in its place. After a failure no further
request of that batch is sent: they all get that failure. Never: repeats a request.

    answers = yield [request, ...]     side by side, at most `TRANSACTION_ASKED_MAX` at a time
    value = yield future               of a timer, or of another task
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from functools import partial
from heapq import heappop, heappush
from typing import Any, TypeAlias, TypeVar

from msgspec import Struct

from kvnode import config
from kvnode.core.functions.evaluation import ScriptJob, ScriptResult
from kvnode.core.state.abandoned import Requests
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.local import Local
from kvnode.protocol import causes
from kvnode.protocol.messages import Failed, Get, Got, Put, Transact, Written
from kvnode.protocol.types import Address, Millis

T = TypeVar("T")
Outcome: TypeAlias = Got | Written | Failed | ScriptResult
Steps: TypeAlias = Generator[list[Get] | list[Put] | list[ScriptJob], list[Outcome], T]
"""A task of a transaction, which waits for requests alone, and ends with a `T`."""


class Future:
    """A value that is set once."""

    __slots__ = ("done", "value", "waiters")

    def __init__(self) -> None:
        self.done = False
        self.value: Any = None
        self.waiters: list[Callable[[Any], object]] = []

    def resolve(self, value: object = None) -> None:
        """Set the value, unless it is set, and let those go on that wait for it."""
        if not self.done:
            waiters, self.waiters, self.done, self.value = self.waiters, [], True, value
            for waiter in waiters:
                waiter(value)


OwnRequest: TypeAlias = Get | Put | Transact | ScriptJob
Coroutine: TypeAlias = Generator[Future | Sequence[OwnRequest], Any, T]
"""Any task that ends with a `T`."""
Serves: TypeAlias = Callable[[], Requests]
"""Tells the requests for which a task writes, so that it stops with them (`state/abandoned.py`)."""
NOBODY: Serves = tuple
"""For a task that only reads, settles, or does background work."""


def serving(client: Address, rid: int) -> Serves:
    """For a task of one request."""
    return lambda: ((client, rid),)


class Task(Struct, eq=False):
    """A generator under way."""

    steps: Coroutine[object]
    serves: Serves
    of_transaction: bool
    asks: Sequence[OwnRequest] = ()
    answers: dict[int, Outcome] = {}
    """Request id -> its answer. Invariant: between turns one is missing of those that were sent."""
    sent: int = 0
    """How many of several requests have left."""
    failure: Failed | None = None
    received: int = 0
    """The bytes of the values among `answers`."""
    given_up: Millis = 0
    """When no answer can come any more. One may be lost while this node checks its own disk."""


class Tasks:
    """The tasks of one node."""

    def __init__(self, local: Local, request: Callable[[Get | Put | Transact], None]) -> None:
        """`request` hands a request to this node, as its own. The answer comes in a later turn."""
        self._local = local
        self._request = request
        self.rids = local.questions.asker()
        self.transactions = 0
        """Invariant: the number of tasks of transactions that wait for an answer."""
        self._timers: list[tuple[Millis, int, Future]] = []
        self._asked: dict[int, Task] = {}
        self.jobs: list[ScriptJob] = []
        """Requests for the Lua process, until the shell takes them."""
        self.serves = NOBODY
        """That of the task that runs at this moment."""
        local.abandoned.senders = self._asked

    def start(
        self, steps: Coroutine[object], serves: Serves, *, of_transaction: bool = True
    ) -> None:
        """Run a task until it has to wait."""
        self._advance(Task(steps, serves, of_transaction), None)

    def sleep(self, ms: Millis) -> Future:
        """A future that is done after this time; in the next turn for none."""
        future = Future()
        if ms > 0:
            heappush(self._timers, (self._local.now + ms, self.rids.next(), future))
        else:
            self._local.outbox.soon(future.resolve, None)
        return future

    def _advance(self, task: Task, value: object) -> None:
        outer, self.serves = self.serves, task.serves
        try:
            asks = task.steps.send(value)
            while not asks or (type(asks) is not list and isinstance(asks, Future)):
                if not isinstance(asks, Future):
                    asks = task.steps.send([])
                elif asks.done:
                    asks = task.steps.send(asks.value)
                else:
                    asks.waiters.append(partial(self._advance, task))
                    return
        except StopIteration:
            return
        finally:
            self.serves = outer
        task.asks = asks
        self.transactions += task.of_transaction
        if task.answers:
            task.answers, task.failure = {}, None
            task.received = 0
        if len(asks) > 1:
            asks = asks[: config.TRANSACTION_ASKED_MAX]
            task.sent = len(asks)
        self._send(task, asks)

    def _send(self, task: Task, asks: Sequence[OwnRequest]) -> None:
        task.given_up = self._local.now + (1 + task.of_transaction) * config.BALLOT_LIFE_MS
        for ask in asks:
            self._asked[ask.rid] = task
            if type(ask) is ScriptJob:
                self.jobs.append(ask)
            else:
                self._request(ask)

    def on_answer(self, answer: Outcome) -> None:
        """This node answers one of its own requests."""
        task = self._asked.pop(answer.rid, None)
        if task is None:
            self._local.abandoned.given_up.discard(answer.rid)
            return self._local.ignore("own_answer")
        if len(task.asks) == 1:
            self.transactions -= task.of_transaction
            return self._advance(task, [answer])
        task.answers[answer.rid] = answer
        if type(answer) is Failed:
            task.failure = answer
        elif task.sent < len(task.asks):
            self._count(task, answer)
        if task.sent < len(task.asks) and task.failure is None:
            task.sent += 1
            self._send(task, [task.asks[task.sent - 1]])
        elif len(task.answers) == task.sent:
            self.transactions -= task.of_transaction
            unsent = task.failure or answer
            self._advance(task, [task.answers.get(ask.rid, unsent) for ask in task.asks])
        return None

    def _count(self, task: Task, answer: Outcome) -> None:
        """Send no further request once the answers take too much memory."""
        if type(answer) is Got:
            task.received += len(answer.record)
        elif type(answer) is Written:
            task.received += len(answer.reply)
        limit = self._local.settings.max_transaction_bytes
        if task.received > limit:
            task.failure = Failed.of(causes.TRANSACTION_OVER_BUDGET(limit=limit))

    def on_tick(self, now: Millis) -> None:
        """Serve the timers, and give up the requests whose answers are lost."""
        while self._timers and (self._timers[0][0] <= now or self._timers[0][2].done):
            heappop(self._timers)[2].resolve()
        for rid in [rid for rid, task in self._asked.items() if task.given_up <= now]:
            asks = self._asked[rid].asks if rid in self._asked else ()
            if any(type(request) is Transact and request.rid == rid for request in asks):
                self._local.abandoned.given_up.add(rid)
            self.on_answer(Failed.of(causes.INTERNAL_TIMEOUT(), rid, maybe_applied=True))

    @property
    def wake_at(self) -> Millis:
        """When the first timer is due."""
        return self._timers[0][0] if self._timers else NO_TIMER

    @property
    def idle(self) -> bool:
        """Whether nothing is to come that could let a task go on."""
        return not (
            self._asked or self._timers or self._local.outbox.ready or self._local.members.busy
        )

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        waiting = sum(task.of_transaction for task in set(self._asked.values()))
        assert waiting == self.transactions, "a task waits for no answer"
