"""The health of this node's disk.

Promises: a slow disk stays slow until a commit has proved it sound, and an idle node commits to find out. A
pause excuses an open commit only once. Never: writes to a disk that is nearly full. Input: heartbeat ticks,
and the turns that have waited for reads.

    sound ── a commit waits for `SICK_MS` ──► sick     a test commit follows `DISK_TEST_MS` without a commit,
          ◄── one takes a quarter of that ───          or `DISK_RETEST_MS` while the disk is sick
"""

from __future__ import annotations

from collections import deque

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.protocol.types import Millis

DISK_TEST = "disk-test"
"""The fact that a test commit writes. It is empty, so nothing of it is kept."""


class SlowReads:
    """The share of its time in which the loop has lately been blocked by single reads."""

    def __init__(self) -> None:
        self._waits: deque[tuple[Millis, Millis]] = deque()
        """When each turn ended, and how long it was blocked."""
        self._last_at: Millis = 0
        self.percent = 0
        """The highest share since the reads became slow; 0 while they are not."""

    def on_blocked(self, now: Millis, blocked_ms: Millis) -> None:
        """A turn has waited. One long wait counts for little, because it may not come again."""
        self._waits.append((now, min(blocked_ms, config.SICK_MS)))

    def update(self, now: Millis) -> None:
        """Reads are slow until they have been quick for a while, because clients pass a sick node by."""
        while self._waits and self._waits[0][0] < now - config.SLOW_READS_WINDOW_MS:
            self._waits.popleft()
        percent = int(100 * sum(ms for _, ms in self._waits) / config.SLOW_READS_WINDOW_MS)
        if percent >= config.QUICK_READS_PERCENT:
            self._last_at = now
        if percent >= config.SLOW_READS_PERCENT:
            self.percent = min(100, max(self.percent, percent))
        elif now - self._last_at >= config.SLOW_READS_FOR_MS:
            self.percent = 0

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert not 0 < self.percent < config.SLOW_READS_PERCENT, f"{self.percent} % count as slow"


class DiskHealth:
    """What one node knows of its disk, as of the last `update`."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._stalls = local.activity.stalls
        self._excused_at: Millis = 0
        """No earlier time is held against the disk."""
        self._reading_at: Millis = 0
        """When this node last read its sockets."""
        self._durable = 0
        """The last turn whose commit is taken into account."""
        self._committed_at: Millis = 0
        self._waits: deque[Millis] = deque(maxlen=config.SLOW_COMMITS_KEPT)
        """Those of the last commits since the disk was proved sound. The longest counts, because a write
        also waits for any part of the commit before its own."""
        self.reads = SlowReads()
        self.commit_wait_ms: Millis = 0
        self.troubled_at: Millis | None = None
        """When the disk was last found sick."""

    @property
    def wait_ms(self) -> Millis:
        """How long a request would wait for this disk."""
        return max(self.commit_wait_ms, config.SLOW_READS_MS if self.reads.percent else 0)

    def on_resumed(self, now: Millis) -> None:
        """The node goes on after a pause or a long turn. Slow reads cause one after the other, so a commit
        that is still open at the second was not held up by the first.
        """
        commits = self._stalls.commits
        if not commits or commits[0][1] >= self._excused_at:
            self._excused_at = now

    def on_reading(self, now: Millis) -> None:
        """The node reads its sockets."""
        self._reading_at = now

    def update(self, now: Millis) -> None:
        """Judge the disk, and test it if nothing else has."""
        local = self._local
        if local.outbox.durable > self._durable:
            self._durable = local.outbox.durable
            self._committed_at = now
            self._note_commit()
        self.reads.update(now)
        self.commit_wait_ms = max([self._stalls.open_ms(since=self._excused_at), *self._waits])
        # A node that has not read for long waits for the flush of its table, which no commit shows.
        deaf_ms = now - max(self._reading_at, self._excused_at)
        if deaf_ms >= config.FRONT_TIMEOUT_MS:
            self.commit_wait_ms = max(self.commit_wait_ms, deaf_ms)
        if self.wait_ms >= config.SICK_MS:
            self.troubled_at = now
        self._test(now)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self._durable <= self._local.outbox.durable, "a commit has proved the disk early"
        self.reads.check_invariants()

    def _note_commit(self) -> None:
        last = self._stalls.last
        took_ms = last.ended - last.began if last.turn == self._durable else 0
        if 4 * took_ms < max(self._waits, default=0):
            self._waits.clear()
        waited_ms = max(0, last.ended - max(last.began, self._excused_at))
        # As for an open commit: on a busy machine the meters may not tell who has held up a long one.
        if took_ms and (last.disk_was_slow or waited_ms >= config.FRONT_TIMEOUT_MS):
            self._waits.append(waited_ms)

    def _test(self, now: Millis) -> None:
        is_sick = self.commit_wait_ms >= config.SICK_MS
        period_ms = config.DISK_RETEST_MS if is_sick else config.DISK_TEST_MS
        if self._stalls.commits or now - self._committed_at < period_ms:
            return
        if self._local.store.fullness:
            self._waits.clear()  # nothing could prove it sound
        else:
            self._local.outbox.note(DISK_TEST, b"")
