"""Stand-ins: fallbacks keep what an owner out of reach should have (sloppy quorum, Dynamo §4.6).

Promises: for each owner that is out of reach one other node keeps the record as a hint, so that there
are N copies. Nobody is asked twice for one write. Never: counts votes: the writer does.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from kvnode.core.requests.quorum import PutQuorum
from kvnode.core.state.local import Local
from kvnode.core.state.ports import Keeper
from kvnode.core.values.versions import Held, merge_held
from kvnode.protocol.messages import KeepHint
from kvnode.protocol.types import NodeId


class StandIns:
    """Finds a node that keeps a record for an owner."""

    def __init__(self, local: Local, keeper: Keeper, *, on_kept: Callable[[int], None]) -> None:
        """`keeper` keeps the hints of this node. `on_kept` is told of a write that this node itself
        keeps as a fallback, once that is durable.
        """
        self._local = local
        self._outbox = local.outbox
        self._keeper = keeper
        self._on_kept = on_kept

    def keep(
        self,
        rid: int,
        quorum: PutQuorum,
        owner: NodeId,
        own: Held | None = None,
        *,
        again: bool = False,
    ) -> None:
        """Have a write kept for an owner that is out of reach: by a fallback, or else by this node.

        own: the record, if this node minted it as a fallback itself. It keeps that for the first
            owner, and its hint is a vote. If it has no room, another fallback is asked.
        again: whether a fallback was asked before, and did not confirm. After the write's second
            deadline only this node is left.
        """
        first = own is not None and self._local.me not in (quorum.called or {})
        if first and self._keep_here(rid, quorum, owner, own):
            return
        fallback = None if quorum.overdue else self._fallback(quorum, again=again)
        if fallback is not None:
            self.ask(rid, quorum, owner, fallback)
        elif not first:
            self._keep_here(rid, quorum, owner, own)

    def _keep_here(self, rid: int, quorum: PutQuorum, owner: NodeId, own: Held | None) -> bool:
        """Keep the record on this node. False if there is no room."""
        held = own if own is not None else merge_held(None, quorum.record)
        try:
            if not self._keeper.keep(owner, quorum.key, held):
                return False
        except msgspec.ValidationError:  # too many siblings, together with what is kept already
            self._keeper.miss(self._local.routes.partition(quorum.key), owner)
            return False
        self._note(quorum, owner, self._local.me)
        if own is not None:
            quorum.stand_in(self._local.me, owner)
            self._outbox.when_durable(self._on_kept, rid)
        return True

    def _fallback(self, quorum: PutQuorum, *, again: bool) -> NodeId | None:
        """The first fallback in reach that was not asked for this write; else the first in reach,
        which then keeps it for one more owner. Sick ones come last.
        """
        local = self._local
        partition = local.routes.partition(quorum.key)
        out = local.peers.out(quorum.mode)
        usable = [
            node
            for node in local.routes.fallbacks(partition)
            if node != local.me and node not in out
        ]
        if local.peers.sick:
            usable.sort(key=local.peers.sick.__contains__)
        busy = quorum.called or {}
        fresh = next((node for node in usable if node not in busy), None)
        if fresh is not None or again or not usable:
            return fresh
        return usable[0]

    def ask(self, rid: int, quorum: PutQuorum, owner: NodeId, fallback: NodeId) -> None:
        """Have this fallback keep a write for an owner."""
        order = KeepHint(
            rid=rid,
            epoch=self._local.routes.epoch_of(quorum.key),
            owner=owner,
            key=quorum.key,
            record=quorum.record,
            deadline=self._local.until(fallback),
        )
        self._outbox.send(fallback, order)
        quorum.stand_in(fallback, owner)
        self._note(quorum, owner, fallback)

    def _note(self, quorum: PutQuorum, owner: NodeId, holder: NodeId) -> None:
        if quorum.trace is not None:
            quorum.trace.hint(self._local.now, owner, holder)
