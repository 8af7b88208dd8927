"""The slow log: the last slow requests, and what each has waited for.

Promises: a second adds few entries, however many requests are slow. Never: keeps a value.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from kvnode import config
from kvnode.core.metering.instruments import Instruments, NodeState
from kvnode.core.metering.record import RequestRecord
from kvnode.core.metering.stalls import DiskStalls
from kvnode.protocol import activity as a
from kvnode.protocol.messages import Failed, Scan
from kvnode.protocol.transactions import SCRIPT
from kvnode.protocol.types import STRONG, Millis

HTTP_ERROR = 400


class SlowRequestLog:
    """The slow requests of one node."""

    def __init__(
        self, node: NodeState, instruments: Callable[[], Instruments], stalls: DiskStalls
    ) -> None:
        self._node = node
        self._instruments = instruments
        self._stalls = stalls
        self.entries: deque[a.SlowRequest] = deque(maxlen=config.SLOW_REQUESTS_KEPT)
        self._logged = self._logged_before = 0
        """Slow requests since the boot, and up to this second."""
        self._slowest = 0.0

    def begin_second(self) -> None:
        """Make room for the entries of another second."""
        self._logged_before = self._logged
        self._slowest = 0.0

    def has_room(self, took: Millis) -> bool:
        """When all requests are slow, a few in each second and the outliers are enough."""
        enough = self._logged - self._logged_before >= config.SLOW_REQUESTS_PER_S
        return not enough or took > self._slowest * config.SLOW_OUTLIER

    def add(self, record: RequestRecord) -> None:
        """Log a request that is answered."""
        took = record.took_ms
        self._slowest = max(self._slowest, took)
        entry = a.SlowRequest(
            number=self._logged,
            ended_ms=self._node.cluster_wall,
            took_ms=took,
            command=record.command or record.function,
            key=record.key,
            writes=record.writes,
            waited_for=self._cause(record.request, record.function, took, writes=record.writes),
            failed=type(record.reply) is Failed or getattr(record.reply, "status", 0) >= HTTP_ERROR,
            client=record.client,
            port=record.port,
        )
        self.entries.append(entry)
        self._instruments().on_slow(entry)
        self._logged += 1

    def _cause(self, request: Any, command: bytes, took: float, *, writes: bool) -> str:
        node = self._node
        wall = node.cluster_wall
        spent = self._instruments().time_spent(node.now - took, node.now)
        if 2 * spent.paused_ms >= took:
            return a.PAUSE
        # A read waits for the disk only if it shows a new write, and then it leaves with that commit.
        with_commit = self._stalls.has_just_ended(wall)
        if (writes or with_commit) and a.disk_explains(self._stalls.recent(), wall, took):
            return a.DISK
        if node.waiting_since and 2 * (node.now - node.waiting_since) >= took:
            return a.QUEUE
        if spent.cpu_ms >= config.CPU_BOUND_SHARE * took:
            return a.CPU
        if 2 * (spent.paused_ms + spent.cpu_ms + (spent.sync_ms if writes else 0)) >= took:
            return a.UNKNOWN  # this node had a part in it, but no single cause stands out
        if command == SCRIPT:
            return a.SCRIPT
        strong = type(request) is not Scan and getattr(request, "mode", STRONG) == STRONG
        return a.REPLICAS_OR_LOCK if strong else a.REPLICAS
