"""Agreement: since when the owners of a partition hold the same, as far as this node can know.

Promises: every write that is older than what `since` says is with all owners, or replaced there; and
no message that was sent before they all knew of it is still on its way. Never: begins an exchange.
Input: finished exchanges, on whichever side they began.

    gather   this node exchanges with each other owner: now it holds all that any of them held
    spread   it exchanges with each of them again: now all of them hold it
    quiet    two write deadlines pass: whatever was sent before has arrived, or is refused

Why twice? What the last owner brought came after the exchange with the first one, which lacks it
still. To forget something because of one exchange each brought deleted values back
(docs/internals/healing.md "Agreement").
"""

from __future__ import annotations

from collections.abc import Collection

from msgspec import Struct

from kvnode.core.state.local import Local
from kvnode.protocol.types import Millis, NodeId, WallMillis

GATHER, SPREAD, QUIET = range(3)


class Cycle(Struct, gc=False):
    """How far the owners of one partition have come towards the next agreement."""

    left: set[NodeId]
    """Owners whose exchange of this stage is still to come. Invariant: empty only in `QUIET`."""
    since: WallMillis
    """When the first exchange began. It will be what they agree on."""
    stage: int = GATHER
    after: Millis = 0
    """`SPREAD`: only exchanges that began after this count. `QUIET`: when it is over."""


class Agreement:
    """What the owners of this node's partitions agree on."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._cycles: dict[int, Cycle] = {}
        self._agreed: dict[int, WallMillis] = {}

    def since(self, partition: int) -> WallMillis:
        """A time before which all that was written in a partition is with all its owners, by this
        node's wall clock. 0 if that is not known, or if this node is no owner.
        """
        local = self._local
        peers = local.routes.peers[partition]
        if not peers:
            quiet = local.proven_wall - 2 * local.settings.write_deadline_ms
            return 0 if peers is None else max(0, quiet)
        cycle = self._cycles.get(partition)
        if cycle is not None and cycle.stage == QUIET and cycle.after <= local.now:
            self._agreed[partition] = max(cycle.since, self._agreed.get(partition, 0))
            del self._cycles[partition]
        return self._agreed.get(partition, 0)

    def waits_for(self, partition: int) -> str:
        """What the next agreement waits for, as a sentence."""
        cycle = self._cycles.get(partition)
        if cycle is not None and cycle.stage == QUIET:
            return "its owners have only just agreed, and an older copy may still be on its way"
        left = cycle.left if cycle is not None else self._local.routes.peers[partition] or ()
        return f"no exchange of its partition with {', '.join(sorted(left))} has ended since"

    def note(self, partition: int, peer: NodeId, began: WallMillis, since: Millis) -> None:
        """An exchange is over. began, since: when it began, by the wall clock and by the clock of
        turns.
        """
        peers = self._local.routes.peers[partition] or ()
        if peer not in peers:
            return
        self.since(partition)
        cycle = self._cycles.get(partition)
        if cycle is None:
            cycle = self._cycles[partition] = Cycle(set(peers), began)
        if cycle.stage == QUIET or since < cycle.after:
            return
        if cycle.stage == GATHER:
            cycle.since = min(cycle.since, began)
        cycle.left.discard(peer)
        if not cycle.left:
            self._next_stage(cycle, peers)

    def _next_stage(self, cycle: Cycle, peers: Collection[NodeId]) -> None:
        now = self._local.now
        if cycle.stage == GATHER and len(peers) > 1:  # two owners both know it after one exchange
            cycle.stage, cycle.after, cycle.left = SPREAD, now, set(peers)
        else:
            cycle.stage, cycle.after = QUIET, now + 2 * self._local.settings.write_deadline_ms

    def on_ring(self, changed: Collection[int]) -> None:
        """Some partitions have other owners now: what the old ones agreed on proves nothing."""
        for partition in changed:
            self._cycles.pop(partition, None)
            self._agreed.pop(partition, None)
        peers = self._local.routes.peers
        assert all(cycle.left <= {*(peers[p] or ())} for p, cycle in self._cycles.items()), (
            "owners have changed in a partition that is not called changed"
        )

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for partition, cycle in self._cycles.items():
            strangers = cycle.left.difference(self._local.routes.peers[partition] or ())
            assert not strangers, f"partition {partition} waits for {strangers}, who do not own it"
            assert bool(cycle.left) == (cycle.stage != QUIET), (
                f"partition {partition} waits for ever"
            )
