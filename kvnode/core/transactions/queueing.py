"""The queue of transactions that lock: those of one node that share a key wait for each other here.

Promises: first come, first served, and nobody waits for more than half of its time. Each gets the replies
that it would have had alone, just after those before it; but the limit of a value's size holds for what
they leave together. Never: is needed for safety: locks are.

Transactions that contend for locks abort each other, and each attempt costs rounds on all its keys. So a
node runs one at a time on a key, and those that have waited for it run as one: their steps follow each other
under one set of locks. If that has written nothing and failed, each is tried alone.
One whose function is declared `impatient` is refused once it has waited for long.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from itertools import chain, islice

from msgspec import Struct
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions import Reply
from kvnode.core.state.local import Local
from kvnode.core.tasks.scheduler import Steps, Tasks
from kvnode.core.transactions.locking import ABORTED, Finish, lock
from kvnode.protocol.messages import Failed
from kvnode.protocol.transactions import Transact, transaction_problem
from kvnode.protocol.types import Millis


class Queued(Struct, eq=False):
    """A transaction that is to lock its keys."""

    ask: Transact
    keys: list[bytes]
    deadline: Millis
    answer: Callable[[Reply | Failed], None]
    waits_until: Millis
    alone: bool
    """Whether it shares no attempt with others."""
    gives_up: bool = False
    """Whether it is refused at `waits_until`. Others contend for their locks then."""


class TransactionQueue:
    """The transactions of one node that lock, or wait to."""

    def __init__(self, local: Local, tasks: Tasks, finishing: set[int]) -> None:
        """`finishing` is explained by `lock`."""
        self._local = local
        self._tasks = tasks
        self._finishing = finishing
        self._locked = Counter[bytes]()
        """Key -> the attempts under way on it."""
        self.waiting: list[Queued] = []
        """The oldest first. Invariant: the first one shares a key with an attempt under way, or `_due`."""
        self._due = False
        """Whether the next turn looks who can begin."""

    def busy(self, keys: list[bytes]) -> bool:
        """Whether transactions wait here for one of these keys."""
        return bool(self.waiting) and not set(keys).isdisjoint(
            chain.from_iterable(each.keys for each in self.waiting)
        )

    def add(
        self, ask: Transact, deadline: Millis, answer: Callable[[Reply | Failed], None]
    ) -> None:
        """Carry out a transaction by locks, when its turn has come."""
        keys, half = ask.keys, (self._local.now + deadline) / 2
        one = Queued(ask, keys, deadline, answer, half, alone=bool(ask.watched or ask.pipelined))
        if ask.pipelined or (self._locked.keys().isdisjoint(keys) and not self.busy(keys)):
            return self._begin([one])
        self._local.counters["transactions_queued"] += 1
        for key in sorted(self._locked.keys() & keys):
            self._local.activity.instruments.on_conflict(key)
        if ask.steps and ask.steps[0].function in self._local.functions.impatient:
            one.waits_until, one.gives_up = self._local.now + config.INTENT_WAIT_MS, True
        return self.waiting.append(one)

    def _begin(self, group: list[Queued]) -> None:
        self._tasks.start(self._run(group))

    def _run(self, group: list[Queued]) -> Steps[None]:
        ask, again = group[0].ask, list[Queued]()
        if group[1:]:
            ask = replace(ask, steps=tuple(step for each in group for step in each.ask.steps))
        keys = Counter(ask.keys)

        def answer(result: Reply | Failed) -> None:
            late = self._local.now >= max(each.deadline for each in group)
            if not group[1:] or (isinstance(result, Failed) and (result.maybe_applied or late)):
                for each in group:
                    each.answer(result)
            elif isinstance(result, tuple):
                replies = iter(result)
                for each in group:
                    each.answer(tuple(islice(replies, len(each.ask.steps))))
            else:
                again.extend(replace(each, alone=True) for each in group)

        self._locked += keys
        deadline, finish = min(each.deadline for each in group), Finish(answer, self._finishing)
        try:
            yield from lock(self._local, self._tasks.rids, ask, deadline, finish)
        finally:
            self._locked -= keys
        self.waiting[:0] = again
        if self.waiting and not self._due:
            self._due = True  # not at once: a long line that fails would all be on the stack
            self._local.outbox.soon(self._go_on, None)

    def _go_on(self, _: None = None) -> None:
        """Begin all whose turn has come, or who have waited long enough."""
        self._due = False
        taken, groups, rest = set(self._locked), list[list[Queued]](), []
        group_of: dict[bytes, list[Queued]] = {}
        for one in self.waiting:
            group, *others = [group_of[key] for key in one.keys if key in group_of] or [[]]
            fits = all(other is group for other in others) and (
                not group or self._joins(one, group)
            )
            if not (fits and taken.isdisjoint(one.keys)) and self._local.now < one.waits_until:
                rest.append(one)
                taken.update(one.keys)
                continue
            if one.gives_up and not taken.isdisjoint(one.keys):
                one.answer(ABORTED)
                continue
            group = group if fits else []
            if not group:
                groups.append(group)
            group.append(one)
            group_of.update(dict.fromkeys(one.keys, group))
        self.waiting = rest
        for group in groups:
            self._begin(group)

    def _joins(self, one: Queued, group: list[Queued]) -> bool:
        if one.alone or group[0].alone or len(group) == config.TRANSACTIONS_TOGETHER_MAX:
            return False
        keys = [key for each in (one, *group) for key in each.keys]
        steps = sum(len(each.ask.steps) for each in (one, *group))
        return len(keys) <= config.TRANSACTION_ASKED_MAX and not transaction_problem(keys, steps)

    def on_tick(self, now: Millis) -> None:
        """Let those contend for their locks that have waited for half of their time."""
        if any(one.waits_until <= now for one in self.waiting):
            self._go_on()

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for one in self.waiting[: not self._due]:
            assert not self._locked.keys().isdisjoint(one.keys), "a transaction waits for nothing"
