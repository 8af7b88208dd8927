"""The commits that have waited for the disk.

Promises: similar stalls that follow each other are kept as one. Never: blames the disk for a pause of
the process.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from kvnode import config
from kvnode.core.metering.instruments import Instruments, NodeState
from kvnode.protocol import activity as a
from kvnode.protocol.types import Millis, WallMillis


class LongCommit(NamedTuple):
    """A commit that took `DISK_STALL_MS` or more."""

    turn: int = 0
    began: Millis = 0
    ended: Millis = 0
    disk_was_slow: bool = False
    """False if it has waited for the process."""


class DiskStalls:
    """The last stalls of one node."""

    def __init__(self, node: NodeState, instruments: Callable[[], Instruments]) -> None:
        self._node = node
        self._instruments = instruments
        self.commits: deque[tuple[int, Millis]] = deque()
        """Turns whose writes are not durable yet, and when each began."""
        self._stalls: deque[a.DiskStall] = deque(maxlen=config.DISK_STALLS_KEPT)
        self.last = LongCommit()

    def committed(self, durable: int) -> None:
        """The writes up to this turn are durable, and the first of `commits` is among them."""
        commits = self.commits
        took = self._node.now - commits[0][1]
        while commits and commits[0][0] <= durable:
            commits.popleft()
        if took < config.DISK_STALL_MS:
            return
        now = self._node.now
        disk_was_slow = self._instruments().disk_was_slow(now - took, now)
        self.last = LongCommit(durable, now - took, now, disk_was_slow)
        if not disk_was_slow:
            return
        wall = self._node.cluster_wall
        stall = a.DiskStall(wall - took, wall, took)
        if self._stalls:
            last = self._stalls[-1]
            if stall.since_ms - last.until_ms < took and took / 2 <= last.commit_ms <= took * 2:
                stall = a.DiskStall(self._stalls.pop().since_ms, wall, last.commit_ms)
        self._stalls.append(stall)

    def open_ms(self, *, since: Millis) -> Millis:
        """How long the oldest open commit has waited for the disk. No time before `since` counts."""
        now = self._node.now
        began = max(self.commits[0][1], since) if self.commits else now
        if now - began < config.DISK_STALL_MS:
            return 0
        if now - began >= config.FRONT_TIMEOUT_MS or self._instruments().disk_was_slow(began, now):
            return now - began
        return 0

    def recent(self) -> tuple[a.DiskStall, ...]:
        """The past ones, and the commit that is under way."""
        wall = self._node.cluster_wall
        took = self._node.now - self.commits[0][1] if self.commits else 0.0
        if not self._instruments().disk_was_slow(self._node.now - took, self._node.now):
            return tuple(self._stalls)
        return (*self._stalls, a.DiskStall(wall - took, wall, took))

    def has_just_ended(self, wall: WallMillis) -> bool:
        """Whether a reply that leaves now may have waited for the last stall."""
        return bool(self._stalls) and wall - self._stalls[-1].until_ms < config.DISK_STALL_MS
