"""`make bench-overload`: what more requests than can be answered do to three nodes, and what
clients that never read do to five (`python -m bench.overload silent`).

Promises: each request has a key of its own, so that what came of it can be looked up; memory is
what the kernel counts. Never: judges; `tests/live/test_overload.py` does, on a short form of the
same.
"""

from __future__ import annotations

import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Iterable
from concurrent.futures import ProcessPoolExecutor, wait
from contextlib import closing, suppress
from pathlib import Path

import psutil
import zmq

from kvctl import Client
from kvctl.client.session import Call
from kvctl.operate.bench import Bench, Plan
from kvnode.protocol.codec import (
    CLIENT,
    PROTOCOL_VERSION,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.messages import Get, Message, Put
from kvnode.protocol.types import EVENTUAL
from tools.live.procs import Cluster

CLIENTS = 20
VALUE = bytes(9_900)
SIZES = (200, 5_000, 30_000, 100_000)
SECONDS = 6.0


class Memory:
    """Watches how much each node of a cluster holds."""

    def __init__(self, cluster: Cluster) -> None:
        self._nodes = {
            name: psutil.Process(process.pid) for name, process in cluster.processes.items()
        }
        self.peak_mb = dict.fromkeys(self._nodes, 0)
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._watch, daemon=True)

    def __enter__(self) -> Memory:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._over.set()
        self._thread.join()

    def _watch(self) -> None:
        while not self._over.wait(0.05):
            for name, node in self._nodes.items():
                self.peak_mb[name] = max(self.peak_mb[name], node.memory_info().rss // 1_000_000)


class Crowd:
    """Clients that keep so many puts in flight together, whatever comes of them."""

    def __init__(self, cluster: Cluster, in_flight: int, timeout_s: float = 5.0) -> None:
        self._clients = [cluster.client() for _ in range(CLIENTS)]
        self._each = max(1, in_flight // CLIENTS)
        self._timeout_s = timeout_s
        self._asked = 0
        self.ended: dict[str, list[bytes]] = {}
        """Outcome -> the keys of those requests."""

    @property
    def outcomes(self) -> Counter[str]:
        """How many ended how."""
        return Counter({outcome: len(keys) for outcome, keys in self.ended.items()})

    def run(self, seconds: float) -> None:
        """Keep them in flight for so long."""
        until = time.monotonic() + seconds
        while time.monotonic() < until:
            for client in self._clients:
                self._fill(client)
                client.admin.pump().turn(0)

    def finish(self) -> None:
        """Wait until all have ended; close."""
        while any(client.admin.pump().session.in_flight for client in self._clients):
            for client in self._clients:
                client.admin.pump().turn(0)
        for client in self._clients:
            client.close()

    def _fill(self, client: Client) -> None:
        session = client.admin.pump().session
        until = session.now + self._timeout_s
        for _ in range(self._each - session.in_flight):
            self._asked += 1
            key = b"crowd:%d:%d" % (self._each, self._asked)
            ask = Put(
                rid=session.next_rid(),
                key=key,
                value=VALUE,
                w=0,
                mode=EVENTUAL,
                timeout_ms=int(self._timeout_s * 1000),
            )
            session.start(Call(ask, until, notify=self._note))

    def _note(self, call: Call) -> None:
        assert isinstance(call.ask, Put)
        outcome = type(call.outcome).__name__
        if getattr(call.outcome, "applied", "no") == "maybe":
            outcome += ", maybe applied"
        self.ended.setdefault(outcome, []).append(call.ask.key)


class Silent:
    """Clients that ask each node of a cluster for values, and never read an answer."""

    def __init__(self, cluster: Cluster, clients: int) -> None:
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self._greeting = encode_greeting(
            Greeting(version=PROTOCOL_VERSION, cluster_id=0, role=CLIENT, name="silent", boot=1)
        )
        self._sockets = [
            self._dial(to) for _ in range(clients) for to in cluster.addresses.values()
        ]

    def _dial(self, address: str) -> zmq.Socket[bytes]:
        socket = self._context.socket(zmq.DEALER)
        socket.setsockopt(zmq.RCVHWM, 1)  # ZeroMQ itself reads no further ahead
        socket.connect(f"tcp://{address}")
        return socket

    def ask(self, keys: list[bytes]) -> None:
        """Each asks each node for all of these once more."""
        asks: list[Message] = [
            Get(rid=number, key=key, r=0, mode=EVENTUAL, timeout_ms=5_000)
            for number, key in enumerate(keys)
        ]
        for frame in encode_batches(self._greeting, asks):
            for socket in self._sockets:
                with suppress(zmq.Again):
                    socket.send(bytes(frame), zmq.NOBLOCK)

    def close(self) -> None:
        """Close every connection."""
        self._context.destroy(0)


def probed(endpoints: str) -> str:
    """How long the gets of a modest client take, a hundred a second."""
    with Client(endpoints) as client:
        bench = Bench(client, Plan(op="get", keys=20, rate=100, duration_s=2 * SECONDS))
        bench.load()
        result = bench.run()
    p50, p90, p99 = result.latency.percentiles_ms((50, 90, 99))
    return f"p50 {p50:.1f}, p90 {p90:.1f}, p99 {p99:.1f} ms, {result.errors.total()} errors"


def never_reading() -> None:
    """A hundred clients ask each of five nodes for 1 MB each second, and read nothing."""
    keys = [b"large:%d" % i for i in range(100)]
    with (
        tempfile.TemporaryDirectory() as home,
        Cluster(Path(home), 5) as cluster,
        ProcessPoolExecutor(1) as other,
    ):
        print(f"calm: {other.submit(probed, cluster.endpoints).result()}", flush=True)
        with cluster.client() as client:
            client.put_many(dict.fromkeys(keys, VALUE))
        with Memory(cluster) as memory, closing(Silent(cluster, 100)) as silent:
            probe = other.submit(probed, cluster.endpoints)
            wait([probe], 1)  # its warm-up: the first wave is to count
            while not wait([probe], 1).done:
                silent.ask(keys)
    print(f"100 that never read: {probe.result()}, peak {max(memory.peak_mb.values())} MB")


def floods(sizes: Iterable[int]) -> None:
    """A line for each number of requests in flight."""
    with tempfile.TemporaryDirectory() as home, Cluster(Path(home), 3) as cluster:
        for in_flight in sizes:
            with Memory(cluster) as memory:
                crowd = Crowd(cluster, in_flight)
                crowd.run(1)
                before = crowd.outcomes
                crowd.run(SECONDS)
                done = crowd.outcomes - before
                crowd.finish()
            with cluster.client(10) as client:
                asked = time.monotonic()
                client.put("after", b"all")
                took = time.monotonic() - asked
                suspected = sum(event.kind == "suspect" for event in client.admin.events())
            print(
                f"{in_flight:>7} in flight: {done['Written'] / SECONDS:>6.0f} done/s, "
                f"{dict(crowd.outcomes)}, "
                f"peak {max(memory.peak_mb.values())} MB, a put after it {took * 1000:.0f} ms, "
                f"{suspected} suspicions so far",
                flush=True,
            )


if __name__ == "__main__":
    words = sys.argv[1:] or [*map(str, SIZES), "silent"]
    if sizes := [int(word) for word in words if word != "silent"]:
        floods(sizes)
    if "silent" in words:
        never_reading()
