"""Rates of one node between two of its reports, and totals over several nodes. Pure functions.

Promises: the time between two reports is measured by the node's own uptime, so a late answer does
not distort a rate. Never: gives a rate across a restart or a long gap.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import zip_longest

from msgspec import Struct

from kvnode.protocol.histogram import coarse_percentiles_ms
from kvnode.protocol.reports import NodeReport

GAP_MS_MAX = 10_000
PERCENTS = (50, 99, 99.9)
ERRORS = ("failed_", "refused_")
UNSERVED = [
    prefix + error for prefix in ERRORS for error in ("unavailable", "indeterminate", "overloaded")
]
"""The counters of the errors that are no answer, as a conflict is."""


class LastReport(Struct, frozen=True):
    """The latest report of a node, and when it came."""

    report: NodeReport
    at_ms: int


class Rates(Struct, frozen=True, gc=False):
    """Rates per second; None where they are not known."""

    ops_s: float | None = None
    gets_s: float | None = None
    puts_s: float | None = None
    errors_s: float | None = None
    unserved_s: float | None = None
    repaired_s: float | None = None
    took: tuple[int, ...] = ()
    """A histogram of the latencies between the two reports, in the buckets of `Histogram.coarse`.
    """


def rates_of(before: LastReport | None, now: NodeReport, at_ms: int) -> Rates:
    """Compute the rates of a node between its last report and this one."""
    if before is None or before.report.boot != now.boot or at_ms - before.at_ms > GAP_MS_MAX:
        return Rates()
    old = before.report
    seconds = (now.uptime_ms - old.uptime_ms) / 1000
    if seconds <= 0:
        return Rates()

    def counted(name: str) -> float:
        return max(0, now.counters.get(name, 0) - old.counters.get(name, 0)) / seconds

    took = tuple(max(0, a - b) for a, b in zip_longest(now.took, old.took, fillvalue=0))
    wrong = sum(counted(name) for name in now.counters if name.startswith(ERRORS))
    mended = None
    if now.repair is not None and old.repair is not None:
        mended = max(0, now.repair.keys_repaired - old.repair.keys_repaired) / seconds
    return Rates(
        ops_s=sum(took) / seconds,
        gets_s=counted("gets"),
        puts_s=counted("puts"),
        errors_s=wrong,
        unserved_s=sum(map(counted, UNSERVED)),
        repaired_s=mended,
        took=took,
    )


def percentiles(rates: Sequence[Rates]) -> list[float | None]:
    """Return p50, p99 and p99.9 in ms over the requests of all these nodes."""
    sums = [sum(column) for column in zip_longest(*(rate.took for rate in rates), fillvalue=0)]
    return coarse_percentiles_ms(sums, PERCENTS)


def total(values: Iterable[float | None]) -> float | None:
    """Add the known values; None when none is known."""
    known = [value for value in values if value is not None]
    return sum(known) if known else None
