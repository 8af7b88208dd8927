"""The commit log: one row a group commit, one commit in flight at a time.

Promises: a batch counts as durable only when its commit has returned; turns that arrive while a
commit is in flight share the next one; a replay is in order and complete, or the directory is
refused. Turns with facts or registers are synced at every durability, because those are promises
and votes; all earlier turns are synced with them. Never: blocks the loop on the disk, or forgets a
failure. A batch that finds no room stays in flight, and is sent again until it does.

    append(5) ─► in flight ─────────────► durable_turn = 5
    append(6) ─► waits ┐
    append(7) ─► waits ┴─► in flight, one row, one fsync ─► durable_turn = 7

When the log is trimmed, the last batch that the table holds stays. So a log that was lost, cut, or
taken from another time does not join on to the table, and the next start notices.
"""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from pathlib import Path

from kvnode import config
from kvnode.core.values.store import Aside
from kvnode.core.values.versions import Held
from kvnode.shell.disk.directory import LOG_PAGE_BYTES, WAY_OUT, open_to_read
from kvnode.shell.disk.format import (
    Damaged,
    LogRow,
    decode_batch,
    encode_batch,
    encode_meta,
    is_sound,
)
from kvnode.shell.disk.memtable import aside_bytes
from kvnode.shell.disk.space import DiskSpace, SpaceWait
from kvnode.shell.disk.worker import CHECKPOINT, StatementResult, Worker
from kvnode.shell.store import DiskFull, StoreFailed
from kvnode.shell.wake import Wake

COMMIT_NS_MAX = config.COMMIT_S_MAX * 1_000_000_000
STALL_NS = config.STALL_MS * 1_000_000
"""Most time that counts between two looks at a commit. If more has passed, this process itself
stood still (SIGSTOP)."""


class CommitLog:
    """The log of one data directory."""

    def __init__(self, path: Path, synchronous: str, wake: Wake, space: DiskSpace) -> None:
        self._space = space
        self._path = path
        self._worker = Worker(path, synchronous, autocommit=True)
        self._usual = self._level = synchronous
        self._queued_votes = False
        self._wake = wake
        self._next = 1
        self._queued: dict[bytes, Held] = {}
        self._queued_is_ours = False
        self._queued_aside: Aside | None = None
        self._queued_turn = 0
        """The last turn that waits for the disk; 0 when none does. Such a turn may have no writes.
        """
        self._flying_turn = 0
        self._flying_since = self._looked = self._waited = 0
        self._returned = False
        self._flying: tuple[int, bytes] = (0, b"")
        self._result: StatementResult | None = None
        """Of the last attempt at the batch in flight; None while it waits for room."""
        self._space_wait: SpaceWait | None = None
        self._again_at = 0.0
        self._gathering = False
        self._sizes: deque[tuple[int, int]] = deque()
        """Number and bytes of each batch in the log."""
        self._trim_to = 0
        self.appended_bytes = 0
        """Bytes of all batches that this process has written or replayed."""
        self._since_checkpoint = 0
        self.queued_bytes = 0
        self.durable_turn = 0
        self.durable_batch = 0
        """The number of the last batch whose commit has returned."""
        self.commits = 0
        self.commit_us = 0
        self.slow_commits = 0
        self._recent_us = self._usual_us = 0.0

    @property
    def idle(self) -> bool:
        """Whether nothing waits for the disk."""
        return not self._queued_turn and not self._flying_turn

    @property
    def last_batch(self) -> int:
        """The number of the last batch handed to the disk."""
        return self._next - 1

    # ---- opening ---------------------------------------------------------------------------

    def replay(self, mark: int, logged: int, apply: Callable[[LogRow], object]) -> None:
        """Apply every batch after the table's mark, in order. Raises `StoreFailed` when one is
        missing.

        `logged` is a batch by which everything in the table was durable in this log. During a
        flush, and after it, the table holds more than the mark says.
        """
        connection = open_to_read(self._path)
        try:
            connection.execute("PRAGMA wal_autocheckpoint=0")
            self._check_ends(
                mark,
                max(mark, logged),
                *connection.execute("SELECT min(n), max(n) FROM log").fetchone(),
            )
            for number, batch in connection.execute(
                "SELECT n, batch FROM log WHERE n <= ?", (mark,)
            ):
                # It may be a later batch under another number.
                if not is_sound(number, batch):
                    raise self._hole(f"batch {number} fails its checksum")
            expected = mark + 1
            for number, batch in connection.execute(
                "SELECT n, batch FROM log WHERE n > ? ORDER BY n", (mark,)
            ):
                if number != expected:
                    raise self._hole(f"batch {expected} is missing")
                try:
                    apply(decode_batch(number, batch))
                except Damaged as error:
                    raise self._hole(f"of batch {number}, {error}") from error
                self._sizes.append((number, len(batch)))
                self.appended_bytes += len(batch)
                expected += 1
        finally:
            connection.close()
        self._next = expected
        self.durable_batch = expected - 1
        # Batches up to the mark may be here still, because of a crash or a late trim. They go with
        # the next one.
        self._sizes.appendleft((mark, 0))

    def _check_ends(self, mark: int, logged: int, first: int | None, last: int | None) -> None:
        """Refuse a log that cannot be the one from which the table was filled."""
        if first is None or last is None:
            if logged:
                raise self._hole(f"it is empty, but the table holds batches up to {logged}")
        elif first > mark + 1:
            raise self._hole(f"it begins with batch {first}, the table ends with {mark}")
        elif last < logged:
            raise self._hole(
                f"it ends with batch {last}, but the table holds batches up to {logged}"
            )

    def _hole(self, what: str) -> StoreFailed:
        return StoreFailed(f"there is a hole in the log {self._path}: {what}. {WAY_OUT}")

    # ---- writing ---------------------------------------------------------------------------

    def append(self, turn: int, writes: dict[bytes, Held], aside: Aside | None) -> None:
        """Make a turn durable: now if the disk is free, otherwise together with others."""
        if aside is not None:
            self._queue_aside(aside)
        if not self._queued_turn:
            self._queued, self._queued_is_ours = writes, False
        else:
            if not self._queued_is_ours:  # the core still reads the dict that it handed over
                self._queued, self._queued_is_ours = dict(self._queued), True
            self._queued.update(writes)
        self._queued_turn = turn
        if not self._flying_turn:
            self._fly()
        else:
            self.check()
            self.queued_bytes += sum(len(key) + len(held.blob) for key, held in writes.items())

    def gather(self, more: bool) -> None:
        """While `more` may be appended at once, `poll` begins no commit. Raises `StoreFailed`."""
        self._gathering = more
        if not more and self._queued_turn and not self._flying_turn:
            self._fly()

    def _queue_aside(self, aside: Aside) -> None:
        if self._queued_aside is None:
            # Our own, for the core may still read the one that it handed over.
            self._queued_aside = Aside({}, {})
        self._queued_aside.hints.update(aside.hints)
        self._queued_aside.facts.update(aside.facts)
        self._queued_aside.registers.update(aside.registers)
        self._queued_votes = self._queued_votes or bool(aside.facts or aside.registers)
        if self._flying_turn:
            self.queued_bytes += aside_bytes(aside)

    def _fly(self) -> None:
        batch = encode_batch(self._next, self._queued, self._queued_aside)
        self._flying_turn, self._queued_turn = self._queued_turn, 0
        self._queued, self._queued_aside, self.queued_bytes = {}, None, 0
        self._flying_since = self._looked = time.monotonic_ns()
        self._waited = 0
        self._sync("FULL" if self._queued_votes else self._usual)
        self._queued_votes = False
        self._flying, self._space_wait = (self._next, batch), None
        self._insert()
        self._sizes.append((self._next, len(batch)))
        self.appended_bytes += len(batch)
        # The WAL grows by the batch's pages, the last of them cut short, and the page above them.
        # Once it has its full size it is overwritten from the start, and a sync need not record a
        # longer file.
        self._since_checkpoint += len(batch) + 2 * LOG_PAGE_BYTES
        self._next += 1

    def _insert(self) -> None:
        # One statement is one transaction, and one hop to the worker's thread.
        self._result = self._worker.begin(
            "INSERT INTO log VALUES (?, ?)", self._flying, self._landed
        )

    def _wait_for_room(self) -> None:
        """Send the batch in flight again, once there may be room. Raises `StoreFailed`."""
        if self._result is not None:
            self._returned, self._result = False, None
            self._space_wait = self._space_wait or SpaceWait(self._space, for_log=True)
            try:
                pause_s = self._space_wait.pause_s(self._worker.no_room(), len(self._flying[1]))
            except StoreFailed as error:
                self._worker.failure = str(error)
                raise
            self._again_at = time.monotonic() + pause_s
        if time.monotonic() >= self._again_at:
            # With these two the batch may fit into the files as they are.
            self._worker.run(CHECKPOINT)
            self._worker.run("DELETE FROM log WHERE n < ?", (self._trim_to,))
            self._looked, self._waited = time.monotonic_ns(), 0
            self._insert()

    def _sync(self, level: str) -> None:
        """Set what the next commits wait for."""
        if level != self._level:
            self._level = level
            self._worker.run(f"PRAGMA synchronous={level}")

    def _landed(self) -> None:
        """Note that a commit has returned. Runs on the worker's thread."""
        self._returned = True
        self._wake.ring()

    def poll(self) -> None:
        """Note a commit that has returned, and begin the next. Raises `StoreFailed`."""
        # `_returned` is read first. A failure is noted before it is set, so none can slip in
        # between.
        returned = self._returned
        self.check()
        if self._flying_turn and (self._result is None or (returned and self._result.full)):
            self._wait_for_room()
        elif returned:
            self._returned, self._flying = False, (0, b"")
            self.durable_turn, self._flying_turn = self._flying_turn, 0
            self.durable_batch = self._next - 1
            self._count_commit((time.monotonic_ns() - self._flying_since) // 1000)
            self._tidy()
            if self._queued_turn and not self._gathering:
                self._fly()
        elif not self._flying_turn:
            self._tidy()
        else:
            now = time.monotonic_ns()
            self._waited += min(now - self._looked, STALL_NS)
            self._looked = now
            if self._waited > COMMIT_NS_MAX:
                raise self._worker.fail(f"a commit has not returned for {config.COMMIT_S_MAX} s")

    def _count_commit(self, took_us: int) -> None:
        self.commits = commits = self.commits + 1
        self.commit_us += took_us
        self._recent_us += (took_us - self._recent_us) / min(commits, config.RECENT_COMMITS)
        self._usual_us += (took_us - self._usual_us) / min(commits, config.USUAL_COMMITS)
        self.slow_commits += self._recent_us > config.SLOW_COMMIT_FACTOR * self._usual_us

    def _tidy(self) -> None:
        """Checkpoint, then trim a piece. This happens between commits: behind the acks of one,
        before the next.
        """
        if self._since_checkpoint > self._space.checkpoint_bytes:
            self._since_checkpoint = 0
            self._worker.run(CHECKPOINT)
        sizes, size = self._sizes, 0
        while sizes and sizes[0][0] < self._trim_to and size < config.LOG_TRIM_BYTES:
            size += sizes.popleft()[1]
        if size:
            upto = sizes[0][0] if sizes else self._trim_to
            self._worker.run("DELETE FROM log WHERE n < ?", (min(upto, self._trim_to),))

    def trim(self, mark: int) -> None:
        """Forget the batches before this one, piece by piece, because the table holds them."""
        assert mark <= self.durable_batch
        self._trim_to = mark

    # ---- the rest --------------------------------------------------------------------------

    def save_meta(self, name: str, value: bytes) -> None:
        """Keep a value beside the log. It is durable when this returns, and so is everything before
        it. Raises `StoreFailed`.
        """
        self._sync("FULL")
        row = name, encode_meta(name, value)
        try:
            self._worker.ask("INSERT OR REPLACE INTO meta VALUES (?, ?)", row)
        except DiskFull:
            self._space.release(2 * len(value), for_log=True)
            self._worker.ask("INSERT OR REPLACE INTO meta VALUES (?, ?)", row)

    def check(self) -> None:
        """Raise `StoreFailed` if anything has ever failed."""
        self._worker.check()

    def close(self, seconds: float) -> bool:
        """Close the file. False if its worker did not end in time."""
        return self._worker.close(seconds)
