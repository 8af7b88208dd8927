"""The wiring of transfers: source, receiver and refill of one node, and the ticks of its intake.

Promises: an idle node pays a few comparisons a tick. Never: decides anything itself.
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.dispatch import Handled, from_node
from kvnode.core.state.local import Local
from kvnode.core.state.ringchange import RingChange, RingStage, ring_hook
from kvnode.core.transfer.pace import Pace
from kvnode.core.transfer.receiver import Receiver
from kvnode.core.transfer.refill import Refill
from kvnode.core.transfer.source import Source
from kvnode.protocol.topology import AskFile, SpanFile
from kvnode.protocol.types import Millis, NodeId


class Transfers:
    """The mechanisms of transfer in one node."""

    busy = False
    """Nothing here keeps a client waiting."""

    def __init__(
        self,
        local: Local,
        heal: Callable[[bytes, tuple[NodeId, ...]], None],
        lacking: Callable[[], set[int]],
        snapshot_open: Callable[[], object],
    ) -> None:
        """`heal` fetches a damaged copy from all owners. `lacking`: the partitions to refill."""
        self._local = local
        self._snapshot_open = snapshot_open
        self.pace = Pace(local.settings.transfer_bytes_per_s)
        self.source = Source(local, heal)
        self.receiver = Receiver(local, self.pace, heal=heal)
        self._refill = Refill(local, self.receiver, lacking)

    def rows_for_nodes(self) -> tuple[Handled, ...]:
        """What a node may say, and who acts on it."""
        return (
            from_node(AskFile, self.source.on_ask_file),
            from_node(SpanFile, self.receiver.on_span_file),
        )

    @property
    def wake_at(self) -> Millis:
        """At once while anything is under way."""
        under_way = self.receiver.streams or self.source.exports or self._local.intake.active
        return AT_ONCE if under_way else NO_TIMER

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for part in (self.source, self.receiver, self._refill, self._local.intake):
            part.check_invariants()

    @ring_hook(RingStage.TRANSFERS)
    def on_ring(self, change: RingChange) -> None:
        """Files from the old owners count for nothing."""
        self.receiver.on_ring(change.partitions)

    def on_peer_lost(self, peer: NodeId) -> None:
        """A source cannot be reached."""
        self.receiver.on_peer_lost(peer)

    def on_tick(self, now: Millis) -> None:
        """Let each mechanism take its next steps."""
        local = self._local
        self.pace.on_tick(now)
        if local.standing.recovering or self._refill.active:
            self._refill.on_tick(now)
        if self.source.exports:
            self.source.on_tick()
        if local.intake.active:
            snapshot_open = bool(self._snapshot_open())
            local.intake.on_tick(local.clock.latest, snapshot_open=snapshot_open)
        if self.receiver.streams:
            self.receiver.on_tick(now)
