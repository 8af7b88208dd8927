"""Disk space: how full a node's disk is, and the reserve file that keeps it running on a full one.

Promises: `fullness` rises while the writes that were accepted still fit. When another program takes
the last byte, the reserve gives room for deletes and for a start. Never: holds data in the reserve.

    free bytes ──┬─ headroom ─────┬─ half of it ──────┬─ 0, and the reserve is used up
      ROOMY      │  FULL          │  OVERFULL         │  EXHAUSTED          (`core/admission/diskfull.py`)

The loop and the flusher both call it. See docs/internals/storage.md "A full disk".
"""

from __future__ import annotations

import contextlib
import os
import threading
import time
from functools import cached_property
from pathlib import Path

from kvnode import config
from kvnode.core.values.store import EXHAUSTED, FULL, OVERFULL, ROOMY
from kvnode.shell.store import DiskFull, StoreFailed

RESERVE = "reserve"


class DiskSpace:
    """The file system of one data directory."""

    def __init__(self, path: Path, headroom_bytes: int) -> None:
        """Raises `OSError`. On a full disk it frees the reserve, so that the files can be opened."""
        self._path, self._file = path, path / RESERVE
        stat = os.statvfs(path)
        total = stat.f_blocks * stat.f_frsize
        self.headroom = min(headroom_bytes, total // config.HEADROOM_SHARE)
        self._reserve_max = min(config.RESERVE_BYTES, self.headroom // 2)
        self._reserve = self._file.stat().st_size if self._file.exists() else 0
        self._lock = threading.Lock()
        self._refill_at = 0.0
        self.reusable = 0
        """Bytes that are free inside a table that cannot shrink. The flusher keeps this current."""
        self.fullness = ROOMY
        self.free = self.free_bytes()
        if self.free < self.headroom // 2:
            self._shrink(0)

    @cached_property
    def checkpoint_bytes(self) -> int:
        """How much the log's WAL may hold, so that the reserve can take a checkpoint of it."""
        return min(
            config.LOG_CHECKPOINT_BYTES, self._reserve_max // 4 or config.LOG_CHECKPOINT_BYTES
        )

    def free_bytes(self, folder: Path | None = None) -> int:
        """Bytes that can still be written here, or in this folder, without the reserve."""
        stat = os.statvfs(folder or self._path)
        return stat.f_bavail * stat.f_frsize

    def spare_bytes(self) -> int:
        """The free bytes that the reserve will not take back."""
        return self.free_bytes() - max(0, self._reserve_max - self._reserve)

    def look(self, to_come: int, live_bytes: int) -> None:
        """Measure the disk. to_come: the bytes that the table will need without any further write."""
        near = self.free < config.RESERVE_FROM_HEADROOMS * self.headroom
        if near or live_bytes >= config.RESERVE_FROM_BYTES:
            self._refill()
        self.free = free = self.free_bytes()
        room = free - to_come + (self.reusable if free >= self.headroom // 8 else 0)
        # A little more is needed to go on than to stop, or each flush would change the answer.
        enough = self.headroom + (self.headroom // 4 if self.fullness else 0)
        if not self.headroom or room >= enough:
            self.fullness = ROOMY
        elif free + self._reserve < self._reserve_max // 8:
            self.fullness = EXHAUSTED
        else:
            self.fullness = FULL if room >= self.headroom // 2 else OVERFULL

    def release(self, wanted: int, *, for_log: bool) -> bool:
        """Free a piece of the reserve, because a write found no room. False if none is left.

        The second half is for the log alone: without it nothing could be deleted.
        """
        with self._lock:
            self.postpone_refill()
            floor = 0 if for_log else self._reserve_max // 2
            if self._reserve <= floor:
                return False
            self._shrink(max(floor, self._reserve - max(wanted, config.RESERVE_PIECE_BYTES)))
            return True

    def postpone_refill(self) -> None:
        """Leave the free bytes to a write that is about to need them."""
        self._refill_at = time.monotonic() + config.RESERVE_REFILL_S

    def _shrink(self, size: int) -> None:
        with contextlib.suppress(OSError):  # somebody has removed it, which has freed it all
            os.truncate(self._file, size)
        self._reserve = size

    def _refill(self) -> None:
        """Take back what was released, as far as there is room: others may take it otherwise."""
        if self._reserve >= self._reserve_max or time.monotonic() < self._refill_at:
            return
        with self._lock, contextlib.suppress(OSError), self._file.open("ab") as file:
            more = self.free_bytes() - config.RESERVE_PIECE_BYTES
            size = min(self._reserve_max, self._reserve + more)
            if size > self._reserve:
                _allocate(file.fileno(), size)
                self._reserve = size


def _allocate(descriptor: int, size: int) -> None:
    """Make a file so long, with blocks behind all of it."""
    if hasattr(os, "posix_fallocate"):
        os.posix_fallocate(descriptor, 0, size)
    else:
        os.write(descriptor, bytes(max(0, size - os.fstat(descriptor).st_size)))


class SpaceWait:
    """One write that has found the disk full, and is tried again until there is room."""

    def __init__(self, space: DiskSpace, *, for_log: bool) -> None:
        self._space = space
        self._for_log = for_log
        self._unexplained = 0

    def pause_s(self, error: DiskFull, wanted: int) -> float:
        """Make room if possible. How long to wait before the next attempt.

        Raises `StoreFailed` if the disk keeps refusing though it tells of room, as under a quota:
        no watermark could protect the node then.
        """
        roomy = self._space.free_bytes() > wanted + config.UNEXPLAINED_FREE_BYTES
        self._unexplained = self._unexplained + 1 if roomy else 0
        if self._unexplained >= config.UNEXPLAINED_FULL_MAX:
            raise StoreFailed(str(error)) from error
        released = roomy or self._space.release(wanted, for_log=self._for_log)
        return 0.0 if released else config.FULL_RETRY_S
