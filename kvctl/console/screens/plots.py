"""Plots: latency, throughput, errors and hints over time, with the times of faults in the background.

Promises: all plots have the same time axis; missing data is a gap. Never: averages percentiles:
each one is computed over all requests of its second.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import ClassVar

from textual.binding import BindingType
from textual.containers import Grid
from textual.widget import Widget

from kvctl.console.actions import Action
from kvctl.console.keymap import Key, bindings
from kvctl.console.model.view import ClusterView, Point
from kvctl.console.page import Page
from kvctl.console.text.figures import rate, took
from kvctl.console.widgets.plot import Plot, Series, picture_of

SPANS_S = (30, 60, 120, 300, 600)
ACTS = (
    Key(
        id="zoom_in",
        keys="up,plus,equals_sign",
        action="zoom(-1)",
        label="Closer",
        about="show a shorter time span",
        show=True,
        shown_as="↑",
    ),
    Key(
        id="zoom_out",
        keys="down",
        action="zoom(1)",
        label="Farther",
        about="show a longer time span, up to ten minutes",
        show=True,
        shown_as="↓",
    ),
    Key(
        id="pan_back",
        keys="left",
        action="pan(1)",
        label="Earlier",
        about="go back in time",
        show=True,
        shown_as="←",
    ),
    Key(
        id="pan_on",
        keys="right",
        action="pan(-1)",
        label="Later",
        about="go forward in time",
        show=True,
        shown_as="→",
    ),
)
BESIDE = len("errors 12.4k")
"""The width of the longest name beside a line: with it, all plots have the same time axis."""
Figure = Callable[[Point], "float | None"]
PLOTS: tuple[tuple[str, str, bool, tuple[tuple[str, str, Figure], ...]], ...] = (
    ("latency", "Latency, log scale", True, (
        ("p99.9", "three", lambda p: p.p999_ms), ("p99", "two", lambda p: p.p99_ms),
        ("p50", "one", lambda p: p.p50_ms))),
    ("throughput", "Requests per second", False, (
        ("puts", "two", lambda p: p.puts_s), ("gets", "three", lambda p: p.gets_s),
        ("all", "one", lambda p: p.ops_s))),
    ("errors", "Failed requests per second", False, (("errors", "two", lambda p: p.errors_s),)),
    ("kept", "Number of hints", False, (
        ("hints", "three", lambda p: None if p.hints is None else float(p.hints)),)),
)  # fmt: skip


class Plots(Page):
    """Four plots."""

    NAME = "plots"
    INVITES_TRAFFIC = True
    FOCUS = "#none"
    BINDINGS: ClassVar[list[BindingType]] = bindings(ACTS)

    def body(self) -> Iterable[Widget]:
        """Two rows with two plots each."""
        with Grid(id="plots"):
            for name, _, _, _ in PLOTS:
                form = took if name == "latency" else "{:,.0f}".format if name == "kept" else rate
                yield Plot(form, empty="no requests", id=name)

    def on_mount(self) -> None:
        """Set the titles."""
        self._span, self._back = 2, 0.0
        for name, title, _, _ in PLOTS:
            self.query_one(f"#{name}").border_title = title
        super().on_mount()

    def show(self, view: ClusterView, now_ms: int) -> None:
        """Show the chosen time span of this view."""
        span_ms = SPANS_S[self._span] * 1000
        until = view.at_ms - round(self._back * span_ms)
        points = [p for p in view.points if until - span_ms <= p.at_ms <= until]
        times = [p.at_ms for p in points]
        for name, _, log, figures in PLOTS:
            series = tuple(
                Series(label, tone, tuple(map(get, points))) for label, tone, get in figures
            )
            plot = self.query_one(f"#{name}", Plot)
            plot.show(
                picture_of(times, series, view.windows, until - span_ms, log=log, beside=BESIDE)
            )
            ago_s = round(self._back * span_ms / 1000)
            plot.border_subtitle = f"until {ago_s}s ago" if ago_s else plot.named()

    def action_zoom(self, by: int) -> None:
        """Show a longer time span, or a shorter one."""
        self._span = min(max(0, self._span + by), len(SPANS_S) - 1)
        self.renew()

    def action_pan(self, by: int) -> None:
        """Move by half a width into the past, or back."""
        self._back = min(max(0.0, self._back + by / 2), 20.0)
        self.renew()

    def subject(self) -> Action:
        """Return the command that shows the current figures."""
        return Action(("status", "-o", "wide"))
