"""Stragglers: owners that had not accepted a value when a majority had, and the client was answered.

Promises: an owner that does not accept the value before the ballot's deadline is reported as having
missed it, so that a repair finds it. Never: keeps a client waiting, or sends anything.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from msgspec import Struct

from kvnode.core.state.deadlines import Deadlines
from kvnode.core.state.local import Local
from kvnode.core.values.consensus import Poll
from kvnode.protocol.types import Millis, NodeId

Missed = Callable[[int, NodeId], None]
"""Told of each owner of a partition that may lack a value that was chosen."""


class Late(Struct, gc=False):
    """The stragglers of one batch."""

    keys: Sequence[bytes]
    nodes: set[NodeId]
    """Invariant: not empty."""


class Stragglers:
    """The stragglers of all rounds that this node proposed."""

    def __init__(self, local: Local, missed: Missed) -> None:
        self._local = local
        self._missed = missed
        self._late: dict[int, Late] = {}
        """Request id -> its stragglers. Invariant: each has a deadline to come."""
        self._deadlines = Deadlines()

    def miss(self, keys: Sequence[bytes], node: NodeId) -> None:
        """An owner may lack the values of these keys."""
        for partition in dict.fromkeys(map(self._local.routes.partition, keys)):
            self._missed(partition, node)

    def wait(self, rid: int, keys: Sequence[bytes], poll: Poll, deadline: Millis) -> None:
        """A majority has accepted these keys. The other owners are lost, or may answer yet."""
        for node in sorted(poll.lost - poll.agreed):
            self.miss(keys, node)
        if waiting := poll.waiting:
            self._late[rid] = Late(keys, set(waiting))
            self._deadlines.add(rid, deadline)

    def heard(self, rid: int, node: NodeId, *, missed: bool = False) -> bool:
        """An owner answered, or will not (`missed`). False if it is no straggler of this round."""
        late = self._late.get(rid)
        if late is None or node not in late.nodes:
            return False
        late.nodes.discard(node)
        if not late.nodes:
            del self._late[rid]
        if missed:
            self.miss(late.keys, node)
        return True

    def on_peer_lost(self, peer: NodeId) -> None:
        """A peer cannot be reached: it has missed all that it has not confirmed."""
        for rid in list(self._late):
            self.heard(rid, peer, missed=True)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        if self._late:
            assert all(late.nodes for late in self._late.values()), (
                "nobody is late, and is waited for"
            )
            endless = self._deadlines.lacking(self._late)
            assert not endless, f"no repair hears of those that missed the values of {endless}"

    def on_tick(self, now: Millis) -> None:
        """An owner accepts nothing after the deadline: report those that have not answered."""
        for rid in self._deadlines.due(now):
            late = self._late.pop(rid, None)
            for node in sorted(late.nodes) if late is not None else ():
                self.miss(late.keys, node)  # type: ignore[union-attr]
