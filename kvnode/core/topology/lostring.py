"""The lost ring: a disk that has lost something may have held a later ring than it is told of now.

Promises: a moving partition is in `Standing.maybe_flipped` while this node may have served it among
its next owners, and forgotten that. Never: sends anything. Input: rings, ticks.

    owners A, B, S; T takes the place of S      B and S are cut off, and miss the flip
    A and T acknowledge a write                 one of them loses its disk, and meets only B and S

By the ring of B and S those three are a majority of both sets of owners, and none has the write. So
the new disk waits until all the next owners have told it their epochs themselves, or until a majority
of the members has said that no later ring was chosen (`voter.py`).
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode.core.state.local import Local
from kvnode.protocol.types import NodeId


class LostRing:
    """Finds the moves that may be over already."""

    def __init__(
        self, local: Local, *, lost: Callable[[], bool], epoch_of: Callable[[NodeId], int]
    ) -> None:
        """`lost`: whether this disk may have lost a ring. `epoch_of`: what a member said last."""
        self._local = local
        self._lost = lost
        self._epoch_of = epoch_of
        self.look()

    def look(self) -> None:
        """Judge each move anew."""
        local, routes = self._local, self._local.routes
        local.standing.maybe_flipped.clear()
        if not routes.pending or not self._lost():
            return
        # Only who has spoken to this boot is in `ahead`. What others relay may be older than a flip.
        level = {local.me, *(node for node in local.ahead if self._epoch_of(node) <= routes.epoch)}
        if not level.issuperset(routes.others):
            unheard = (p for p in routes.pending if not level.issuperset(routes.sides(p)[1]))
            local.standing.maybe_flipped.update(unheard)
