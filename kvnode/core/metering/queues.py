"""Counts the elements that enter and leave lists and streams, by the writes that this node commits.

Promises: memory is bounded, however many there are. Never: reads a key, or changes what the node does.

The sample is one of keys: each write of a tracked key counts. While all places are taken, the least busy
keys make room once in each interval. The next writes take those places, so busy keys get one soonest.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from heapq import nlargest, nsmallest

from kvnode import config
from kvnode.core.functions.flows import QueueFlow
from kvnode.core.metering.instruments import NodeState
from kvnode.protocol.queues import (
    AskQueues,
    QueueInterval,
    QueueReport,
    QueueTraffic,
    WaitingClients,
)
from kvnode.protocol.redis.databases import STORED, split_key
from kvnode.protocol.redis.kinds import LIST


class TrackedQueue:
    """One list or stream."""

    __slots__ = ("intervals", "kind")

    def __init__(self, kind: int) -> None:
        self.kind = kind
        self.intervals: deque[QueueInterval] = deque(maxlen=config.QUEUE_INTERVALS)

    def moved_since(self, wall_ms: int) -> int:
        """The elements that have come or gone after this time."""
        return sum([each.added + each.removed for each in self.intervals if each.wall_ms > wall_ms])


class QueueMeter:
    """The tracked queues of one node."""

    def __init__(self, node: NodeState) -> None:
        self._node = node
        self._queues: dict[bytes, TrackedQueue] = {}
        self._replaced_at = float("-inf")

    def committed(self, flows: Iterable[QueueFlow]) -> None:
        """A write with these flows has taken effect."""
        wall = self._node.cluster_wall
        began = wall - wall % config.QUEUE_INTERVAL_MS
        for flow in flows:
            queue = self._queues.get(flow.key) or self._track(flow)
            if queue is None:
                continue
            queue.kind = flow.kind
            intervals, added, removed = queue.intervals, flow.added, flow.removed
            while intervals and intervals[-1].wall_ms >= began:  # several, if the clock went back
                last = intervals.pop()
                added += last.added
                removed += last.removed
            intervals.append(QueueInterval(wall, flow.length, added, removed))

    def _track(self, flow: QueueFlow) -> TrackedQueue | None:
        queues = self._queues
        if len(queues) >= config.QUEUES_TRACKED:
            if self._node.now - self._replaced_at < config.QUEUE_INTERVAL_MS:
                return None
            self._replaced_at = self._node.now
            since = self._node.cluster_wall - config.QUEUE_INTERVALS * config.QUEUE_INTERVAL_MS
            for key in nsmallest(
                config.QUEUES_REPLACED, queues, key=lambda key: queues[key].moved_since(since)
            ):
                del queues[key]
        queues[flow.key] = TrackedQueue(flow.kind)
        return queues[flow.key]

    def lengths(self, kind: int = LIST) -> dict[bytes, int]:
        """Stored key -> length, of those of a kind that this node has written within `QUEUE_RATE_MS`."""
        since = self._node.cluster_wall - config.QUEUE_RATE_MS
        return {
            key: queue.intervals[-1].length
            for key, queue in self._queues.items()
            if queue.kind == kind and queue.intervals[-1].wall_ms > since
        }

    def report(self, ask: AskQueues, waiting: Iterable[WaitingClients]) -> QueueReport:
        """The answer to a client. It has only keys of the database that was asked for."""

        def is_wanted(key: bytes) -> bool:
            return ask.db in (STORED, split_key(key)[0])

        wall = self._node.cluster_wall
        traffic = tuple(
            QueueTraffic(key, queue.kind, tuple(queue.intervals))
            for key, queue in self._queues.items()
            if is_wanted(key) and wall - queue.intervals[-1].wall_ms < config.QUEUE_IDLE_MS
        )
        wanted = [each for each in waiting if is_wanted(each.key)]
        most = nlargest(config.QUEUES_TRACKED, wanted, key=lambda each: each.count)
        replaced = self._node.now - self._replaced_at < config.QUEUE_RATE_MS
        return QueueReport(ask.rid, wall, traffic, tuple(most), replaced or len(most) < len(wanted))
