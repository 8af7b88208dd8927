"""The sweep: a pass over the rows of one kind that are due to expire or to go.

Promises: a row that is due is visited within one pass. A pass is the faster the more such rows are
written, so garbage levels off at any rate of writes. Never: reads a row of the table that is not due,
or anything while none is.

    a commit ─ note(due) ─┐
                          ├─► the earliest due time ─ has come ─► a pass over `Store.due_keys`
    the last pass ────────┘

Each written row that has a due time pays for two rows of a pass, so passes outrun the writes.
Beyond that a pass takes its time from the budget for background work.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from kvnode import config
from kvnode.core.state.budget import Background
from kvnode.core.state.local import Local
from kvnode.core.values.store import Unreadable
from kvnode.protocol.types import Millis, WallMillis

NOT_DUE: WallMillis = config.FOREVER_MS
"""The due time of a row that stays."""


class Sweep[Row]:
    """The passes over one node's records, or over its registers."""

    def __init__(
        self,
        local: Local,
        *,
        registers: bool,
        read: Callable[[bytes], Row | None],
        size: Callable[[Row], int],
        visit: Callable[[bytes, Row], WallMillis | None],
    ) -> None:
        """`read` gives the row of a key in the store. `visit` acts on a row if that is due, and
        returns its due time; or None, to be given the same row again at the next tick.
        """
        self._local = local
        self._registers = registers
        self._read = read
        self._intakes = 0
        self._size = size
        self._visit = visit
        self._due: WallMillis = 0
        """The earliest due time seen since the last pass began. After a boot anything may be due."""
        self._pass: Iterator[bytes | WallMillis] | None = None
        """What is left of the pass under way; None between passes."""
        self._again = b""
        """The key that has to wait for the next tick."""
        self._next_pass: Millis = 0.0
        self._ticked: Millis = 0.0
        self._credit = 0.0
        """Rows that may be read now. Invariant: none are saved up between ticks."""
        self._earned = 0
        """Rows that the writes since the last tick have paid for."""

    def note(self, row: Row, due: WallMillis) -> None:
        """A row was written. Call `on_tick` after the rows of one tick."""
        if due != NOT_DUE:
            self._due = min(self._due, due)
            cost = 1 + self._size(row) // config.SWEEP_ROW_BYTES
            self._earned += config.SWEEP_ROWS_PER_WRITE * cost

    def is_due(self, due: WallMillis) -> bool:
        """Whether a due time has come. Whoever acts on the row checks by the clock that counts."""
        local = self._local
        return due <= local.clock.wall or due <= local.clock.wall + local.median_ahead

    def on_tick(self, now: Millis) -> None:
        """Begin a pass if anything is due, and go on with it as far as the credit reaches."""
        passed, self._ticked = min(now - self._ticked, config.POLL_MS_MAX), now
        local = self._local
        intakes = local.intake.finished + local.store.health.rebuilds  # either writes the index
        if self._intakes != intakes:
            self._intakes, self._due = intakes, 0
        if self._pass is None and now >= self._next_pass and self.is_due(self._due):
            wall, grace_ms = max(local.wall, local.cluster_wall), local.settings.grace_ms
            self._pass = local.store.due_keys(wall, grace_ms, registers=self._registers)
            self._due, self._next_pass = NOT_DUE, now + config.SWEEP_MS_MIN
        task = Background.MOVE if local.store.fullness else Background.CLEANUP
        if self._pass is not None and not local.budget.admits(task):
            passed = 0
        self._credit += max(self._earned, passed * config.SWEEP_ROWS_PER_S / 1_000)
        self._earned = 0
        while self._pass is not None and self._credit > 0 and self._step(self._pass):
            pass
        self._credit = min(self._credit, 0)

    def _step(self, keys: Iterator[bytes | WallMillis]) -> bool:
        """Visit the next key. False if no more is to be done in this tick."""
        again, self._again = self._again, b""
        self._credit -= 1
        try:
            key = again or next(keys, None)
            row = self._read(key) if isinstance(key, bytes) else None
        except Unreadable:
            return True  # the scrubber mends a row, and reaches those behind a damaged index
        if key is None:
            self._pass = None
        elif not isinstance(key, bytes):
            self._due = min(self._due, key)
        elif row:
            if (due := self._visit(key, row)) is None:
                self._again = key
                return False
            self._credit -= self._size(row) // config.SWEEP_ROW_BYTES
            self._due = min(self._due, due)
        return True

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self._credit <= 0, f"one turn could read {self._credit} rows more"
