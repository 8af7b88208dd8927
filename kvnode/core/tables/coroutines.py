"""Coroutines: generators that yield a `Future`, and go on with its value.

Promises: every future gets a value, if need be by a timer. An `ApiError` that ends a coroutine is its
value. Never: lets a bug in one coroutine end another one.

    answer = yield scheduler.ask(request)
    futures = [scheduler.spawn(each) for each in coroutines]      side by side
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable
from functools import partial
from heapq import heappop, heappush
from typing import Any, TypeAlias, TypeVar

from kvnode import config
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.local import Local
from kvnode.protocol.dynamodb.errors import (
    CONFLICTING,
    INTERNAL,
    THROTTLED,
    UNAVAILABLE,
    ApiError,
    invalid,
)
from kvnode.protocol.messages import Error, Failed, Get, Got, Put, Transact
from kvnode.protocol.transactions import CONTENDED
from kvnode.protocol.types import DEFAULT, STRONG, Millis, Version, decode_record

T = TypeVar("T")
ABSENT = Version(actor=0, time=0, past={}, value=None)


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


Coroutine: TypeAlias = Generator[Future, Any, T]


def gather(futures: Iterable[Future]) -> Coroutine[list[Any]]:
    """The values of all these futures, errors among them."""
    values = []
    for future in list(futures):
        values.append((yield future))
    return values


def unless_failed(values: list[Any]) -> list[Any]:
    """The same values. Raises the first `ApiError` among them."""
    for value in values:
        if isinstance(value, ApiError):
            raise value
    return values


def error_of(failed: Failed) -> ApiError:
    """What a client is told of a failure that has left no trace."""
    if failed.error == Error.INVALID:
        return invalid(failed.message)
    if failed.message in CONTENDED:
        return ApiError(CONFLICTING, failed.message)
    return ApiError(THROTTLED if failed.error == Error.OVERLOADED else UNAVAILABLE, failed.message)


class Scheduler:
    """The coroutines of one node."""

    def __init__(self, local: Local, request: Callable[[Get | Put | Transact], None]) -> None:
        """`request` hands a request to this node, as its own. The answer comes in a later turn."""
        self.local = local
        self.rids = local.questions.asker()
        self._request = request
        self.asked: dict[int, tuple[Millis, Future]] = {}
        """Request id -> when it was sent, and its answer. The oldest first."""
        self._timers: list[tuple[Millis, int, Future]] = []

    def start(
        self, coroutine: Coroutine[Any], then: Callable[[Any], object], sent: Any = None
    ) -> None:
        """Run a coroutine until it has to wait. `then` gets its value in the end."""
        try:
            future = coroutine.send(sent)
            while future.done:
                future = coroutine.send(future.value)
        except StopIteration as stop:
            value = stop.value
        except ApiError as error:
            value = error.with_traceback(None)
        except AssertionError:
            raise
        except Exception as bug:  # noqa: BLE001 -- it is reported when the next turn begins
            self.local.outbox.soon(partial(_raise, bug), None)
            value = ApiError(INTERNAL, f"{self.local.me} could not serve this, for a bug in kvnode")
        else:
            future.waiters.append(partial(self.start, coroutine, then))
            return
        then(value)

    def spawn(self, coroutine: Coroutine[Any]) -> Future:
        """Run a coroutine beside the caller."""
        future = Future()
        self.start(coroutine, future.resolve)
        return future

    def sleep(self, ms: Millis) -> Future:
        """A future that is done after this time; in the next turn for none."""
        future = Future()
        if ms > 0:
            heappush(self._timers, (self.local.now + ms, self.rids.next(), future))
        else:
            self.local.outbox.soon(future.resolve, None)
        return future

    def within(self, ms: Millis, future: Future) -> Future:
        """A future that is done with this one, or after this time. It has no value."""
        if future.done:
            return future
        first = self.sleep(ms)
        future.waiters.append(lambda _: first.resolve())
        return first

    def left(self, deadline: Millis) -> int:
        """The time until a deadline. Raises `ApiError` if there is none."""
        if deadline - self.local.now < 1:
            raise ApiError(UNAVAILABLE, "the owners did not answer before the deadline")
        return int(deadline - self.local.now)

    def ask(self, request: Get | Put | Transact) -> Future:
        """This node's answer to a request with an id of `rids`."""
        future = Future()
        self.asked[request.rid] = self.local.now, future
        self._request(request)
        return future

    def get(self, key: bytes, deadline: Millis) -> Coroutine[Version]:
        """The chosen version of a register. Raises `ApiError`."""
        answer = yield self.ask(Get(self.rids.next(), key, DEFAULT, STRONG, self.left(deadline)))
        if type(answer) is not Got:
            raise error_of(answer)
        return decode_record(answer.record)[0] if answer.record else ABSENT

    def call(
        self, key: bytes, function: bytes, args: tuple[bytes, ...], deadline: Millis
    ) -> Future:
        """The answer to a function of a register. Raises `ApiError` after the deadline."""
        rid, ms = self.rids.next(), self.left(deadline)
        return self.ask(Put(rid, key, None, DEFAULT, STRONG, ms, function=function, args=args))

    def on_answer(self, answer: Any) -> None:
        """This node answers a request of `asked`."""
        self.asked.pop(answer.rid)[1].resolve(answer)

    def on_tick(self, now: Millis) -> None:
        """Serve the timers. Give up answers that were lost while this node checked its own disk."""
        while self._timers and (self._timers[0][0] <= now or self._timers[0][2].done):
            heappop(self._timers)[2].resolve()
        while self.asked:
            rid, (sent, _) = next(iter(self.asked.items()))
            if now - sent < config.BALLOT_LIFE_MS:
                break
            text = "this node did not answer its own request"
            self.on_answer(Failed(rid, 0, Error.INDETERMINATE, text, maybe_applied=True))

    @property
    def wake_at(self) -> Millis:
        """When the first timer is due."""
        return self._timers[0][0] if self._timers else NO_TIMER

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not any(future.done for _, future in self.asked.values()), "an answer came twice"


def _raise(bug: Exception, _: object) -> None:
    raise bug
