"""A cluster with a core for each node, and its clients: the model of `scaleout.py`.

Real nodes run in one process (`lockstep.py`). Each turn keeps its node busy on the virtual clock for
the CPU time that it took, so that nodes work side by side whatever the machine has.
"""

from __future__ import annotations

import heapq
import random
import selectors
import socket
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import count
from typing import NamedTuple

from bench.counted import PUT, Operation, key_names, native
from bench.lockstep import LockstepCluster, LockstepNode, VirtualClock
from bench.series import HOP_NS, DelayedCommits
from kvnode.protocol.codec import encode_batches
from kvnode.protocol.messages import Failed, Get, Message
from kvnode.protocol.ring import partition_of
from kvnode.protocol.types import DEFAULT, EVENTUAL, STRONG

FRAME_NS, COMMIT_NS, SYNC_NS = 50_000, 200_000, 500_000
WARM_UP_NS, MEASURED_NS = 20_000_000, 50_000_000
SLICE_NS = 5_000_000
"""Clusters that are compared take turns after so much of their time, because the machine's speed drifts."""
KEYS = key_names(3_000, shared_leaves=False)
EVENTUAL_KEYS = [b"e" + key for key in KEYS]


class Workload(NamedTuple):
    """What each client repeats."""

    title: str
    command: Callable[..., Operation] | None
    """Makes the Redis request for some keys. None stands for the Python client's eventual gets."""
    keys: int = 1
    weight: int = 1
    """For how many requests in flight one client counts."""
    aware: bool = False
    """Whether a connection uses only keys whose first owner is its node."""
    writes: bool = False
    """Writers share no keys."""
    length: int = 1
    """A factor for the duration, so that it spans several slow requests."""


class Figures(NamedTuple):
    """The result of one run."""

    rate: float
    messages: float
    """Messages between nodes for each request."""


class Core:
    """The processor, disk and client connections of one node."""

    def __init__(self, node: LockstepNode) -> None:
        self.node = node
        self.disk = node.loop._engine = DelayedCommits(node)
        self.connections = selectors.DefaultSelector()
        self.free_at = 0
        self.scheduled = False


@dataclass
class Client:
    """A client that waits for all replies before it sends again."""

    keys: Sequence[bytes]
    sent_at: int = 0
    awaited: int = 0
    """Lines of Redis replies, or native replies."""


class Model:
    """Runs a cluster from one event to the next. Its time stands still between slices."""

    def __init__(
        self, clock: VirtualClock, cluster: LockstepCluster, workloads: Sequence[Workload]
    ) -> None:
        if any(work.command for work in workloads):
            native(STRONG, writes=True)(cluster, KEYS, 1_000)()
        if not all(work.command for work in workloads):
            PUT(cluster, EVENTUAL_KEYS, 1_000)()
        for _ in range(8):
            cluster.step(50)
        ring = cluster.ring
        self._clock = clock
        self._paused_at = clock.ns
        self._greeting = cluster._greeting
        self._cores = [Core(node) for node in cluster.nodes.values()]
        self._first_owner = {
            key: self._cores[ring.owners[partition_of(key, ring.q)][0]]
            for key in KEYS + EVENTUAL_KEYS
        }
        self._events: list[tuple[int, int, partial[object]]] = []
        self._numbers = count()
        self._frames: list[Callable[[], object]] = []
        self._rng = random.Random(1)
        self._work = workloads[0]
        self._active_clients = 0
        self._window = range(0)
        """The time that is measured."""
        self._answered = 0.0
        self._messages = 0
        for core in self._cores:
            core.node.transport.carry = self._frames.append

    def start(self, work: Workload, in_flight: int) -> None:
        """Start the clients of a workload."""
        self._clock.ns = self._paused_at
        begin = self._clock.ns + WARM_UP_NS * work.length
        self._window = range(begin, begin + MEASURED_NS * work.length)
        self._work = work
        self._answered = self._messages = 0
        self._active_clients = max(1, round(in_flight / work.weight))
        if work.command:
            self._start_redis_clients(self._active_clients)
        else:
            self._start_native_clients(self._active_clients)
        self._tick()

    def run_slice(self) -> bool:
        """Go on for a moment. False once all requests are answered."""
        self._paused_at += SLICE_NS
        while self._events and self._events[0][0] < self._paused_at:
            self._clock.ns, _, event = heapq.heappop(self._events)
            event()
        return bool(self._events)

    def finish(self) -> Figures:
        """Disconnect the clients."""
        for core in self._cores:
            core.node.disconnect()
        return Figures(self._answered * 1e9 / len(self._window), self._messages / self._answered)

    # ---- clients -------------------------------------------------------------------------------

    def _start_redis_clients(self, clients: int) -> None:
        work = self._work
        for index, core in enumerate(self._cores):
            numbers = range(index, clients, len(self._cores))
            readable = [key for key in KEYS if not work.aware or self._first_owner[key] is core]
            for place, number in enumerate(numbers):
                keys = readable
                if work.writes:
                    keys = keys[place :: len(numbers)] if work.aware else keys[number::clients]
                client, connection = Client(keys), core.node.connect()
                core.connections.register(connection, selectors.EVENT_READ, client)
                self._send_command(core, connection, client)

    def _send_command(self, core: Core, connection: socket.socket, client: Client) -> None:
        if self._clock.ns >= self._window.stop:
            core.connections.unregister(connection)
            self._active_clients -= 1
            return
        assert self._work.command
        ((data, client.awaited),) = self._work.command(*self._draw_keys(client))
        client.sent_at = self._clock.ns
        connection.send(data)
        self._wake(core)

    def _take_replies(self, core: Core, sent_at: int) -> None:
        for key, _ in core.connections.select(0):
            connection, client = key.fileobj, key.data
            assert isinstance(connection, socket.socket)
            reply = connection.recv(1 << 16)
            assert reply and b"-" not in reply, f"an error or a missing value: {reply!r}"
            client.awaited -= reply.count(b"\n")
            if not client.awaited:
                next_at = sent_at + 2 * HOP_NS
                self._credit(client.sent_at, next_at, 1)
                self._at(next_at, self._send_command, core, connection, client)

    def _start_native_clients(self, clients: int) -> None:
        for number in range(clients):
            name, client = b"\0client%d" % number, Client(EVENTUAL_KEYS[number::clients])
            for core in self._cores:
                core.node.transport.clients[name] = partial(self._on_replies, name, client)
            self._at(self._clock.ns + number * HOP_NS, self._send_gets, name, client)

    def _send_gets(self, name: bytes, client: Client) -> None:
        if self._clock.ns >= self._window.stop:
            self._active_clients -= 1
            return
        requests: dict[Core, list[Message]] = defaultdict(list)
        for number, key in enumerate(self._draw_keys(client)):
            request = Get(number, key, DEFAULT, EVENTUAL, 2_000, follow=True)
            requests[self._first_owner[key]].append(request)
        client.sent_at = self._clock.ns
        client.awaited = self._work.keys
        for core, batch in requests.items():
            for frame in encode_batches(self._greeting, batch):
                core.node.transport.inbox.append((name, bytes(frame)))
            self._wake(core)

    def _on_replies(self, name: bytes, client: Client, replies: list[Message]) -> None:
        assert Failed not in map(type, replies), f"a request failed: {replies}"
        self._credit(client.sent_at, self._clock.ns, len(replies))
        client.awaited -= len(replies)
        if not client.awaited:
            self._at(self._clock.ns + HOP_NS, self._send_gets, name, client)

    def _draw_keys(self, client: Client) -> list[bytes]:
        if len(client.keys) < self._work.keys:
            raise SystemExit(f"{self._work.title}: {len(KEYS):,} keys are too few for the clients")
        return self._rng.sample(client.keys, self._work.keys)

    def _credit(self, began: int, ended: int, requests: int) -> None:
        """Count requests by the share of their time that is measured: replies come in bursts."""
        inside = min(ended, self._window.stop) - max(began, self._window.start)
        self._answered += requests * max(0, inside) / (ended - began)

    # ---- nodes ---------------------------------------------------------------------------------

    def _at(self, ns: int, event: Callable[..., object], *args: object) -> None:
        heapq.heappush(self._events, (ns, next(self._numbers), partial(event, *args)))

    def _tick(self) -> None:
        """Let the nodes' timers run while any client waits."""
        for core in self._cores:
            self._wake(core)
        if self._active_clients:
            self._at(self._clock.ns + 5_000_000, self._tick)

    def _deliver(self, frame: Callable[[], object]) -> None:
        frame()
        for core in self._cores:
            if core.node.transport.inbox:
                self._wake(core)

    def _synced(self, core: Core) -> None:
        core.disk.finish()
        self._wake(core)

    def _wake(self, core: Core) -> None:
        if not core.scheduled:
            core.scheduled = True
            self._at(max(self._clock.ns, core.free_at), self._turn, core)

    def _turn(self, core: Core) -> None:
        node, disk = core.node, core.disk
        node.transport.peer_messages = 0
        began = time.thread_time_ns()
        node.loop.turn()
        cpu_ns = time.thread_time_ns() - began
        node.wait_for_engine()
        if self._clock.ns in self._window:
            self._messages += node.transport.peer_messages
        done = self._clock.ns + cpu_ns + FRAME_NS * len(self._frames)
        core.free_at = done
        core.scheduled = False
        for frame in self._frames:
            self._at(done + HOP_NS, self._deliver, frame)
        self._frames.clear()
        if disk.started == disk.returned < node.engine._last_turn:
            disk.started = node.engine._last_turn
            core.free_at += COMMIT_NS
            self._at(done + SYNC_NS, self._synced, core)
        self._take_replies(core, done)
        if node.loop._driver.ready or node.doors.ready:
            self._wake(core)
