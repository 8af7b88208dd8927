"""The soak's load: clients that come, work at a fixed rate, rest and go.

Promises: a worker that has fallen behind catches up, at a bounded rate. Only answered requests count.
"""

from __future__ import annotations

import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import islice
from random import Random

from botocore.exceptions import BotoCoreError, ClientError
from pymemcache.exceptions import MemcacheError
from redis import RedisError

from kvctl import KvError
from kvctl.testing import NodeAddresses
from tools.soak import clients

MakeClient = Callable[[NodeAddresses, Random], clients.Steps]
SHARES: tuple[tuple[MakeClient, float], ...] = (
    *[(clients.native_client, 0.16)] * 4,
    *[(clients.redis_client, 0.075)] * 4,
    (clients.memcached_client, 0.03),
    (clients.dynamodb_client, 0.02),
    (clients.notified_client, 0.01),
)
"""Each worker's client, and its share of all requests."""
FAILURES = KvError, RedisError, MemcacheError, BotoCoreError, ClientError, OSError
CONNECTED, STEPS_MAX, LEAVES = 5, 20, 0.4
"""Clients that a worker keeps connected, the steps that one takes while the others rest, and the chance
that it then leaves."""
CATCH_UP = 2
"""A worker that is behind works at most so many times as fast."""


class Worker(threading.Thread):
    """Runs clients of one kind, one at a time."""

    def __init__(self, make: MakeClient, per_s: float, nodes: Sequence[NodeAddresses]) -> None:
        super().__init__(name=make.__name__, daemon=True)
        self._make = make
        self._per_s = per_s
        self._nodes = nodes
        self._began = time.monotonic()
        self.done = threading.Event()
        self.answered = 0
        self.failures: Counter[str] = Counter()

    def run(self) -> None:
        """Work until `done` is set."""
        rng = Random()
        resting: list[clients.Steps] = []
        while not self.done.is_set():
            while len(resting) < CONNECTED:
                resting.append(self._make(rng.choice(self._nodes), rng))
            client = resting.pop(rng.randrange(CONNECTED))
            try:
                self._work(islice(client, rng.randint(1, STEPS_MAX)))
            except FAILURES as error:
                self.failures[f"{self.name}: {type(error).__name__}"] += 1
                self.done.wait(0.1)
                continue
            if rng.random() < LEAVES:
                client.close()
            else:
                resting.append(client)
        for client in resting:
            client.close()

    def _work(self, steps: Iterator[int]) -> None:
        step_began = time.monotonic()
        for answered in steps:
            self.answered += answered
            on_schedule = self._began + self.answered / self._per_s
            earliest = step_began + answered / self._per_s / CATCH_UP
            if self.done.wait(max(on_schedule, earliest) - time.monotonic()):
                return
            step_began = time.monotonic()


@contextmanager
def running_load(nodes: Sequence[NodeAddresses], per_s: float) -> Iterator[list[Worker]]:
    """Workers that make so many requests a second together."""
    clients.create_table(nodes[0])
    workers = [Worker(make, share * per_s, nodes) for make, share in SHARES]
    for worker in workers:
        worker.start()
    try:
        yield workers
    finally:
        for worker in workers:
            worker.done.set()
        for worker in workers:
            worker.join()
