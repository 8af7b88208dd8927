"""The schedule of exchanges: when they begin, and between which owners.

Promises: each pair of owners exchanges each partition once in `repair_interval_ms`; an exchange that
failed is begun again soon. A node has at most two exchanges of its own under way, not counting those
whose other side is silent, and never two of one partition. Never: begins an exchange while paused,
or with a node that is no longer an owner. `antientropy.py` carries the exchanges out.
Input: RunRepair, PauseRepair, ticks.

    round     in the background: of two owners the one in the earlier place begins; pairs take turns
    urgent    pairs that a recovering node needs, and pairs that are known to differ (`differing.py`)
    ordered   `kvctl repair run`: all pairs of this node, before any others
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Mapping
from typing import Protocol

import msgspec

from kvnode import config
from kvnode.core.healing.differing import REGISTERS, Differing
from kvnode.core.healing.exchange import Pair, Totals
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.dispatch import Handled, from_client
from kvnode.core.state.local import Local
from kvnode.protocol import events
from kvnode.protocol.messages import Done, ExchangeView, PauseRepair, RepairView, RunRepair
from kvnode.protocol.orders import REPAIR_PAUSE
from kvnode.protocol.ring import Partition
from kvnode.protocol.types import Address, Millis, NodeId, WallMillis


class Exchanges(Protocol):
    """What the schedule needs of `AntiEntropy`."""

    @property
    def finished(self) -> Mapping[Pair, WallMillis]:
        """Partition and owner -> when their last finished exchange began."""
        ...

    @property
    def totals(self) -> Totals:
        """Sums over all exchanges of this boot."""
        ...

    @property
    def active(self) -> int:
        """How many exchanges are under way."""
        ...

    @property
    def answered(self) -> int:
        """How many of them heard from their other side a moment ago."""
        ...

    def begin(self, pair: Pair) -> None:
        """Begin an exchange."""
        ...

    def exchanging(self, partition: int) -> bool:
        """Whether an exchange of this partition is under way."""
        ...

    def views(self) -> tuple[ExchangeView, ...]:
        """How far each has come."""
        ...


class Schedule:
    """Decides which exchange begins next."""

    def __init__(
        self,
        local: Local,
        exchanges: Exchanges,
        differing: Differing,
        *,
        answering: Callable[[int], bool],
        urgent: Callable[[], list[tuple[int, NodeId]]],
    ) -> None:
        """`answering`: whether another owner exchanges this partition with us now. `urgent`: the
        pairs that a recovering node needs.
        """
        self._local = local
        self._exchanges = exchanges
        self._differing = differing
        self._answering = answering
        self._urgent = urgent
        self._queue: dict[Pair, None] = {}
        self._round: deque[Pair] = deque()
        """All pairs that this node begins exchanges for, the next one first. Invariant: as many as
        in `_mine`, or none before the next round."""
        self._next_pair: Millis = 0.0
        """When the next pair has its turn. Invariant: at most one round from now."""
        self._next_urgent: Millis = 0.0
        self._refusals: Counter[NodeId] = Counter()
        """Peer -> the exchanges that it has put off since one with it ended, or since `_next_urgent`
        was set. A peer that is being refilled puts off nearly all."""
        self.paused = False
        self._routes = local.routes
        self._mine: list[Pair] = self._pairs()
        """The same pairs, in the order of the ring."""
        self._since: WallMillis = 0
        """When the owners of one of its partitions changed last; 0: not since the boot."""

    def rows_for_clients(self) -> tuple[Handled, ...]:
        """The messages of clients, and their handlers."""
        return (
            from_client(RunRepair, self.on_run),
            from_client(PauseRepair, self.on_pause),
        )

    def _pairs(self) -> list[Pair]:
        """The pairs that this node begins exchanges for: those with owners in later places."""
        me = self._local.me
        found = []
        for p, owners in enumerate(self._local.routes.owners):
            if me in owners:
                found += [(Partition(p), peer) for peer in owners[owners.index(me) + 1 :]]
        return found

    def on_run(self, client: Address, ask: RunRepair) -> None:
        """An operator orders exchanges."""
        wanted = [pair for pair in self._mine if ask.partition in (-1, pair[0])]
        self._queue = dict.fromkeys(wanted) | self._queue
        self._local.outbox.send(client, Done(ask.rid, len(wanted)))

    def on_pause(self, client: Address, ask: PauseRepair) -> None:
        """An operator pauses or resumes exchanges."""
        self.paused = ask.paused
        self._local.limits.order(REPAIR_PAUSE, 1 if ask.paused else None)
        self._local.event(events.REPAIR_PAUSED() if ask.paused else events.REPAIR_RESUMED())
        self._local.outbox.send(client, Done(ask.rid, len(self._queue)))

    def on_busy(self, pair: Pair) -> None:
        """The other side was exchanging this partition with another owner: try again after the
        others.
        """
        self._queue.setdefault(pair)
        self._refusals[pair[1]] += 1

    # ---- time ------------------------------------------------------------------------------

    @property
    def wake_at(self) -> Millis:
        """At once while an exchange waits to begin."""
        waiting = self._queue or self._differing.newly_unlike
        return AT_ONCE if waiting and not self.paused else NO_TIMER

    @property
    def busy(self) -> bool:
        """Nothing here keeps a client waiting."""
        return False

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        count, mine = len(self._round), len(self._mine)
        assert count in (0, mine), f"a round has {count} of {mine} pairs: some are never exchanged"
        latest = self._local.now + self._local.settings.repair_interval_ms
        assert self._next_pair <= latest, f"no pair has a turn before {self._next_pair}"

    @property
    def quiet(self) -> bool:
        """Whether no exchange is under way or waiting."""
        return not self._exchanges.active and not self._queue

    def on_failed(self, pair: Pair, why: str) -> None:
        """An exchange failed. It is begun again before the next round, less often each time."""
        self._differing.note(pair, why, known=False, after=config.REPAIR_AGAIN_MS)

    def on_exchanged(self, pair: Pair, since: Millis, *, alike: bool) -> None:
        """An exchange is over. If the two sides are not alike, registers may still differ."""
        del self._refusals[pair[1]]
        if alike:
            self._differing.alike(pair, since)
        else:
            self._differing.note(pair, REGISTERS, known=False, after=config.REPAIR_AGAIN_MS)

    def on_peer_lost(self, peer: NodeId) -> None:
        """Nothing to do: exchanges with this peer fail, and `on_failed` hears of them."""

    def on_tick(self, now: Millis) -> None:
        """Queue the pairs whose turn it is, and begin as many exchanges as may be under way."""
        if self._routes is not self._local.routes:
            self._look_again()
        if now >= self._next_pair:
            self._take_turn(now)
        if now >= self._next_urgent:
            self._next_urgent = now + config.URGENT_REPAIRS_MS
            self._refusals.clear()
            if self.paused and (self._local.standing.recovering or len(self._differing)):
                self._local.limits.note_held(REPAIR_PAUSE, now)
            for partition, peer in self._urgent():
                if peer in (self._local.routes.peers[partition] or ()):
                    self._queue.setdefault((Partition(partition), peer))
        if not self.paused:
            for pair in self._differing.due():
                self._queue.setdefault(pair)
        if self._queue and not self.paused and self._local.standing.known:
            self._fill()

    def go_on(self) -> None:
        """An exchange has ended. Without clients, the next one need not wait for a tick."""
        local = self._local
        if self._queue and local.standing.known and not (self.paused or local.budget.limited):
            self._fill()

    def _look_again(self) -> None:
        """The ring has changed. If the pairs have, too, a new round begins with those that were
        never exchanged.
        """
        pairs = self._mine
        epochs = dict(enumerate(self._routes.since))
        self._mine = self._pairs()
        self._routes = self._local.routes
        if self._mine != pairs:
            self._round.clear()
        # The exchanges of a partition are forgotten at each step of its move, also between the same owners.
        if any(epochs.get(p) != self._routes.since[p] for p in self._routes.held):
            self._since = self._local.wall

    def _take_turn(self, now: Millis) -> None:
        """Queue the pairs whose turn in the round has come. All take a turn in one interval, even if
        this node seldom looks.
        """
        interval = self._local.settings.repair_interval_ms
        each = interval / max(1, len(self._mine))
        assert each > 0, "the turns of this tick would never end"
        if not self._next_pair:
            # Nodes that start together should not begin their rounds together.
            self._next_pair = now + each * self._local.rng.random()
            return
        if not self._round:
            pairs = list(self._mine)
            self._local.rng.shuffle(pairs)
            finished = self._exchanges.finished
            self._round.extend(sorted(pairs, key=lambda pair: pair in finished))
        self._next_pair = max(self._next_pair, now - interval)  # it may have stood still for longer
        while self._next_pair <= now:
            self._next_pair += each
            if self._round:
                self._queue.setdefault(self._round[0])
                self._round.rotate(-1)

    def _fill(self) -> None:
        avoided = self._local.peers.avoided
        busy = {
            peer for peer, count in self._refusals.items() if count >= config.EXCHANGES_PUT_OFF_MAX
        }
        for pair in [pair for pair in self._queue if pair[1] not in busy]:
            if self._local.awaits_files(pair[0]):
                continue
            if self._exchanges.answered >= config.EXCHANGES_ACTIVE_MAX:
                return
            if self._exchanges.exchanging(pair[0]) or self._answering(pair[0]):
                continue  # one after the other: the second has less to do after the first
            del self._queue[pair]
            if pair[1] not in (self._local.routes.peers[pair[0]] or ()):
                # The owners have changed since it was queued. An exchange would bring back a copy
                # that was dropped.
                continue
            if pair[1] in avoided:
                self.on_failed(pair, f"{pair[1]} could not be reached")
            else:
                self._exchanges.begin(pair)

    # ---- what operators see ----------------------------------------------------------------

    def view(self) -> RepairView:
        """How repair stands, for a report."""
        if self._routes is not self._local.routes:
            self._look_again()
        peers = self._local.routes.peers
        pairs = ((Partition(p), peer) for p, others in enumerate(peers) for peer in others or ())
        try:
            oldest = min(map(self._exchanges.finished.__getitem__, pairs), default=0)
        except KeyError:  # a pair was never compared
            oldest = 0
        active = self._exchanges.views()
        waiting = len(self._queue)
        view = self._exchanges.totals.view(
            active, waiting=waiting, oldest=oldest, paused=self.paused
        )
        return msgspec.structs.replace(view, since_ms=self._since)
