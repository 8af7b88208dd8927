"""What both commits without locks do alike: they reserve their keys, and wait for votes.

Promises: while a key is reserved, this node's other writes of it wait. Never: is needed for safety. Those
writes would only outbid the commit.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from kvnode.core.registers.proposer import Proposer
from kvnode.core.state.local import Local
from kvnode.core.tasks.scheduler import Coroutine, Future
from kvnode.protocol.types import NO_BALLOT, Millis


class CommitAttempt:
    """One attempt at a commit. Whoever begins it calls `end`."""

    def __init__(
        self, local: Local, proposer: Proposer, waiting: dict[CommitAttempt, None]
    ) -> None:
        """waiting: the attempts that are woken at each tick."""
        self._local = local
        self._proposer = proposer
        self._waiting = waiting
        self._reserved: list[bytes] = []
        self._woken = Future()
        self.ballot = NO_BALLOT

    def wake(self, _: object = None) -> None:
        """Something may have happened that this commit waits for."""
        self._woken.resolve()

    def _wait(self, condition: Callable[[], object], ms: Millis) -> Coroutine[bool]:
        """Ends with whether a condition has come true within this time."""
        until = self._local.now + ms
        while not condition():
            if self._local.now >= until:
                return False
            self._woken = Future()
            self._waiting[self] = None
            yield self._woken
            del self._waiting[self]
        return True

    def _reserve(self, keys: list[bytes]) -> None:
        self._proposer.reserved.update(dict.fromkeys(keys, self.wake))
        self._reserved += keys

    def _writes_are_over(self, keys: Iterable[bytes]) -> bool:
        """Whether this node's writes of reserved keys have ended, or wait for this commit."""
        writing = self._proposer.lanes.writing.keys() & keys
        return writing <= self._proposer.open_prepares.yielding.keys()

    def end(self) -> None:
        """Let this node's other writes of the keys go on."""
        proposer = self._proposer
        for key in self._reserved:
            del proposer.reserved[key]
        if proposer.open_prepares.yielding:
            for key in self._reserved:
                proposer.wake(key)
        self._reserved = []
