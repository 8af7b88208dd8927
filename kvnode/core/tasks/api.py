"""The interface between the core and a protocol whose operations run inside the node.

Promises: an error of the protocol that ends a coroutine is its value. Never: lets a bug in one coroutine
end another one, or knows how a protocol spells its errors.

    version = yield from core.get(key, deadline)
    values = yield from gather(core.spawn(each) for each in coroutines)      side by side
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, NamedTuple, Protocol, TypeAlias

from kvnode import config
from kvnode.core.state.budget import Background
from kvnode.core.state.dispatch import Handled
from kvnode.core.state.local import Local
from kvnode.core.state.outbox import Turn
from kvnode.core.tasks.scheduler import Coroutine, Future, Serves, Tasks
from kvnode.protocol import causes
from kvnode.protocol.failures import Failure
from kvnode.protocol.faults import Fault
from kvnode.protocol.messages import Error, Failed, Get, Got, Put, Transact
from kvnode.protocol.transactions import KeyStep
from kvnode.protocol.types import DEFAULT, STRONG, Millis, Version, decode_record

ABSENT = Version(actor=0, time=0, past={}, value=None)


class Service(Protocol):
    """The part of a protocol that runs inside the node."""

    def rows_for_clients(self) -> list[Handled]:
        """The messages that it takes from its front door."""

    def rows_for_nodes(self) -> list[Handled]:
        """The messages that it takes from members."""

    def on_tick(self, now: Millis) -> None:
        """Time has passed."""

    def on_turn(self, turn: Turn) -> None:
        """A turn that may have written registers has ended. The store still shows the old ones."""

    def on_faults(self) -> None:
        """The faults in force may have changed."""

    @property
    def busy(self) -> bool:
        """Whether a client still waits for an answer."""

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""


MakeService: TypeAlias = Callable[[Local, Tasks, Callable[[], tuple[Fault, ...]]], Service]
"""The last argument tells the faults in force."""


class ProtocolErrors(NamedTuple):
    """How a protocol spells failures."""

    kind: type[Exception]
    of_failure: Callable[[Failed], Exception]
    of_bug: Callable[[str], Exception]


def gather(futures: Iterable[Future]) -> Coroutine[list[Any]]:
    """The values of all these futures, errors among them."""
    values = []
    for future in list(futures):
        values.append((yield future))
    return values


def unless_failed(values: list[Any]) -> list[Any]:
    """The same values. Raises the first error among them."""
    for value in values:
        if isinstance(value, Exception):
            raise value
    return values


class CoreApi:
    """What the coroutines of one protocol ask of their node. Failures are raised as its own errors."""

    def __init__(self, local: Local, tasks: Tasks, errors: ProtocolErrors) -> None:
        self.local, self.errors = local, errors
        self.rids, self.sleep = tasks.rids, tasks.sleep
        self._tasks = tasks

    def start(
        self, coroutine: Coroutine[Any], serves: Serves, then: Callable[[Any], object]
    ) -> None:
        """Run a coroutine until it has to wait. `then` gets its value in the end."""
        self._tasks.start(self._guarded(coroutine, then), serves, of_transaction=False)

    def _guarded(self, coroutine: Coroutine[Any], then: Callable[[Any], object]) -> Coroutine[None]:
        try:
            value = yield from coroutine
        except self.errors.kind as error:
            value = error.with_traceback(None)
        except AssertionError:
            raise
        except Exception as bug:  # noqa: BLE001 -- it is reported when the next turn begins
            self.local.outbox.soon(partial(_raise, bug), None)
            value = self.errors.of_bug(causes.BUG(node=self.local.me).sentence)
        then(value)

    def spawn(self, coroutine: Coroutine[Any]) -> Future:
        """Run a coroutine beside the caller, and for the same request."""
        future = Future()
        self.start(coroutine, self._tasks.serves, future.resolve)
        return future

    def within(self, ms: Millis, future: Future) -> Future:
        """A future that is done with this one, or after this time. It has no value."""
        if future.done:
            return future
        first = self.sleep(ms)
        future.waiters.append(lambda _: first.resolve())
        return first

    def wait_for_budget(self) -> Coroutine[None]:
        """Wait until a background job may take its next step."""
        while not self.local.budget.admits(Background.TABLES):
            yield self.sleep(config.TICK_MS)

    def unavailable(self, failure: Failure) -> Exception:
        """The error for a request that too few owners can answer."""
        return self.errors.of_failure(Failed.of(failure.with_error(Error.UNAVAILABLE)))

    def left(self, deadline: Millis) -> int:
        """The time until a deadline. Raises an error if there is none."""
        if deadline - self.local.now < 1:
            raise self.unavailable(causes.OWNERS_TIMEOUT())
        return int(deadline - self.local.now)

    def get(self, key: bytes, deadline: Millis) -> Coroutine[Version]:
        """The chosen version of a register."""
        (answer,) = yield [Get(self.rids.next(), key, DEFAULT, STRONG, self.left(deadline))]
        if type(answer) is not Got:
            raise self.errors.of_failure(answer)
        return decode_record(answer.record)[0] if answer.record else ABSENT

    def call(
        self, key: bytes, function: bytes, args: tuple[bytes, ...], deadline: Millis
    ) -> Coroutine[Any]:
        """`Written` or `Failed`, for a function of one register."""
        rid, ms = self.rids.next(), self.left(deadline)
        (answer,) = yield [Put(rid, key, None, DEFAULT, STRONG, ms, function=function, args=args)]
        return answer

    def transact(self, steps: tuple[KeyStep, ...], deadline: Millis) -> Coroutine[Any]:
        """`Written` or `Failed`, for functions of several registers at one moment."""
        (answer,) = yield [Transact(self.rids.next(), steps, self.left(deadline))]
        return answer


def _raise(bug: Exception, _: object) -> None:
    raise bug
