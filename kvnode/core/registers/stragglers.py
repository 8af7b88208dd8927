"""Stragglers: owners that had not accepted a value when a majority had, and the client was answered.

Promises: an owner that does not accept the value before the ballot's deadline is reported as having
missed it, so that a repair finds it. Never: keeps a client waiting, or sends anything.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Sequence

from kvnode.core.state.deadlines import Deadlines
from kvnode.core.state.local import Local
from kvnode.protocol.types import Millis, NodeId

Missed = Callable[[int, NodeId], None]
"""Told of each owner of a partition that may lack a value that was chosen."""


class Stragglers:
    """The stragglers of all rounds that this node proposed."""

    def __init__(self, local: Local, missed: Missed) -> None:
        self._local = local
        self._missed = missed
        self._late: dict[int, dict[NodeId, list[bytes]]] = {}
        """Request id -> straggler -> its keys. Invariant: each id has a straggler, and a deadline to come."""
        self._deadlines = Deadlines()

    def miss(self, keys: Sequence[bytes], node: NodeId) -> None:
        """An owner may lack the values of these keys."""
        for partition in dict.fromkeys(map(self._local.routes.partition, keys)):
            self._missed(partition, node)

    def wait(
        self,
        rid: int,
        unanswered: dict[NodeId, list[bytes]],
        lost: Container[NodeId],
        deadline: Millis,
    ) -> None:
        """A batch has ended without these owners' votes. Those that are not lost may answer yet."""
        for node, keys in unanswered.items():
            if node in lost:
                self.miss(keys, node)
            else:
                self._late.setdefault(rid, {})[node] = keys
        if rid in self._late:
            self._deadlines.add(rid, deadline)

    def heard(self, rid: int, node: NodeId, *, missed: bool = False) -> bool:
        """An owner answered, or will not (`missed`). False if it is no straggler of this round."""
        late = self._late.get(rid)
        if late is None or node not in late:
            return False
        keys = late.pop(node)
        if not late:
            del self._late[rid]
        if missed:
            self.miss(keys, node)
        return True

    def on_peer_lost(self, peer: NodeId) -> None:
        """A peer cannot be reached: it has missed all that it has not confirmed."""
        for rid in list(self._late):
            self.heard(rid, peer, missed=True)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if self._late:
            assert all(self._late.values()), "nobody is late, and is waited for"
            endless = self._deadlines.lacking(self._late)
            assert not endless, f"no repair hears of those that missed the values of {endless}"

    def on_tick(self, now: Millis) -> None:
        """An owner accepts nothing after the deadline: report those that have not answered."""
        for rid in self._deadlines.due(now):
            for node, keys in self._late.pop(rid, {}).items():
                self.miss(keys, node)
