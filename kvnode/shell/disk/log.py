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
Facts do not go to the table: they are saved beside the log before it is trimmed.
"""

from __future__ import annotations

import sqlite3
import time
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import msgspec

from kvnode import config
from kvnode.core.values.store import GONE, Aside
from kvnode.core.values.versions import Held
from kvnode.shell.disk.directory import FACTS, LOG_PAGE_BYTES, open_to_read, read_meta
from kvnode.shell.disk.format import (
    Damaged,
    LogRow,
    SavedFacts,
    decode_batch,
    encode_batch,
    encode_meta,
    is_sound,
)
from kvnode.shell.disk.memtable import aside_bytes
from kvnode.shell.disk.space import DiskSpace, SpaceWait
from kvnode.shell.disk.worker import CHECKPOINT, StatementResult, Worker
from kvnode.shell.store import WAY_OUT, DiskFull, StoreFailed
from kvnode.shell.synctimer import SyncTimer
from kvnode.shell.wake import Wake

COMMIT_NS_MAX = config.COMMIT_S_MAX * 1_000_000_000
STALL_NS = config.STALL_MS * 1_000_000
"""Most time that counts between two looks at a commit. If more has passed, this process itself
stood still (SIGSTOP)."""


SAVE_META = "INSERT OR REPLACE INTO meta VALUES (?, ?)"


class LogReader:
    """One state of a log, as a context. All of it raises `StoreFailed`."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._connection = open_to_read(path)
        self._connection.execute("PRAGMA wal_autocheckpoint=0")
        self._connection.execute("BEGIN")

    def __enter__(self) -> LogReader:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        self._connection.close()
        if isinstance(error, sqlite3.Error | ValueError):
            raise StoreFailed(f"{self._path} cannot be read ({error}). {WAY_OUT}") from error

    def saved_facts(self) -> SavedFacts | None:
        """None in a log that is new, or of format 4 or older."""
        saved = read_meta(self._connection, FACTS)
        return None if saved is None else msgspec.msgpack.decode(saved, type=SavedFacts)

    def check_ends(self, mark: int, logged: int) -> None:
        """Refuse a log that cannot be the one from which a table was filled. The table has all batches
        up to `mark`, and something of those up to `logged`.
        """
        execute = self._connection.execute
        first, last = execute("SELECT min(n), max(n) FROM log").fetchone()
        if first is None or last is None:
            if logged:
                raise self._hole(f"it is empty, but the table holds batches up to {logged}")
        elif first > mark + 1:
            raise self._hole(f"it begins with batch {first}, the table ends with {mark}")
        elif last < logged:
            raise self._hole(
                f"it ends with batch {last}, but the table holds batches up to {logged}"
            )
        for number, batch in execute("SELECT n, batch FROM log WHERE n <= ?", (mark,)):
            if not is_sound(number, batch):  # it may be a later batch under another number
                raise self._hole(f"batch {number} fails its checksum")

    def batches(self, after: int) -> Iterator[tuple[int, int, LogRow]]:
        """Number, size and content of each later batch."""
        rows = self._connection.execute("SELECT n, batch FROM log WHERE n > ? ORDER BY n", (after,))
        for expected, (number, row) in enumerate(rows, after + 1):
            if number != expected:
                raise self._hole(f"batch {expected} is missing")
            try:
                batch = decode_batch(number, row)
            except Damaged as error:
                raise self._hole(f"in batch {number}, {error}") from error
            yield number, len(row), batch

    def _hole(self, what: str) -> StoreFailed:
        return StoreFailed(f"there is a gap in the commit log {self._path}: {what}. {WAY_OUT}")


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
        self.unsaved: SavedFacts | None = None
        """The facts of the last flush, until they are durable."""
        self._saving: StatementResult | None = None
        self._save_at = 0.0
        self.appended_bytes = 0
        """Bytes of all batches that this process has written or replayed."""
        self._since_checkpoint = 0
        self._checkpoint: StatementResult | None = None
        """The last regular one, until its result is read."""
        self._pinned_bytes = 0
        self.queued_bytes = 0
        self.durable_turn = 0
        self.durable_batch = 0
        """The number of the last batch whose commit has returned."""
        self.syncs = SyncTimer()
        self._landed_ns = 0
        self.commits = 0
        self.commit_us = 0
        self.slow_commits = 0
        self._recent_us = self._usual_us = 0.0

    @property
    def idle(self) -> bool:
        """Whether nothing waits for the disk."""
        return not self._queued_turn and not self._flying_turn

    @property
    def between_batches(self) -> bool:
        """Whether every turn so far is in a batch up to `last_batch`."""
        return not self._queued_turn

    @property
    def last_batch(self) -> int:
        """The number of the last batch handed to the disk."""
        return self._next - 1

    # ---- opening ---------------------------------------------------------------------------

    def saved_facts(self) -> SavedFacts | None:
        """The facts as they were saved last, if they ever were. Raises `StoreFailed`."""
        with LogReader(self._path) as reader:
            return reader.saved_facts()

    def replay(self, after: int, logged: int) -> Iterator[tuple[int, LogRow]]:
        """Every batch after this one, in order. Raises `StoreFailed` when one is missing.

        `logged` is a batch by which everything in the table was durable in this log.
        """
        assert self.idle
        # Earlier batches may be here still, because of a crash or a late trim. They go with this one.
        self._sizes = deque([(after, 0)])
        self.appended_bytes = 0
        with LogReader(self._path) as reader:
            reader.check_ends(after, logged)
            for number, size, batch in reader.batches(after):
                self._sizes.append((number, size))
                self.appended_bytes += size
                yield number, batch
        self.durable_batch = self._sizes[-1][0]
        self._next = self.durable_batch + 1

    def bytes_up_to(self, mark: int) -> int:
        """The size of the replayed batches up to this one."""
        return sum(size for number, size in self._sizes if number <= mark)

    def remove_drops(self, number: int) -> None:
        """Rewrite a batch without the rows that it drops, before the replay. Raises `StoreFailed`."""
        with LogReader(self._path) as reader:
            reader.check_ends(number - 1, number)
            _, _, batch = next(reader.batches(number - 1))
        writes = {key: held for key, held in batch.writes.items() if held is not GONE}
        aside = batch.aside
        if aside is not None:
            registers = {key: register for key, register in aside.registers.items() if register}
            aside = Aside(aside.hints, aside.facts, registers)
        self._write_now(
            "REPLACE INTO log VALUES (?, ?)", number, encode_batch(number, writes, aside)
        )

    def note_now(self, facts: dict[str, bytes]) -> None:
        """Log facts outside any turn, and wait until they are durable. Raises `StoreFailed`."""
        assert self.idle
        batch = encode_batch(self._next, {}, Aside({}, facts))
        self._write_now("INSERT INTO log VALUES (?, ?)", self._next, batch)
        self._sizes.append((self._next, len(batch)))
        self.durable_batch = self._next
        self._next += 1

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
        self.syncs.began = self._flying_since / 1e6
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
        self._landed_ns = time.monotonic_ns()
        self._returned = True
        self._wake.ring()

    def poll(self) -> None:
        """Note a commit that has returned, and begin the next. Raises `StoreFailed`."""
        # `_returned` is read first. A failure is noted before it is set, so none can slip in
        # between.
        returned = self._returned
        if not returned or self._worker.failure:  # a worker that has just answered is alive
            self._worker.check()
        if self.unsaved is not None:
            self._save_facts(self.unsaved)
        if self._flying_turn and (self._result is None or (returned and self._result.full)):
            self._wait_for_room()
        elif returned:
            self._returned, self._flying = False, (0, b"")
            self.durable_turn, self._flying_turn = self._flying_turn, 0
            self.durable_batch = self._next - 1
            self.syncs.end(self._landed_ns / 1e6)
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
                raise self._worker.fail(f"a commit has not finished after {config.COMMIT_S_MAX} s")

    def _count_commit(self, took_us: int) -> None:
        self.commits = commits = self.commits + 1
        self.commit_us += took_us
        recent = (
            commits if commits < config.RECENT_COMMITS else config.RECENT_COMMITS
        )  # `min` is slower
        usual = commits if commits < config.USUAL_COMMITS else config.USUAL_COMMITS
        self._recent_us += (took_us - self._recent_us) / recent
        self._usual_us += (took_us - self._usual_us) / usual
        self.slow_commits += self._recent_us > config.SLOW_COMMIT_FACTOR * self._usual_us

    def _tidy(self) -> None:
        """Checkpoint, then trim a piece. This happens between commits: behind the acks of one,
        before the next.
        """
        if self._since_checkpoint > self._space.checkpoint_bytes:
            self._since_checkpoint = 0
            self._checkpoint = self._worker.begin(CHECKPOINT, (), lambda: None)
        sizes, size = self._sizes, 0
        while sizes and sizes[0][0] < self._trim_to and size < config.LOG_TRIM_BYTES:
            size += sizes.popleft()[1]
        if size:
            upto = sizes[0][0] if sizes else self._trim_to
            self._worker.run("DELETE FROM log WHERE n < ?", (min(upto, self._trim_to),))

    def pinned_bytes(self) -> int:
        """What a reader has kept the last checkpoint from copying. While there is any, a call
        begins another checkpoint, so that the figure also falls on an idle node.
        """
        checkpoint = self._checkpoint
        if checkpoint is not None and checkpoint.ended:
            _, frames, copied = checkpoint.rows[0] if checkpoint.rows else (0, 0, 0)
            self._pinned_bytes = (frames - copied) * LOG_PAGE_BYTES
            self._checkpoint = None
            if self._pinned_bytes:
                with suppress(StoreFailed):  # the next commit reports it
                    self._checkpoint = self._worker.begin(CHECKPOINT, (), lambda: None)
        return self._pinned_bytes

    def trim(self, facts: SavedFacts) -> None:
        """Save these facts, and then forget the batches before their mark, piece by piece."""
        assert facts.mark <= self.durable_batch
        self.unsaved, self._saving = facts, None
        self._save_facts(facts)

    def _save_facts(self, facts: SavedFacts) -> None:
        """Take the next step of that, without waiting for the disk."""
        if self._saving is None:
            if time.monotonic() >= self._save_at:
                self._sync("FULL")
                row = FACTS, encode_meta(FACTS, msgspec.msgpack.encode(facts))
                self._saving = self._worker.begin(SAVE_META, row, self._wake.ring)
        elif self._saving.ended:
            self.check()
            if self._saving.full:
                self._space.release(0, for_log=True)
                self._worker.run(CHECKPOINT)
                self._save_at = time.monotonic() + config.FULL_RETRY_S
            else:
                self._trim_to, self.unsaved = facts.mark, None
            self._saving = None

    # ---- the rest --------------------------------------------------------------------------

    def save_meta(self, name: str, value: bytes) -> None:
        """Keep a value beside the log. It is durable when this returns, and so is everything before
        it. Raises `StoreFailed`.
        """
        self._write_now(SAVE_META, name, encode_meta(name, value))

    def _write_now(self, sql: str, name: str | int, row: bytes) -> None:
        self._sync("FULL")
        try:
            self._worker.ask(sql, (name, row))
        except DiskFull:
            self._space.release(2 * len(row), for_log=True)
            self._worker.ask(sql, (name, row))

    def check(self) -> None:
        """Raise `StoreFailed` if anything has ever failed."""
        self._worker.check()

    def close(self, seconds: float) -> bool:
        """Close the file. False if its worker did not end in time."""
        return self._worker.close(seconds)
