"""Questions: request ids that say which mechanism asked.

Promises: no two questions of a node have the same id, not even in different boots; an answer finds
the mechanism that asked in one step, however many mechanisms there are.
Never: remembers a question. What is still open is known to the mechanism that asked.

    random, another one each boot | counter of the asker | number of the asker
              31 bits             |        27 bits       |       5 bits

Several mechanisms ask the same kind of thing, and `ReplicaRefused` may answer any of them. Each of
them says once, when it is made, what it does with which kind of answer:

    self._rids = local.questions.asker(from_node(ReplicaRefused, self._on_refused), ...)
    rid = self._rids.next()

An answer to a question of an earlier boot arrives at some mechanism, too. It has no such question
open, and ignores it (docs/internals/requests.md "Unique numbers").
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kvnode.core.state.dispatch import Handled, Handler, M, from_node
from kvnode.protocol.messages import BatchAnswer, ReplicaRead, ReplicaRefused, ReplicaWritten
from kvnode.protocol.types import NodeId

RANDOM_BITS = 31
COUNTER_BITS = 27
ASKER_BITS = 5
ASKERS_MAX = 1 << ASKER_BITS
_ASKER = ASKERS_MAX - 1
OnWritten = Callable[[NodeId, int], object]
"""Takes a node, and the id of the request by which it got a record that is durable there now."""


def name_of(kind: type) -> str:
    """How counters name a kind of message."""
    return "".join("_" + c.lower() if c.isupper() else c for c in kind.__name__)[1:]


class Asker:
    """The request ids of one mechanism."""

    __slots__ = ("last",)

    def __init__(self, first: int) -> None:
        self.last = first
        """The id drawn last."""

    def next(self) -> int:
        """An id that no other question has."""
        self.last += ASKERS_MAX
        return self.last

    def take(self, count: int) -> int:
        """Draw so many ids, and return the first. `taken` gives them all."""
        self.last += count * ASKERS_MAX
        return self.last - (count - 1) * ASKERS_MAX

    @staticmethod
    def taken(first: int, count: int) -> range:
        """The ids that were drawn together with this one."""
        return range(first, first + count * ASKERS_MAX, ASKERS_MAX)


class Questions:
    """Who asks in one node, and what each does with its answers."""

    def __init__(self, boot: int, nobody: Callable[[str], None]) -> None:
        """`boot`: random, `RANDOM_BITS` long. `nobody`: told of an answer that nobody asked for."""
        self._first = boot << (COUNTER_BITS + ASKER_BITS)
        self._nobody = nobody
        self._askers = 0
        self._answered: dict[type, list[Handler]] = {}
        self._written: list[OnWritten] = [lambda _, __: nobody("replica_written")] * ASKERS_MAX

    def rows_for_nodes(self) -> tuple[Handled, ...]:
        """The messages of members, and their handlers."""
        return (
            from_node(ReplicaRead, self.route(ReplicaRead)),
            from_node(BatchAnswer, self.route(BatchAnswer)),
            from_node(ReplicaRefused, self.route(ReplicaRefused)),
            from_node(ReplicaWritten, self.tell_written),
        )

    def asker(self, *answers: Handled, written: OnWritten | None = None) -> Asker:
        """Let one more mechanism ask. `answers`: what it does with each kind. `written`: what it does
        when another node holds a record that it sent.
        """
        assert self._askers < ASKERS_MAX, "more mechanisms ask than a request id can tell apart"
        for kind, answered in answers:
            self._told_of(kind)[self._askers] = answered
        if written is not None:
            self._written[self._askers] = written
        self._askers += 1
        return Asker(self._first + self._askers - 1)

    def route(self, kind: type[M]) -> Callable[[NodeId, M], object]:
        """What a node does with a message of this kind: hands it to the mechanism that asked."""
        answered = self._told_of(kind)

        def to_asker(sender: Any, answer: Any) -> None:
            answered[answer.rid & _ASKER](sender, answer)

        return to_asker

    def tell_written(self, sender: NodeId, told: ReplicaWritten) -> None:
        """Another node holds records: tell the mechanism that sent each of them."""
        written = self._written
        for rid in told.rids:
            written[rid & _ASKER](sender, rid)

    def _told_of(self, kind: type) -> list[Handler]:
        if kind not in self._answered:
            what = name_of(kind)
            self._answered[kind] = [lambda _, __: self._nobody(what)] * ASKERS_MAX
        return self._answered[kind]
