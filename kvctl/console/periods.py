"""The time that a page shows, and the nodes' history of it.

Promises: a page has one request under way at most, however fast it is scrolled. A node that is left
out is named. Never: blocks the console, or asks a node that is silent.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from kvctl.client.admin.history import ClusterHistory
from kvctl.client.blocking import Client
from kvctl.client.errors import KvError
from kvctl.console.model.history import breaks, clock_offset_ms, joined, points_of
from kvctl.console.model.view import ClusterView, Point
from kvctl.console.page import Page
from kvctl.operate.diagnose import DETAILED_MEMBERS_MAX
from kvnode import config

DAY_MS = 86_400_000
PLOT_REFRESH_MS = 30_000


class Period(NamedTuple):
    """A stretch of time, by the console's clock."""

    length_ms: int
    until_ms: int | None = None
    """None if it follows the present."""

    def bounds(self, now_ms: int) -> tuple[int, int]:
        """Its beginning and its end."""
        until_ms = now_ms if self.until_ms is None else min(self.until_ms, now_ms)
        return until_ms - self.length_ms, until_ms

    def panned(self, halves: int, now_ms: int) -> Period:
        """The period so many half lengths earlier, within the last day."""
        until_ms = self.bounds(now_ms)[1] - halves * self.length_ms // 2
        until_ms = max(until_ms, now_ms - DAY_MS + self.length_ms)
        is_present = until_ms > now_ms - self.length_ms // 4
        return Period(self.length_ms, None if is_present else until_ms)


class HistoryReader[Digest]:
    """Fetches the history of a page's period, and renews the page when it has come."""

    def __init__(
        self, page: Page, digest: Callable[[ClusterHistory, int, int, int], Digest], refresh_ms: int
    ) -> None:
        """`digest` runs in another thread. It also gets the bounds and the offset of the nodes' clocks."""
        self._page = page
        self._digest = digest
        self._refresh_ms = refresh_ms
        self._period: Period | None = None
        self._result: Digest | None = None
        self._fetched_ms = 0
        self._fetching = False
        self.problem = ""
        """What the last result lacks, or why there is none."""

    def read(self, view: ClusterView, period: Period) -> Digest | None:
        """The digest of this period; None until it has come."""
        due = period != self._period or abs(view.at_ms - self._fetched_ms) >= self._refresh_ms
        if due and view.rows and not self._fetching:
            self._fetching = True
            fetch: Callable[[], object] = partial(self._fetch, view, period)
            self._page.run_worker(fetch, group="history")
        return self._result if period == self._period else None

    async def _fetch(self, view: ClusterView, period: Period) -> None:
        try:
            answer = await self._page.board.asker.ask(partial(self._ask, view, period))
            self._result, self.problem = answer
        except KvError as error:
            self.problem = error.message
            if period != self._period:
                self._result = None
        finally:
            self._fetching = False
        self._period = period
        self._fetched_ms = view.at_ms
        self._page.renew()

    def _ask(self, view: ClusterView, period: Period, client: Client) -> tuple[Digest, str]:
        since_ms, until_ms = period.bounds(view.at_ms)
        offset_ms = clock_offset_ms(view)
        history = client.admin.history(
            since_ms + offset_ms,
            until_ms + offset_ms,
            step_s=config.HISTORY_STEPS_S[0 if len(view.rows) <= DETAILED_MEMBERS_MAX else 1],
            nodes=[row.id for row in view.rows if row.fresh],
        )
        missing = ",".join(row.id for row in view.rows if row.id not in history.nodes)
        problems = [f"no history from {missing}"] if missing else []
        problems += [
            f"{name}: {node.problem}" for name, node in history.nodes.items() if node.problem
        ]
        return self._digest(history, since_ms, until_ms, offset_ms), "; ".join(problems)


class PlotPoints:
    """The points of a page's plots: the console's own, and before them those that the nodes have kept."""

    def __init__(self, page: Page) -> None:
        self._board = page.board
        self._reader = HistoryReader(page, points_of, PLOT_REFRESH_MS)
        self.problem = ""
        """What the points of the last call lack."""

    def of(self, view: ClusterView, period: Period) -> list[Point]:
        """The points of a period, as far as they are known yet."""
        since_ms, until_ms = period.bounds(view.at_ms)
        live = view.points
        stored: Sequence[Point] = ()
        self.problem = ""
        is_incomplete = live and since_ms < max([live[0].at_ms, *breaks(live)])
        if is_incomplete and self._board.asker.target is not None:
            stored = self._reader.read(view, period) or ()
            self.problem = self._reader.problem
        points = joined(stored, live)
        return [point for point in points if since_ms <= point.at_ms <= until_ms]
