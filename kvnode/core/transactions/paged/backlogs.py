"""Reads how far the consumer groups of streams in use are behind, for the node's history.

Promises: one read is under way at a time, and all streams get their turn. Never: locks a key, or adds
work to a client's request.
"""

from __future__ import annotations

from bisect import bisect_right

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.tasks.scheduler import NOBODY, Coroutine, Tasks
from kvnode.core.transactions.evaluator import Batch, Evaluator
from kvnode.core.transactions.paged.pagedreads import PagedReads
from kvnode.protocol.queues import READ_QUEUE, groups_in
from kvnode.protocol.redis.kinds import STREAM
from kvnode.protocol.transactions import KeyStep, Transact
from kvnode.protocol.types import EVENTUAL


class StreamBacklogs:
    """Those of the streams that one node writes."""

    def __init__(self, local: Local, tasks: Tasks, evaluator: Evaluator) -> None:
        self._local = local
        self._tasks = tasks
        self._reads = PagedReads(local, tasks.rids, evaluator)
        self._backlogs: dict[bytes, int] = {}
        self._last_key = b""
        self._is_reading = False

    def take(self) -> dict[bytes, int]:
        """Stored key -> lag plus pending entries of its slowest group, as read since the last call."""
        backlogs = self._backlogs
        self._backlogs = {}
        return backlogs

    def read_soon(self) -> None:
        """Read the next few streams, beginning in the next turn."""
        lengths = self._local.queues.lengths(STREAM)
        keys = sorted(key for key in lengths if lengths[key] >= config.SAMPLE_STREAM_ENTRIES_MIN)
        if self._is_reading or not keys:
            return
        self._is_reading = True
        first = bisect_right(keys, self._last_key)
        self._local.outbox.soon(self._start, (keys[first:] + keys[:first])[: config.SAMPLE_QUEUES])

    def _start(self, keys: list[bytes]) -> None:
        self._tasks.start(self._read_all(keys), NOBODY, of_transaction=False)

    def _read_all(self, keys: list[bytes]) -> Coroutine[None]:
        try:
            for key in keys:
                self._last_key = key
                yield from self._read(key)
        finally:
            self._is_reading = False

    def _read(self, key: bytes) -> Coroutine[None]:
        """A read that fails leaves a gap in the figures."""
        request = Transact(0, (KeyStep(key, READ_QUEUE),), 0, read_mode=EVENTUAL, r=1)
        batch = Batch([(self._local.me, request)], has_scripts=False)
        match (yield from self._reads.read(batch, [key])):
            case (bytes(packed),):
                if groups := groups_in(packed):
                    self._backlogs[key] = max(group.unfinished for group in groups)
