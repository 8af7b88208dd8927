"""Cluster clients while nodes die, join and leave: `make cluster-clients IOREDIS=/path/to/node_modules`.

ioredis and redis-py count all the time, with their default settings. No number may be given twice,
and none may be lost. A library repeats a command whose connection broke, so a number may be skipped.
redis-benchmark ends when a connection breaks, also with Redis, so it is run after each change.
"""

from __future__ import annotations

import os
import subprocess
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle
from pathlib import Path
from threading import Event

import redis

from tests.conftest import eventually
from tests.suites.servers import HOST, Nodes, arguments, conclude, run, three_nodes

COMMIT = ("cluster plan", "cluster commit", "wait ring-ready --timeout 100s")
CHANGES = {
    "at first": (),
    "n1 was killed": ("fault kill n1 --yes",),
    "n1 is back": ("fault heal --all",),
    "n4 has joined": ("node add n4", "cluster join n4", *COMMIT),
    "n3 has left": ("cluster leave n3", *COMMIT),
}


class Counts:
    """What one client was told."""

    def __init__(self) -> None:
        self.numbers: dict[str, list[int]] = defaultdict(list)
        self.errors: Counter[str] = Counter()
        self.in_a_row = 0
        """Commands that succeeded since the last error."""
        self.longest_s = 0.0

    def follow(self, lines: Iterator[str]) -> None:
        """Read a key and its number, or an error, from each line."""
        last = 0.0
        for line in lines:
            key, _, told = line.strip().partition(" ")
            if told.isdigit():
                self.numbers[key].append(int(told))
                self.in_a_row += 1
            else:
                self.errors[told] += 1
                self.in_a_row = 0
            now = time.monotonic()
            self.longest_s, last = max(self.longest_s, now - (last or now)), now

    def goes_on(self) -> bool:
        """Whether it counts on all its keys from now on."""
        self.in_a_row = 0
        return eventually(lambda: self.in_a_row >= 200, 60)

    def judge(self, name: str, port: int) -> str:
        """Print the figures. Returns the keys that are wrong."""
        with redis.Redis(HOST, port) as plain:
            held = {key: int(plain.get(key) or 0) for key in self.numbers}
        told = sum(map(len, self.numbers.values()))
        print(
            f"{name}: {told} acknowledged, {sum(held.values())} counted, "
            f"longest wait {self.longest_s:.1f} s, errors {dict(self.errors)}"
        )
        wrong = [k for k, n in self.numbers.items() if n != sorted(set(n)) or held[k] < n[-1]]
        # Two nodes go, and a library may send the command again whose connection broke.
        if sum(held.values()) > told + sum(self.errors.values()) + 2:
            wrong.append("more was counted than asked for")
        return " ".join(wrong)


def redis_py(port: int, ended: Event) -> Iterator[str]:
    """The same as `ioredis.js`."""
    with redis.RedisCluster(HOST, port) as client:
        for key in cycle([f"redis-py:{number}" for number in range(50)]):
            if ended.is_set():
                return
            try:
                yield f"{key} {client.incr(key)}"
            except (redis.RedisError, redis.RedisClusterException) as error:
                yield f"{key} {error}"


def change(nodes: Nodes, clients: dict[str, Counts]) -> Iterator[tuple[str, str]]:
    """Make each change. For each client after it: why it does not go on, or nothing."""
    benchmark = f"redis-benchmark --cluster -p {nodes.ports('redis')[1]} -t set,get -n 2000 -c 8 -q"
    for when, lines in CHANGES.items():
        print(time.strftime("%X"), when, flush=True)
        for line in lines:
            nodes.do(line)
        for name, counts in clients.items():
            yield f"{name}, {when}", "" if counts.goes_on() else "it does not go on"
        code, output = run(benchmark.split(), Path.cwd(), 60)
        yield f"redis-benchmark, {when}", f"{code}: {output[-190:]}" if code else ""


def main() -> None:
    """Both libraries know only n1 at first, which is the node that dies."""
    env = os.environ | {"NODE_PATH": str(arguments("a node_modules that has ioredis").path)}
    clients, ended = {"ioredis": Counts(), "redis-py": Counts()}, Event()
    with three_nodes() as nodes:
        port = nodes.ports("redis")[0]
        command = ["node", str(Path(__file__).with_name("ioredis.js")), str(port)]
        pipe = subprocess.PIPE
        with (
            subprocess.Popen(command, env=env, stdin=pipe, stdout=pipe, text=True) as ioredis,
            ThreadPoolExecutor() as threads,
        ):
            assert ioredis.stdin and ioredis.stdout
            threads.submit(clients["ioredis"].follow, iter(ioredis.stdout))
            threads.submit(clients["redis-py"].follow, redis_py(port, ended))
            try:
                outcomes = dict(change(nodes, clients))
            finally:
                ended.set()
                ioredis.stdin.close()
                if not eventually(lambda: ioredis.poll() is not None):
                    ioredis.kill()
        outcomes |= {f"{name}, counters": each.judge(name, port) for name, each in clients.items()}
    conclude(outcomes, len(outcomes))


if __name__ == "__main__":
    main()
