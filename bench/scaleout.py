"""`python -m bench scale-out`: a model of the throughput of clusters with a core for each node.

Real nodes run in one process (`lockstep.py`). Each turn keeps its node busy on the virtual clock for
the CPU time that it took, so that nodes work side by side whatever the machine has.
"""

from __future__ import annotations

import heapq
import random
import resource
import selectors
import socket
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from itertools import count
from pathlib import Path
from statistics import median
from typing import NamedTuple

from msgspec.structs import replace

from bench.counted import IN_FLIGHT, SET, Operation, gets, key_names, sets, settle
from bench.lockstep import LockstepCluster, LockstepNode, VirtualClock
from bench.page import publish, table
from bench.series import HOP_NS, DelayedCommits
from kvctl.facts.shape import settled
from kvnode.core.placement.plan import plan_of
from kvnode.protocol.ring import Ring, partition_of
from kvnode.shell.serve import tune_interpreter

FRAME_NS, COMMIT_NS, SYNC_NS = 50_000, 200_000, 500_000
WARM_UP_NS, MEASURED_NS = 30_000_000, 80_000_000
SLICE_NS = 5_000_000
"""Clusters that are compared take turns after so much of their time, because the machine's speed drifts."""
ROUNDS = 5
KEYS = key_names(20_000, shared_leaves=False)
COMMANDS: dict[str, Callable[[bytes], Operation]] = {"GET": gets, "SET": sets}
METHOD = f"""\
**This is a model, not a measurement of nine machines.** Real nodes take turns in one process, on a simulated
clock. A turn occupies its node for its measured CPU time, plus 50 µs for each frame and 200 µs for each
commit. A network hop takes 0.1 ms and a sync 0.5 ms. Flushes are left out. Each Redis connection has one
request in flight, in mode `strong`. A cluster-aware connection asks only for keys whose first owner is its
node. Ratios are to three nodes with the same kind of client: the median of {ROUNDS} interleaved rounds, and
their range."""


class Row(NamedTuple):
    """A cluster and its clients."""

    aware: bool
    nodes: int
    regrouped: bool
    in_flight: int


THREE_IN_FLIGHT = 255
COMPARISONS = [
    (Row(aware, 3, False, THREE_IN_FLIGHT), Row(aware, 9, False, load), Row(aware, 9, True, load))
    for aware in (True, False)
    for load in (THREE_IN_FLIGHT, 3 * THREE_IN_FLIGHT)
]
Samples = dict[Row, dict[str, list[tuple[float, float]]]]
"""Row -> command -> its rate in each round, and the ratio to three nodes."""


class Core:
    """The processor, disk and client connections of one node."""

    def __init__(self, node: LockstepNode) -> None:
        self.node = node
        self.disk = node.loop._engine = DelayedCommits(node)
        self.clients = selectors.DefaultSelector()
        self.keys = KEYS
        self.free_at = 0
        self.scheduled = False


class Model:
    """Runs a cluster from one event to the next. Its time stands still between slices."""

    def __init__(self, clock: VirtualClock, cluster: LockstepCluster) -> None:
        SET(cluster, KEYS, IN_FLIGHT)()
        settle(cluster)
        self._clock = clock
        self._paused_at = clock.ns
        self._ring = cluster.ring
        self._cores = [Core(node) for node in cluster.nodes.values()]
        self._events: list[tuple[int, int, partial[object]]] = []
        self._numbers = count()
        self._frames: list[Callable[[], object]] = []
        self._rng = random.Random(1)
        self._command = COMMANDS["GET"]
        self._awaited_lines: dict[socket.socket, int] = {}
        self._until = 0
        self._answered = 0
        for core in self._cores:
            core.node.transport.carry = self._frames.append

    def start(self, row: Row, command: str) -> None:
        """Connect the clients of a row."""
        ring = self._ring
        self._clock.ns = self._paused_at
        self._until = self._clock.ns + WARM_UP_NS + MEASURED_NS
        self._command = COMMANDS[command]
        self._answered = 0
        first = {key: ring.owners[partition_of(key, ring.q)][0] for key in KEYS}
        for index, core in enumerate(self._cores):
            core.keys = [key for key in KEYS if not row.aware or first[key] == index]
            for _ in range(index, row.in_flight, row.nodes):
                connection = core.node.connect()
                core.clients.register(connection, selectors.EVENT_READ)
                self._request(core, connection)
        self._tick()

    def run_slice(self) -> bool:
        """Go on for a moment. False once all requests are answered."""
        self._paused_at += SLICE_NS
        while self._events and self._events[0][0] < self._paused_at:
            self._clock.ns, _, event = heapq.heappop(self._events)
            event()
        return bool(self._events)

    def finish(self) -> float:
        """Disconnect the clients. Returns their requests per second."""
        for core in self._cores:
            core.node.disconnect()
        return self._answered * 1e9 / MEASURED_NS

    def _at(self, ns: int, event: Callable[..., object], *args: object) -> None:
        heapq.heappush(self._events, (ns, next(self._numbers), partial(event, *args)))

    def _tick(self) -> None:
        """Let the nodes' timers run while any client waits."""
        for core in self._cores:
            self._wake(core)
        if self._awaited_lines:
            self._at(self._clock.ns + 5_000_000, self._tick)

    def _request(self, core: Core, connection: socket.socket) -> None:
        if self._clock.ns >= self._until:
            core.clients.unregister(connection)
            del self._awaited_lines[connection]
            return
        ((data, lines),) = self._command(self._rng.choice(core.keys))
        self._awaited_lines[connection] = lines
        connection.send(data)
        self._wake(core)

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
        began = time.thread_time_ns()
        node.loop.turn()
        cpu_ns = time.thread_time_ns() - began
        node.wait_for_engine()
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

    def _take_replies(self, core: Core, sent_at: int) -> None:
        for key, _ in core.clients.select(0):
            connection = key.fileobj
            assert isinstance(connection, socket.socket)
            reply = connection.recv(1 << 16)
            assert reply and not reply.startswith((b"-", b"$-1")), f"a request failed: {reply!r}"
            self._awaited_lines[connection] -= reply.count(b"\n")
            if not self._awaited_lines[connection]:
                self._answered += self._until - MEASURED_NS <= sent_at < self._until
                self._at(sent_at + 2 * HOP_NS, self._request, core, connection)


def after_regrouping(ring: Ring) -> Ring:
    """A ring with the owners that `kvctl cluster regroup` gives it."""
    return replace(ring, owners=settled(plan_of(ring, (), regroup=True).ring).owners)


def compare(models: dict[Row, Model], command: str) -> list[float]:
    """The rates of clusters that run side by side."""
    for row, model in models.items():
        model.start(row, command)
    running = list(models.values())
    while running:
        running = [model for model in running if model.run_slice()]
    return [model.finish() for model in models.values()]


def measure() -> Samples:
    """Run all rounds."""
    clock, models = VirtualClock(), []
    samples: Samples = defaultdict(lambda: defaultdict(list))
    with ExitStack() as stack:
        for _, nodes, regrouped, _ in COMPARISONS[0]:
            home = Path(stack.enter_context(tempfile.TemporaryDirectory()))
            cluster = LockstepCluster(clock, home, nodes, after_regrouping if regrouped else None)
            models.append(Model(clock, stack.enter_context(closing(cluster))))
        tune_interpreter()
        for command in [*COMMANDS] * ROUNDS:
            for rows in COMPARISONS:
                rates = compare(dict(zip(rows, models, strict=True)), command)
                for row, rate in zip(rows, rates, strict=True):
                    samples[row][command].append((rate, rate / rates[0]))
    return samples


def main() -> None:
    """Measure and publish."""
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    lines = []
    for row, by_command in measure().items():
        nodes = f"{row.nodes}, regrouped" if row.regrouped else str(row.nodes)
        cells = ["cluster-aware" if row.aware else "plain", nodes, str(row.in_flight)]
        for samples in by_command.values():
            rates, ratios = zip(*samples, strict=True)
            ratio = f"{median(ratios):.2f} ({min(ratios):.1f} to {max(ratios):.1f})"
            cells += f"{round(median(rates), -2):,.0f}", "" if row.nodes == 3 else ratio
        lines.append(cells)
    head = "clients", "nodes", "in flight", "GET/s", "ratio", "SET/s", "ratio"
    publish("scale-out", METHOD, table(head, lines))


if __name__ == "__main__":
    main()
