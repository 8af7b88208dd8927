"""The monitor: what the HTTP threads may know of the loop.

Promises: the loop never waits for a scraper. It copies its figures at the end of a turn when one has
asked, and the scraper's thread does the rest. Liveness depends on the loop alone. A node that was
ready stays so whatever other nodes do, and through changes of the ring.
Never: lets another thread iterate over what the loop changes.

    a scrape ─ `sample` sets a flag, and waits ─► the loop's next turn ─ `on_turn` ─► `Figures`
"""

from __future__ import annotations

import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from typing import NamedTuple

from kvnode import config
from kvnode.core.metering.outcomes import Outcomes
from kvnode.core.node import Node
from kvnode.core.state.outbox import Turn
from kvnode.protocol import causes
from kvnode.protocol.histogram import Histogram
from kvnode.protocol.reports import NodeReport
from kvnode.protocol.ring import Ring
from kvnode.protocol.types import Millis
from kvnode.shell.history.recorder import MeterTotals
from kvnode.shell.unread import Line, Unread


class Figures(NamedTuple):
    """The figures of a node at the end of one turn."""

    report: NodeReport
    ring: Ring
    ready: bool
    requests: Mapping[tuple[str, ...], int]
    sibling_reads: int
    latency: Histogram
    commits: Histogram
    turns: Histogram
    clocks_apart_ms: int
    last_backup_ms: int
    lines: tuple[Line, ...]
    """The connections to its own port that were open at some time; each tells whether it still is."""
    totals: MeterTotals = MeterTotals()
    clock_error_ms: int = 0


class Monitor:
    """One node's state, for scrapes and probes. It is made before the node is."""

    def __init__(self) -> None:
        self.outcomes = Outcomes()
        self.phase = "it is opening its data directory"
        """Why the node does not serve; empty while it does."""
        self.totals: Callable[[], MeterTotals] = MeterTotals
        self._node: Node
        self._unread: Unread
        self._commits = Histogram()
        self._committing: deque[tuple[int, Millis]] = deque()
        """Turns whose writes are not durable yet, and when each ended."""
        self._caught_up = False
        """Whether this process has counted for all its partitions at some time."""
        self._wanted = False
        self._sampled = threading.Event()
        self._sample: Figures | None = None

    # ---- on the loop's thread --------------------------------------------------------------

    def attach(self, node: Node, unread: Unread) -> None:
        """The node is made, and its loop begins."""
        self._node, self._unread = node, unread
        node.local.activity.outcomes = self.outcomes
        self.phase = ""

    def on_turn(self, turn: Turn) -> None:
        """Time commits, and take a sample if one is wanted."""
        local, committing = self._node.local, self._committing
        while committing and committing[0][0] <= local.outbox.durable:
            self._commits.record(int((local.now - committing.popleft()[1]) * 1000))
        if turn.writes or turn.aside is not None:
            committing.append((turn.number, time.monotonic_ns() / 1e6))
        if not self._caught_up:
            lacking = local.standing.recovering or local.standing.voteless
            self._caught_up = local.routes.is_member and local.caches.complete and not lacking
        if self._wanted:
            self._wanted = False
            self._sample = self._take_sample()
            self._sampled.set()

    def _take_sample(self) -> Figures:
        local = self._node.local
        return Figures(
            report=self._node.report(),
            ring=self._node.ring,
            ready=not self.why_not_ready(),
            requests=self.outcomes.totals(),
            sibling_reads=self.outcomes.sibling_reads,
            latency=local.latency.copy(),
            commits=self._commits.copy(),
            turns=local.turns.copy(),
            clocks_apart_ms=local.clocks_apart,
            last_backup_ms=self._node.snapshots.last_backup,
            lines=tuple(self._unread.lines.values()),
            totals=self.totals(),
            clock_error_ms=self._node.membership.clock_error_ms(),
        )

    # ---- on any thread ---------------------------------------------------------------------

    def sample(self) -> Figures | None:
        """The figures after the next turn; None if none ends in time. One thread at a time calls it."""
        self._sampled.clear()
        self._wanted = True
        return self._sample if self._sampled.wait(config.SAMPLE_S_MAX) else None

    def why_not_alive(self) -> str:
        """Why the process should be restarted; empty if it should not. A start may take any time."""
        began = 0.0 if self.phase else self._node.local.now
        age = time.monotonic() - began / 1000
        stuck = began > 0 and age > config.TURN_AGE_S_MAX
        return f"its event loop has been blocked for {age:.0f} s" if stuck else ""

    def why_not_ready(self) -> str:
        """Why clients should not be sent here, nor another node be restarted; empty if they may."""
        if why := self.phase or self.why_not_alive():
            return why
        local = self._node.local
        if not local.routes.is_member:
            return "it is not a member: kvctl cluster join"
        if local.standing.refusal:
            return local.standing.refusal.sentence
        if not (self._caught_up or local.caches.complete):
            return causes.CACHES_UNKNOWN().sentence
        return "" if self._caught_up else "it does not count for quorums yet"
