"""A histogram of latencies with a fixed size and a known error, in the manner of HdrHistogram.

Promises: each recorded value is reported within 1.6 % (64 buckets for each doubling). Merging two
histograms loses nothing. Never: grows with the number of values, or allocates when recording.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from itertools import accumulate
from operator import sub

SUB_BITS = 6
SUB = 1 << SUB_BITS
MAX_US = 1 << 31
"""About 36 minutes. Longer values count as this."""
BUCKETS = (31 - SUB_BITS + 1) * SUB + SUB
COARSE = 4
"""Buckets for each doubling in a report: there a value is told within 25 %."""


class Histogram:
    """Counts of values in whole microseconds."""

    __slots__ = ("_counts", "max_us", "total")

    def __init__(self) -> None:
        self._counts = [0] * BUCKETS
        self.total = 0
        self.max_us = 0

    def record(self, us: int, times: int = 1) -> None:
        """Count a value. A negative one counts as zero."""
        # Once for each request, so it compares by hand: `min` and `max` would cost more than the rest.
        if us > MAX_US:
            us = MAX_US
        if us < SUB:
            index = us if us > 0 else 0
        else:
            exponent = us.bit_length() - SUB_BITS - 1
            index = (exponent << SUB_BITS) + (us >> exponent)
        self._counts[index] += times
        self.total += times
        if us > self.max_us:
            self.max_us = us

    def add(self, other: Histogram) -> None:
        """Add all counts of another histogram."""
        self._counts = [a + b for a, b in zip(self._counts, other._counts, strict=True)]
        self.total += other.total
        self.max_us = max(self.max_us, other.max_us)

    def coarse(self) -> tuple[int, ...]:
        """The counts by quarters of a doubling, up to the last that is not 0. Reports use them, for
        they are short.
        """
        counts, step = self._counts, SUB // COARSE
        end = min(BUCKETS, max(1, self.max_us.bit_length() - SUB_BITS + 1) * SUB)
        found = [sum(counts[i : i + step]) for i in range(0, end, step)] if self.total else []
        while found and not found[-1]:
            found.pop()
        return tuple(found)

    def cumulative(self, bounds_us: Sequence[int]) -> tuple[list[int], int]:
        """How many values are at most each of these ascending bounds, and the sum of all values."""
        counts, total_us = [0] * (len(bounds_us) + 1), 0
        for index, count in enumerate(self._counts):
            if count:
                middle = (_upper_us(index - 1) + 1 + _upper_us(index)) // 2
                counts[bisect_left(bounds_us, middle)] += count
                total_us += middle * count
        return list(accumulate(counts[:-1])), total_us

    def copy(self) -> Histogram:
        """What has been counted so far, for `since`."""
        found = Histogram()
        found._counts, found.total, found.max_us = self._counts.copy(), self.total, self.max_us
        return found

    def since(self, earlier: Histogram) -> Histogram:
        """The values that were recorded after `earlier` was copied from this histogram."""
        found = Histogram()
        if self.total != earlier.total:
            found._counts = list(map(sub, self._counts, earlier._counts))
        found.total = self.total - earlier.total
        assert found.total >= 0, "a copy has counted no more than what it was copied from"
        # Which of the new values was the largest is not known. None is above `max_us`.
        found.max_us = self.max_us
        return found

    def clear(self) -> None:
        """Set all counts to zero."""
        self._counts = [0] * BUCKETS
        self.total = 0
        self.max_us = 0

    def percentiles_ms(self, percents: Iterable[float]) -> list[float | None]:
        """The value in ms at each of these ascending percentiles; None when there are no values."""
        if not self.total:
            return [None for _ in percents]
        found: list[float | None] = []
        seen = list(accumulate(self._counts))
        for percent in percents:
            rank = max(1, -(-self.total * percent // 100))
            upper = _upper_us(bisect_left(seen, rank))
            found.append(min(upper, self.max_us) / 1000)
        return found


def coarse_percentiles_ms(counts: Sequence[int], percents: Iterable[float]) -> list[float | None]:
    """Percentiles, ascending, of counts that `coarse` gave, or of the difference of two such
    counts.
    """
    total = sum(counts)
    found: list[float | None] = []
    seen, place = 0, -1
    for percent in percents:
        rank = max(1, -(-total * percent // 100))
        while total and seen < rank:
            place += 1
            seen += counts[place]
        step = SUB // COARSE
        found.append(_upper_us(place * step + step - 1) / 1000 if total else None)
    return found


def coarse_counts(counts: Sequence[int], bounds_ms: Sequence[float]) -> list[int]:
    """Counts that `coarse` gave, in fewer classes: up to each of these bounds, and above the last."""
    found, step = [0] * (len(bounds_ms) + 1), SUB // COARSE
    for place, count in enumerate(counts):
        # By the middle of a bucket, whose ends are at most an eighth away.
        found[bisect_left(bounds_ms, _upper_us(place * step + step // 2) / 1000)] += count
    return found


def _upper_us(index: int) -> int:
    """The largest value that falls into a bucket."""
    if index < 2 * SUB:
        return index
    exponent = (index >> SUB_BITS) - 1
    return (((index & (SUB - 1)) + SUB + 1) << exponent) - 1
