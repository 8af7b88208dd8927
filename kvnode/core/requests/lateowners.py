"""Late owners: a put in mode `eventual` that lacks W after `LATE_OWNER_MS` asks fallbacks as well.

Promises: a late owner stays awaited until the deadline, so lateness alone fails no put. Only a fallback that
answers promptly is asked, so an overload that all nodes share makes no hints. Never: counts votes. The
quorum lets a hint take its owner's place, and so counts the two as one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from heapq import heappop, heappush
from itertools import chain

from kvnode import config
from kvnode.core.requests.ledger import Ledger
from kvnode.core.requests.quorum import PutQuorum
from kvnode.core.requests.standins import StandIns
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.local import Local
from kvnode.protocol.types import Millis, NodeId

Unanswered = Iterable[tuple[Millis, Iterable[NodeId]]]
"""For each write under way: when it began, and the nodes whose answers it lacks."""


class LateOwners:
    """The puts of one node that may need fallbacks."""

    def __init__(
        self,
        local: Local,
        ledger: Ledger[PutQuorum],
        stand_ins: StandIns,
        in_batches: Callable[[], Unanswered],
    ) -> None:
        """`in_batches` tells of the writes that have no quorum of their own."""
        self._local = local
        self._quorums = ledger.quorums
        self._stand_ins = stand_ins
        self._in_batches = in_batches
        self._timers: list[tuple[Millis, int]] = []
        """A heap of the times at which to look at a put, with its request id."""
        self._prompt: tuple[Millis, set[NodeId]] = 0, set()
        """The last result of `prompt_nodes`, and its turn's time."""

    def watch(self, rid: int, due: Millis) -> None:
        """Look at a put at this time."""
        heappush(self._timers, (due, rid))

    def prompt_nodes(self) -> set[NodeId]:
        """The peers that are well, and have not kept recent writes waiting."""
        local, peers = self._local, self._local.peers
        if self._prompt[0] != local.now:
            since = local.now - config.LATE_OWNER_MS / 2
            owing = {
                node
                for began, nodes in chain(self._in_batches(), self._in_quorums())
                if began < since
                for node in nodes
            }
            busy = {node for node in owing if peers.served.get(node, 0) < since}
            well = {
                node
                for node in local.routes.others
                if not (peers.is_out(node) or node in peers.sick)
            }
            self._prompt = local.now, well - busy
        return self._prompt[1]

    def _in_quorums(self) -> Iterator[tuple[Millis, Iterable[NodeId]]]:
        for quorum in self._quorums.values():
            yield quorum.started, quorum.waiting

    def on_tick(self, now: Millis) -> None:
        """Ask fallbacks for the puts whose time has come."""
        while self._timers and self._timers[0][0] <= now:
            _, rid = heappop(self._timers)
            quorum = self._quorums.get(rid)
            if quorum is not None and not quorum.done:
                has_asked = self._ask_fallbacks(rid, quorum)
                self.watch(rid, now + (config.LATE_OWNER_MS if has_asked else config.LATE_AGAIN_MS))

    def _ask_fallbacks(self, rid: int, quorum: PutQuorum) -> bool:
        """Ask one for each missing vote. False if there is none to ask."""
        local, prompt = self._local, self.prompt_nodes()
        fallbacks = [
            node
            for node in local.routes.fallbacks(local.routes.partition(quorum.key))
            if node in prompt and node not in (quorum.called or ())
        ]
        owners = local.peers.ranked(quorum.uncounted_owners)[::-1]
        if not quorum.sides:  # else it is not known which of them are missed
            owners = owners[: quorum.need - quorum.have]
        for owner, fallback in zip(owners, fallbacks, strict=False):
            quorum.is_late = True
            local.counters["hints_for_late_owners"] += 1
            self._stand_ins.ask(rid, quorum, owner, fallback)
        return bool(owners and fallbacks)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        watched = {rid for _, rid in self._timers}
        for rid, quorum in self._quorums.items():
            assert quorum.sloppy or not quorum.is_late, f"mode {quorum.mode} would count a hint"
            assert quorum.done or not quorum.sloppy or rid in watched, "a put cannot become late"

    @property
    def wake_at(self) -> Millis:
        """When the next put is to be looked at."""
        return self._timers[0][0] if self._timers and self._quorums else NO_TIMER
