"""Keys in order for scans, beside a dict that has none.

Promises: a write costs one list append; a scan that nobody makes costs nothing; one page never
sorts more than a bounded number of keys. Never: knows a key twice, or forgets one.

    fresh   unsorted, as written          a page sorts up to `sort_max` of them into a run
    runs    sorted, each at least twice as long as the next, so there are few
    sealed  sorted, and never merged      who has a bounded number of keys sorts them as they come
"""

from __future__ import annotations

from bisect import bisect_left
from typing import NamedTuple

from kvnode import config

ABOVE_ALL = b"\xff" * (config.STORED_KEY_BYTES_MAX + 1)


class KeySpan(NamedTuple):
    """The keys from `low` up to but without `high`, and the direction in which they are read."""

    low: bytes
    high: bytes
    reverse: bool = False

    def beyond(self, key: bytes) -> KeySpan:
        """What is left to read after this key."""
        if self.reverse:
            return KeySpan(self.low, min(self.high, key), reverse=True)
        return KeySpan(max(self.low, key + b"\0"), self.high)

    def nearest(self, *ends: bytes) -> bytes:
        """Of the ends of some pages the one that comes first. An empty one is the end of the span."""
        return (max if self.reverse else min)(filter(None, ends), default=b"")


def span_after(after: bytes, prefix: bytes) -> KeySpan:
    """The keys above `after` that start with `prefix`."""
    return KeySpan(prefix, upper_bound(prefix) or ABOVE_ALL).beyond(after)


class KeyOrder:
    """The keys of one dict."""

    __slots__ = ("_runs", "_sealed", "_sort_max", "fresh")

    def __init__(self, sort_max: int) -> None:
        self._sort_max = sort_max
        self._runs: list[list[bytes]] = []
        self._sealed: list[list[bytes]] = []
        self.fresh: list[bytes] = []
        """Append here each key that is new to the dict."""

    def between(self, span: KeySpan, limit: int) -> list[bytes]:
        """The first `limit` keys of a span, in its direction."""
        self._sort_some()
        found = [key for key in self.fresh if span.low <= key < span.high]
        for run in (*self._sealed, *self._runs):
            start, stop = bisect_left(run, span.low), bisect_left(run, span.high)
            if span.reverse:
                start = max(start, stop - limit)
            found += run[start : min(stop, start + limit)]
        return sorted(found, reverse=span.reverse)[:limit]

    def seal(self) -> None:
        """Sort the fresh keys if there are many, so that no page has to look at each of them."""
        if len(self.fresh) >= self._sort_max:
            self._sealed.append(sorted(self.fresh))
            self.fresh.clear()

    def remove(self, key: bytes) -> None:
        """Take a key out that is in here. Not for the hot path: it may move many others."""
        for run in (*self._sealed, *self._runs):
            at = bisect_left(run, key)
            if at < len(run) and run[at] == key:
                del run[at]
                return
        self.fresh.remove(key)

    def _sort_some(self) -> None:
        if not self.fresh:
            return
        run = sorted(self.fresh[-self._sort_max :])
        del self.fresh[-self._sort_max :]
        runs = self._runs
        while runs and len(runs[-1]) < 2 * len(run):
            run = sorted(runs.pop() + run)  # two sorted runs: one comparison a key
        runs.append(run)


def upper_bound(prefix: bytes) -> bytes | None:
    """The first key after all that start with `prefix`; None where there is none."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,)) if stem else None
