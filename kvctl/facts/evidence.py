"""The measurements that a finding rests on, in a form that can be printed and plotted."""

from __future__ import annotations

from msgspec import Struct


class TimeSeries(Struct, frozen=True):
    """One line of a plot."""

    label: str
    """The node, link, client or key that was measured. It is safe to print."""
    points: tuple[tuple[int, int, float], ...]
    """(start, end, value), in wall milliseconds and in order. Time that no point covers is a gap."""


class Evidence(Struct, frozen=True):
    """One measured fact, and its course over time."""

    text: str
    title: str = ""
    """What the series measure, such as "sync time"."""
    unit: str = ""
    series: tuple[TimeSeries, ...] = ()
    """The subject of the finding first, then what it is compared with. May be empty."""
