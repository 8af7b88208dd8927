"""The durations of a log's commits.

Promises: a commit ends when its thread says so, however late the loop notices.
Never: grows with the number of commits.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Reversible
from typing import TypeAlias

from kvnode import config
from kvnode.protocol.measurements import Timing
from kvnode.protocol.types import Millis

Interval: TypeAlias = tuple[Millis, Millis]


def overlap_ms(intervals: Reversible[Interval], began: Millis, ended: Millis) -> float:
    """How much of this time some ascending, disjoint intervals cover."""
    covered = 0.0
    for start, end in reversed(intervals):
        if end <= began:
            break
        covered += max(0.0, min(end, ended) - max(start, began))
    return covered


class SyncTimer:
    """Times one commit after the other. Only the loop's thread calls it."""

    def __init__(self) -> None:
        self.began: Millis = 0.0
        """Of the commit under way; 0 while none is."""
        self.recent: deque[Interval] = deque(maxlen=config.SPANS_KEPT)
        self._slow: deque[Interval] = deque(maxlen=config.SPANS_KEPT)
        self._taken_until: Millis = 0.0
        self._count = 0
        self._total_ms = 0.0
        self._max_ms = 0.0
        """These three are of the commits that are too short to contain a pause."""

    def end(self, now: Millis) -> None:
        """The commit under way has returned."""
        took = now - self.began
        self.recent.append((self.began, now))
        self.began = 0.0
        if took >= config.PAUSE_MS:
            self._slow.append(self.recent[-1])
            return
        self._count += 1
        self._total_ms += took
        if took > self._max_ms:
            self._max_ms = took

    def slow_ms(self, began: Millis, now: Millis) -> float:
        """The time since `began` that slow commits have taken, the one under way included."""
        covered = overlap_ms(self._slow, began, now)
        if self.began and now - self.began >= config.PAUSE_MS:
            covered += now - max(self.began, began)
        return covered

    def pending_ms(self, now: Millis, pauses: Reversible[Interval]) -> float:
        """The age of the commit under way, without the pauses of the process."""
        if not self.began:
            return 0.0
        return max(0.0, now - self.began - overlap_ms(pauses, self.began, now))

    def take(self, pauses: Reversible[Interval]) -> Timing:
        """The commits since the last call, without the pauses of the process."""
        slow = [
            ended - began - overlap_ms(pauses, began, ended)
            for began, ended in self._slow
            if ended > self._taken_until
        ]
        if slow:
            self._taken_until = self._slow[-1][1]
        longest = max([self._max_ms, *slow])
        timing = Timing.of(self._count + len(slow), self._total_ms + sum(slow), longest)
        self._count = 0
        self._total_ms = 0.0
        self._max_ms = 0.0
        return timing
