"""The replies of one transaction, and the one rule for when it fails as a whole.

Promises: a transaction does what Redis would do, or nothing. Never: fails one for an error that Redis
gives too, such as WRONGTYPE: that is the reply of its command, and the others are carried out.

    MULTI, LRANGE events 0 -1, DEL events, EXEC

If a limit of ours refuses the LRANGE, the DEL must not commit. So whoever runs the steps of a transaction
adds each reply here, and writes nothing if that raises.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvnode import config
from kvnode.core.functions.content import (
    Content,
    Pairs,
    Problem,
    Refused,
    Reply,
    Rows,
    Unordered,
    refused_read,
)
from kvnode.core.functions.packing import pack_reply
from kvnode.protocol import causes

_AGGREGATES = frozenset((tuple, Pairs, Rows, Unordered))


class OverBudget(Refused):
    """A transaction needs more memory than it may have."""

    def __init__(self, limit: int) -> None:
        super().__init__(over_budget(limit))


def over_budget(limit: int) -> Problem:
    """The error for replies or values of more than `limit` bytes."""
    return refused_read(causes.TRANSACTION_OVER_BUDGET(limit=limit))


class Replies:
    """Collects the replies of steps, and counts their bytes and those of the new values."""

    __slots__ = ("_limit", "items", "size")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self.items: list[Reply] = []
        self.size = 0

    def add(self, reply: Reply) -> None:
        """Add the reply of the next step. Raises `Refused` if the transaction has to fail."""
        if type(reply) is bytes:
            self.size += len(reply)
        elif type(reply) in _AGGREGATES:
            self.size += len(pack_reply(reply)) + config.REPLY_ELEMENT_BYTES * _elements(reply)
        elif type(reply) is Problem and reply.aborts:
            raise Refused(reply)
        if self.size > self._limit:
            raise OverBudget(self._limit)
        self.items.append(reply)

    def count_writes(
        self, changes: Mapping[bytes, Content], earlier: Mapping[bytes, Content]
    ) -> None:
        """Count the strings that a step writes, before its reply is added. `earlier`: those of earlier steps.

        A short SETRANGE makes a long string. A collection grows only by arguments and by what was read.
        """
        for key, content in changes.items():
            if content.value and not content.kind:
                self.size += len(content.value)
            if key in earlier and not earlier[key].kind:
                self.size -= len(earlier[key].value or b"")

    def take(self) -> tuple[Reply, ...]:
        """The replies of one transaction of a batch. Their bytes stay counted."""
        items, self.items = self.items, []
        return tuple(items)


def _elements(reply: Reply) -> int:
    """About how many objects a reply consists of. In a long one, the last element stands for all."""
    if type(reply) is Pairs and reply.items and type(reply.items[-1][1]) is tuple:
        return sum(map(_elements, reply.items))  # fields of any size, as in XINFO STREAM FULL
    if isinstance(reply, Pairs | Rows | Unordered):
        reply = reply.items
    if type(reply) is not tuple or not reply:
        return 1
    if len(reply) <= 2:
        return sum(map(_elements, reply))
    return len(reply) * _elements(reply[-1])
