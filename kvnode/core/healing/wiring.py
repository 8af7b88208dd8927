"""The wiring of healing: makes the mechanisms that find and mend differences, and end deletions.

Promises: a mechanism that counts on exchanges hears of each one that is over, whichever side began
it. Never: decides anything itself.

    pairs that differ, or that a recovering node needs ─► schedule ─ begin ─► exchanges
    sweep, scrubber ─ records that are due ─► reaper ◄─ finished exchanges ─ exchanges, responder
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode.core.healing.antientropy import AntiEntropy
from kvnode.core.healing.differing import Differing
from kvnode.core.healing.exchange import Pair
from kvnode.core.healing.reaper import Reaper
from kvnode.core.healing.responder import Responder
from kvnode.core.healing.roots import Roots
from kvnode.core.healing.schedule import Schedule
from kvnode.core.healing.scrubber import Scrubber
from kvnode.core.state.local import Local
from kvnode.core.values.leafsets import LeafSet
from kvnode.protocol.types import Millis, NodeId, WallMillis


class Healing:
    """What a node needs to find and mend differences between copies."""

    def __init__(
        self,
        local: Local,
        differing: Differing,
        *,
        heal: Callable[[bytes, tuple[NodeId, ...]], None],
        lose: Callable[[LeafSet], None],
        urgent: Callable[[], list[tuple[int, NodeId]]],
        unsettled: Callable[[int], str],
        hints_since: Callable[[], WallMillis],
        exchanged: Callable[[int, NodeId, Millis], None],
        on_register: Callable[[bytes], None],
        visit_register: Callable[[bytes, bytes], object],
    ) -> None:
        """`heal` fetches a damaged copy from all other owners. `exchanged` is told of each
        partition and owner whose exchange is over, and when it began.
        The others are explained where they are used.
        """
        self._local = local
        self._exchanged = exchanged
        self.exchanges = AntiEntropy(
            local,
            heal,
            on_exchanged=self._on_exchanged,
            on_failed=lambda pair, why: self.rounds.on_failed(pair, why),
            on_busy=lambda pair: self.rounds.on_busy(pair),
            on_register=on_register,
        )
        self.answering = Responder(
            local, heal, self.exchanges.note, self.exchanges.exchanging, self.exchanges.catch_up
        )
        self.rounds = Schedule(
            local, self.exchanges, differing, answering=self.answering.answering, urgent=urgent
        )
        self.roots = Roots(local, differing)
        self.reaper = Reaper(
            local, self.exchanges.agreement, unsettled=unsettled, hints_since=hints_since
        )
        self.scrubber = Scrubber(
            local, heal, lose=lose, on_record=self.reaper.visit, on_register=visit_register
        )

    def _on_exchanged(self, pair: Pair, since: Millis, alike: bool) -> None:
        self.rounds.on_exchanged(pair, since, alike=alike)
        local = self._local
        if alike:
            began = since - max(local.started, local.standing.lost_at)
            local.promises.on_alike(*pair, began, local.routes)
        self._exchanged(*pair, since)
        self.rounds.go_on()
