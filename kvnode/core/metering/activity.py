"""Samples the requests that clients send to this node: their keys, their senders and their durations.

Promises: memory is bounded, and so is the work in each second, however many requests there are.
Never: keeps a value after its request is answered, or changes what the node does.

Rates. One request in `stride` is counted, with the weight `stride`. The stride follows the load, so
that about `ACTIVITY_SAMPLES_PER_S` are. Which ones they are follows from multiples of the golden ratio:
those fall in step with no periodic workload, and take nothing from the node's random numbers.

Durations. Requests that arrive alone or in small batches are all timed, and of a large batch
`TIMED_A_BATCH`. The time runs from the turn that takes a request to the turn that sends its reply.
A node that serves metrics times all, and counts their outcomes.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Sequence
from typing import Any

from kvnode import config
from kvnode.core.metering.instruments import ClientDirectory, Instruments, NodeState
from kvnode.core.metering.outcomes import Outcomes
from kvnode.core.metering.rates import KeySample, SampledRates
from kvnode.core.metering.record import RequestRecord
from kvnode.core.metering.slowlog import SlowRequestLog
from kvnode.core.metering.stalls import DiskStalls
from kvnode.protocol import activity as a
from kvnode.protocol.messages import Get, Put, Scan, Transact
from kvnode.protocol.redis.databases import STORED, stored_key
from kvnode.protocol.types import Address, Millis

GOLDEN = 0.6180339887498949
REQUESTS = frozenset((Get, Put, Transact, Scan))
"""Beside these, the message of a service counts if it has an `operation`."""
TimedRequest = tuple[Millis, Any, RequestRecord | None]
"""When a request came, the request, and its record if it is metered."""


class Activity:
    """The open requests of one node, and their samples."""

    def __init__(self, node: NodeState, reads: frozenset[bytes], slow_ms: int) -> None:
        """`reads` are the functions that change nothing."""
        self._node, self._reads, self._slow_ms = node, reads, float(slow_ms)
        self.directory = ClientDirectory()
        self.instruments = Instruments()
        self.stalls = DiskStalls(node, lambda: self.instruments)
        self.slow_log = SlowRequestLog(node, lambda: self.instruments, self.stalls)
        self.outcomes: Outcomes | None = None
        """Set on a node that serves metrics."""
        self.forwarded_work: dict[tuple[Address, int], int] = {}
        """Member and request that it has forwarded here -> the work so far, in microseconds."""
        self.timed: dict[Address, dict[int, TimedRequest]] = defaultdict(dict)
        """Client -> request id -> the request. Idle clients go after a second."""
        self.sockets_queue_until: Millis = 0.0
        """Until when commands count as queued at the protocol ports, because their sockets were read late."""
        self._items: dict[object, tuple[bytes, bool]] = {}
        """A service's request that is not answered yet -> its first key, and whether it writes."""
        self._samples: list[KeySample] = []
        """Those of the current second."""
        self._seconds = deque([(0.0, self._samples)], maxlen=config.ACTIVITY_WINDOW_S)
        self._next_second: Millis = 0.0
        self._phase = self._step_phase = 0.0
        self._skip = 0
        """How many single requests pass before the next one is sampled."""
        self._stride, self._budget = 1, 0
        """When a second has more samples than the budget, the stride is checked."""

    # ---- requests come ---------------------------------------------------------------------

    def arrived(self, client: Address, messages: Sequence[Any]) -> None:
        """A client has sent these messages."""
        now = self._node.now
        if now >= self._next_second:
            self._begin_second(now)
        kind = type(messages[0]) if len(messages) == 1 else None
        if kind is not Get and kind is not Put:
            self._take_batch(client, messages)
            return
        # The same for one request: `_take_batch` would add several percent to a read.
        request = messages[0]
        if self._skip:
            self.timed[client][request.rid] = now, request, None
            self._skip -= 1
            return
        stride, samples = self._stride, self._samples
        label, port = self.directory.identify(client, request.rid)
        self.timed[client][request.rid] = now, request, RequestRecord(request, label, port, stride)
        samples.append((label, request.db, request.key, kind is Put, stride, 1))
        if stride > 1:
            self._phase = (self._phase + GOLDEN) % 1.0
            self._skip = int(self._phase * (2 * stride - 1))  # on average `stride` - 1
        if len(samples) > self._budget:
            self._thin_out(stride)

    def expect(self, client: Address, messages: Sequence[Any]) -> None:
        """Wait for the reply to each of these requests, if outcomes are counted."""
        if self.outcomes is not None:
            now = self._node.now
            self.timed[client].update(
                {each.rid: (now, each, None) for each in messages if type(each) in REQUESTS}
            )

    def _open_record(
        self, client: Address, request: Any, weight: int, began: Millis
    ) -> RequestRecord:
        label, port = self.directory.identify(client, request.rid)
        record = RequestRecord(request, label, port, weight)
        self.timed[client][request.rid] = began, request, record
        return record

    def _take_batch(self, client: Address, messages: Sequence[Any]) -> None:
        if self.outcomes is not None:
            self.expect(client, messages)
        self._phase = phase = (self._phase + GOLDEN) % 1.0
        step = -(-len(messages) // config.TIMED_A_BATCH) or 1
        for request in messages[int(phase * step) :: step]:
            if type(request) in REQUESTS or hasattr(request, "operation"):
                self.timed[client][request.rid] = self._node.now, request, None
        stride = max(self._stride, min(step, config.BATCH_STRIDE_MAX))
        for request in messages[int(phase * stride) :: stride]:
            kind = type(request)
            if kind not in REQUESTS and not hasattr(request, "operation"):
                continue
            label = self._open_record(client, request, stride, self._node.now).client
            if kind is Get or kind is Put:
                self._samples.append((label, request.db, request.key, kind is Put, stride, 1))
            elif kind is Transact:
                self._sample_steps(label, request, stride)
            else:
                self._samples.append((label, 0, b"", False, stride, 1))
        if len(messages) == 1 and _is_large(request := messages[0]):
            self._open_record(client, request, 1, self._node.now)
        if len(self._samples) > self._budget:
            self._thin_out(stride)

    def _sample_steps(self, label: a.ClientLabel, request: Transact, stride: int) -> None:
        count, samples = len(request.gets or request.steps), self._samples
        step = min(1 + count // config.TIMED_A_BATCH, config.BATCH_STRIDE_MAX)
        self._step_phase = (self._step_phase + GOLDEN) % 1.0
        first = int(self._step_phase * step)
        for key in request.gets[first::step]:
            samples.append((label, request.db, key, False, stride, step))
        for each in request.steps[first::step]:
            writes = each.function not in self._reads
            samples.append((label, request.db, each.key, writes, stride, step))
            for key in each.more:
                samples.append((None, request.db, key, writes, stride, step))

    def accessed(self, request: object, key: bytes, *, writes: bool) -> None:
        """A service has found a stored key in a request, which only it can decode."""
        self._items.setdefault(request, (key, writes))
        self._step_phase = (self._step_phase + GOLDEN) % 1.0
        if self._step_phase * self._stride < 1.0:
            self._samples.append((None, STORED, key, writes, self._stride, 1))
            if len(self._samples) > self._budget:
                self._thin_out(self._stride)

    def _thin_out(self, stride: int) -> None:
        """Double the stride if the samples of this second come faster than they may."""
        del self._samples[config.ACTIVITY_SAMPLES_MAX :]
        elapsed_s = min(1.0, (self._node.now - self._seconds[-1][0]) / 1_000)
        allowed = config.ACTIVITY_SAMPLES_BURST + int(config.ACTIVITY_SAMPLES_PER_S * elapsed_s)
        if len(self._samples) > allowed:
            self._stride = 2 * stride
        self._budget = len(self._samples) + config.ACTIVITY_SAMPLES_BURST // 2

    def _begin_second(self, now: Millis) -> None:
        began, samples = self._seconds[-1]
        per_s = sum([sample[4] for sample in samples]) * 1_000 / max(now - began, 1_000)
        self._stride = 1 + int(per_s / config.ACTIVITY_SAMPLES_PER_S)
        self._budget = config.ACTIVITY_SAMPLES_BURST
        self._skip = min(self._skip, self._stride - 1)
        self._samples = []
        self._seconds.append((now, self._samples))
        self._next_second = now + 1_000
        self.slow_log.begin_second()
        for client, requests in list(self.timed.items()):
            if not requests or now - next(iter(requests.values()))[0] > config.TIMED_MS_MAX:
                del self.timed[client]
        if not self.timed or len(self._items) > config.PENDING_MAX:
            self._items.clear()

    # ---- work is done ----------------------------------------------------------------------

    def evaluated(
        self, requests: Sequence[tuple[Address, Transact]], lua_us: Sequence[int], pages: int
    ) -> None:
        """A batch has run once. Each request has its own time in Lua, and a share of the pages."""
        if pages:
            share_us = pages * config.PAGE_WORK_US // len(requests)
            lua_us = [*map(share_us.__add__, lua_us)] if lua_us else [share_us] * len(requests)
        for place, work_us in enumerate(lua_us):
            client, request = requests[place]
            if type(client) is str or work_us >= config.METERED_WORK_US:
                self.add_work(client, request, work_us)
            # The last case of `add_work`, without a call: each script comes through here.
            elif (timed := self.timed[client].get(request.rid)) and timed[2] is not None:
                timed[2].work_us += work_us

    def add_work(self, client: Address, request: Transact, work_us: int) -> None:
        """This node or a leader has worked for a request that is not answered yet."""
        if type(client) is str:
            if (client, request.rid) in self.forwarded_work:
                self.forwarded_work[client, request.rid] += work_us
            return
        timed = self.timed[client].get(request.rid)
        if work_us >= config.METERED_WORK_US:
            began, request, record = timed or (self._node.now - work_us / 1000, request, None)
            record = record or self._open_record(client, request, 1, began)
            record.weight = 1
            record.work_us += work_us
        elif timed is not None and timed[2] is not None:
            timed[2].work_us += work_us

    # ---- replies leave ---------------------------------------------------------------------

    def answered(self, client: Address, replies: list[Any]) -> None:
        """These replies leave now, for a client that is in `timed`."""
        requests = self.timed[client]
        for reply in replies:
            if reply.rid in requests:
                began, request, record = requests.pop(reply.rid)
                if self.outcomes is not None:
                    self.outcomes.count(request, reply)
                took = self._node.now - began
                if took >= self._slow_ms and self.slow_log.has_room(took):
                    if record is None:
                        record = RequestRecord(
                            request, *self.directory.identify(client, reply.rid), 0
                        )
                    self._meter(client, record, reply, took)
                    self.slow_log.add(record)
                elif record is not None:
                    self._meter(client, record, reply, took)
                if self._items and type(request) not in REQUESTS:
                    self._items.pop(request, None)
                if not requests:
                    return

    def _meter(self, client: Address, record: RequestRecord, reply: Any, took: Millis) -> None:
        record.function, record.key, record.writes = self._described(record.request)
        if record.client.protocol != "native":
            record.command = self.directory.command(client, reply.rid)
        record.finish(reply, took)
        if record.weight:
            self.instruments.on_request(record)

    def _described(self, request: Any) -> tuple[bytes, bytes, bool]:
        """The name of a request, its first stored key, and whether it writes."""
        if type(request) is Get:
            return b"GET", stored_key(request.db, request.key), False
        if type(request) is Put:
            plain = b"DELETE" if request.value is None else b"PUT"
            return request.function or plain, stored_key(request.db, request.key), True
        match request:
            case Scan():
                return b"SCAN", b"", False
            case Transact(steps=()):
                return b"MGET", stored_key(request.db, request.key), False
            case Transact(steps=steps):
                names = {step.function for step in steps}
                several = b"PIPELINE" if request.pipelined else b"EXEC"
                name = steps[0].function if len(names) == 1 else several
                return name, stored_key(request.db, steps[0].key), not names <= self._reads
        return request.operation.encode(), *self._items.get(request, (b"", False))

    # ---- reporting -------------------------------------------------------------------------

    def report(
        self, ask: a.AskHotKeys | a.AskActivity, partition_of: Callable[[bytes], int]
    ) -> a.ActivityReport:
        """The rates of the last seconds. Only `AskActivity` gets the clients and the slow log."""
        rates = SampledRates(self._seconds, self._node.now)
        whole = isinstance(ask, a.AskActivity)
        return a.ActivityReport(
            rid=ask.rid,
            wall_ms=self._node.cluster_wall,
            samples=rates.drawn.total(),
            keys=rates.hottest_keys(),
            partitions=rates.by_partition(partition_of),
            clients=rates.busiest_clients(self.directory.connected()) if whole else (),
            slow=tuple(self.slow_log.entries) if whole else (),
            stalls=self.stalls.recent() if whole else (),
            pauses=self.instruments.pauses() if whole else (),
        )

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert len(self._samples) <= self._budget, "more samples than the budget allows"


def _is_large(request: object) -> bool:
    """Whether one such request may cost more than a second's samples of others."""
    if type(request) is Transact:
        return len(request.steps) >= config.METERED_STEPS
    return type(request) is Scan
