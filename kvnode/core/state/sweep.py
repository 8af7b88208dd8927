"""The sweep: a pass over all rows of one kind, which finds those that are due to expire or to go.

Promises: a row that is due is visited within one pass. A pass is the faster the more such rows are
written, so garbage levels off at any rate of writes. Never: remembers a key, or reads while
nothing is due.

    a commit ─ note(due) ─┐
                          ├─► the earliest due time ─ has come ─► a pass in key order, page by page
    the last pass ────────┘

Theory. Let m rows with a due time be written a second, and let L rows be alive or not due yet. Each
waits at most one pass of P seconds, so the store has R <= L + m P rows. Each such write pays for
two rows of the pass, so P <= R / 2m. Hence R <= 2 L, whatever m is.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, TypeVar

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.values.store import Unreadable
from kvnode.protocol.types import Millis, WallMillis

Row = TypeVar("Row")
NOT_DUE: WallMillis = config.FOREVER_MS
"""The due time of a row that stays."""


class Sweep(Generic[Row]):
    """The passes over one node's records, or over its registers."""

    def __init__(
        self,
        local: Local,
        *,
        page: Callable[[bytes, int], list[tuple[bytes, Row | None]]],
        size: Callable[[Row], int],
        visit: Callable[[bytes, Row], WallMillis | None],
    ) -> None:
        """`page` reads up to so many rows after a key. `visit` acts on a row if that is due, and
        returns its due time; or None, to be given the same row again at the next tick.
        """
        self._local = local
        self._page = page
        self._size = size
        self._visit = visit
        self._due: WallMillis = 0
        """The earliest due time seen since the last pass began. After a boot anything may be due."""
        self._after: bytes | None = None
        """The last key of the pass under way; None between passes."""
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
        if self._after is None and now >= self._next_pass and self.is_due(self._due):
            self._after, self._due, self._next_pass = b"", NOT_DUE, now + config.SWEEP_MS_MIN
        self._credit += max(self._earned, passed * config.SWEEP_ROWS_PER_S / 1_000)
        self._earned = 0
        while self._after is not None and self._credit > 0 and self._step(self._after):
            pass
        self._credit = min(self._credit, 0)

    def _step(self, after: bytes) -> bool:
        """Visit the next page. False if no more is to be done in this tick."""
        try:
            page = self._page(after, config.SWEEP_PAGE)
        except Unreadable:
            page = []  # the scrubber reaches the other rows by way of their leaves
        visit, size = self._visit, self._size
        for key, row in page:
            due = NOT_DUE if row is None else visit(key, row)
            if due is None:
                return False
            self._after = key
            self._credit -= 1 if row is None else 1 + size(row) // config.SWEEP_ROW_BYTES
            if due < self._due:
                self._due = due
        if len(page) < config.SWEEP_PAGE:
            self._after = None
        return True

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self._credit <= 0, f"one turn could read {self._credit} rows more"
