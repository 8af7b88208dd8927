"""Long evaluations, a slice in each turn, so that the node serves others in between.

Promises: only one goes beyond its first slice at a time, so they need no more memory than one does.
Never: looks at a clock. A slice is an amount of work, which is the same in every run.

Commands are plain functions, and are interrupted deep inside a tree. A greenlet keeps their stack.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TypeVar, cast

from greenlet import getcurrent, greenlet

from kvnode import config
from kvnode.core.functions.paged.reader import OnWork
from kvnode.core.state.outbox import Outbox
from kvnode.core.tasks.scheduler import Coroutine, Future

T = TypeVar("T")


class SlicedEvaluations:
    """Those of one node."""

    def __init__(self, outbox: Outbox) -> None:
        self._outbox = outbox
        self._left = 0
        """The work that the running slice may still do."""
        self._queue: deque[Future] = deque()
        """One for each long evaluation. The first is under way."""

    def run(self, evaluate: Callable[[OnWork], T]) -> Coroutine[T]:
        """Call a function without side effects, which reports its work as it goes."""
        running = greenlet(evaluate)
        result = self._run_slice(running)
        if running.dead:
            return cast(T, result)
        self._queue.append(Future())
        if len(self._queue) > 1:
            running.throw()
            yield self._queue[-1]
            running = greenlet(evaluate)
        try:
            while not running.dead:
                next_turn = Future()
                self._outbox.soon(next_turn.resolve, None)
                yield next_turn
                result = self._run_slice(running)
        finally:
            self._queue.popleft()
            if self._queue:
                self._outbox.soon(self._queue[0].resolve, None)
        return cast(T, result)

    def _run_slice(self, running: greenlet) -> object:
        self._left = config.SLICE_WORK
        return running.switch(self._on_work)

    def _on_work(self, work: int) -> None:
        self._left -= work
        if self._left < 0:
            getcurrent().parent.switch()

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not self._queue or self._outbox.ready, "no turn goes on with a long evaluation"
