"""Tasks: protocols of several requests, each written as a generator.

Promises: every request that a task yields gets one answer, in its place. After a failure no further
request of that batch is sent: they all get that failure. Never: repeats a request.

    answers = yield [ask, ask, ...]     side by side, at most `TRANSACTION_ASKED_MAX` at a time
"""

from __future__ import annotations

from collections.abc import Callable, Generator
from typing import TypeAlias, TypeVar

from msgspec import Struct

from kvnode import config
from kvnode.core.functions.evaluation import ScriptJob, ScriptResult
from kvnode.core.state.local import Local
from kvnode.protocol.messages import Error, Failed, Get, Got, Put, Written
from kvnode.protocol.types import Millis

T = TypeVar("T")
Outcome: TypeAlias = Got | Written | Failed | ScriptResult
Steps: TypeAlias = Generator[list[Get] | list[Put] | list[ScriptJob], list[Outcome], T]
"""A protocol that ends with a `T`."""


class Task(Struct, eq=False):
    """A protocol under way."""

    steps: Steps[object]
    asks: list[Get] | list[Put] | list[ScriptJob] = []
    answers: dict[int, Outcome] = {}
    """Request id -> its answer. Invariant: between turns one is missing of those that were sent."""
    sent: int = 0
    failure: Failed | None = None
    given_up: Millis = 0
    """When no answer can come any more. One may be lost while this node checks its own disk."""


class Tasks:
    """The tasks of one node."""

    def __init__(self, local: Local, request: Callable[[Get | Put], None]) -> None:
        """`request` hands a request to this node, as its own. The answer comes in a later turn."""
        self._local = local
        self._request = request
        self.rids = local.questions.asker()
        self._tasks: dict[Task, None] = {}
        self._asked: dict[int, Task] = {}
        self.jobs: list[ScriptJob] = []
        """Requests for the Lua process, until the shell takes them."""

    def __len__(self) -> int:
        return len(self._tasks)

    def start(self, steps: Steps[object]) -> None:
        """Run a protocol up to its first requests."""
        self._advance(Task(steps), None)

    def _advance(self, task: Task, answers: list[Outcome] | None) -> None:
        self._tasks.pop(task, None)
        try:
            asks = task.steps.send(answers)  # type: ignore[arg-type]  # None starts it
            while not asks:
                asks = task.steps.send([])
        except StopIteration:
            return
        task.asks, task.sent = asks, 0
        if task.answers:
            task.answers, task.failure = {}, None
        self._tasks[task] = None
        self._send(task, config.TRANSACTION_ASKED_MAX)

    def _send(self, task: Task, most: int) -> None:
        asks = task.asks[task.sent : task.sent + most] if len(task.asks) > 1 else task.asks
        task.sent += len(asks)
        task.given_up = self._local.now + 2 * config.BALLOT_LIFE_MS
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
            return self._local.ignore("own_answer")
        if len(task.asks) == 1:
            return self._advance(task, [answer])
        task.answers[answer.rid] = answer
        if type(answer) is Failed:
            task.failure = answer
        if task.sent < len(task.asks) and task.failure is None:
            self._send(task, 1)
        elif len(task.answers) == task.sent:
            unsent = task.failure or answer
            self._advance(task, [task.answers.get(ask.rid, unsent) for ask in task.asks])
        return None

    def on_tick(self, now: Millis) -> None:
        """Give up the requests whose answers are lost."""
        for task in [task for task in self._tasks if task.given_up <= now]:
            for rid in [ask.rid for ask in task.asks if ask.rid in self._asked]:
                text = "this node did not answer its own request"
                self.on_answer(Failed(rid, 0, Error.INDETERMINATE, text, maybe_applied=True))

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert set(self._asked.values()) == self._tasks.keys(), "a task waits for no answer"
