"""Plain commands on a contended key, which enter the commit queue together, as one transaction.

Promises: each gets the reply that it would have had alone. Never: has two bundles of one key under way.

A forwarded transaction needs a receipt. With one for each command, a hot counter would write a register for
each increment.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial

import msgspec
from msgspec.structs import replace

from kvnode import config
from kvnode.core.functions.packing import pack_reply
from kvnode.core.state.local import Local
from kvnode.core.transactions.locking import ABORTED
from kvnode.core.transactions.pending import Pending
from kvnode.protocol.messages import Error, Failed
from kvnode.protocol.transactions import KeyStep

_DIGITS_MAX = 19
_split = msgspec.msgpack.Decoder(list[msgspec.Raw]).decode


class Bundles:
    """Those of one node."""

    def __init__(self, local: Local, add: Callable[[Pending], None]) -> None:
        """`add` puts a transaction into the commit queue."""
        self._local = local
        self._add = add
        self._waiting: dict[bytes, deque[Pending]] = {}
        """Key with a bundle under way -> the commands that have come since."""

    def __contains__(self, key: object) -> bool:
        """Whether commands on this key wait, or are under way."""
        return key in self._waiting

    def add(self, command: Pending) -> None:
        """Queue a transaction of one step on one key."""
        (key,) = command.keys
        if key in self._waiting:
            return self._waiting[key].append(command)
        self._waiting[key] = deque([command])
        return self._local.outbox.soon(self._begin, key)  # with the others of this turn

    def _begin(self, key: bytes) -> None:
        waiting = self._waiting[key]
        for abandoned in [each for each in waiting if each.is_abandoned(self._local)]:
            waiting.remove(abandoned)
            abandoned.answer(ABORTED)
        while waiting and waiting[0].deadline <= self._local.now:
            waiting.popleft().answer(ABORTED)
        if not waiting:
            del self._waiting[key]
            return
        first = waiting.popleft()
        commands, room = [first], config.BUNDLE_WEIGHT_MAX - first.weight
        while waiting and (room := room - waiting[0].weight) >= 0:
            if not self._may_follow(commands[-1].request.steps[0], waiting[0].request.steps[0]):
                break
            commands.append(waiting.popleft())
        request = replace(first.request, steps=tuple([each.request.steps[0] for each in commands]))
        answer = partial(self._answer, key, commands)
        self._add(Pending(request, [key], answer, first.timeout, first.deadline, parts=commands))

    def _may_follow(self, earlier: KeyStep, later: KeyStep) -> bool:
        """A string of a transaction has to fit only in the end: no command may hide that another overflows."""
        counts = len(earlier.args) <= 1 and all(
            len(arg) <= _DIGITS_MAX and arg.isdigit() for arg in earlier.args
        )
        return (
            earlier.function == later.function
            or counts
            or earlier.function in self._local.functions.on_elements
        )

    def _answer(self, key: bytes, commands: list[Pending], outcome: bytes | Failed) -> None:
        self._local.outbox.soon(self._begin, key)
        if len(commands) == 1 or (isinstance(outcome, Failed) and not _may_be_of_one(outcome)):
            for each in commands:
                each.answer(outcome)
        elif replies := _replies_in(outcome):
            for each, reply in zip(commands, replies, strict=True):
                each.answer(pack_reply([reply]))
        else:  # one of them has broken a limit or was given up, and nothing was written
            for each in commands:
                self._add(each)


def _may_be_of_one(failure: Failed) -> bool:
    return failure.error in (Error.INVALID, Error.REFUSED) and not failure.maybe_applied


def _replies_in(outcome: bytes | Failed) -> list[msgspec.Raw]:
    try:
        return _split(outcome) if isinstance(outcome, bytes) else []
    except msgspec.ValidationError:
        return []
