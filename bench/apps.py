"""`make bench-apps`: locks and rate limiters that are Lua scripts, beside Redis with WAIT.

Promises: both systems get the same scripts, keys and connections, and take turns in each round. Every
write is on two disks before the next command. Never: goes on after an error reply.

    python -m bench.apps [SECONDS] [ROUNDS]
"""

from __future__ import annotations

import hashlib
import json
import subprocess
import sys
import tempfile
from collections import defaultdict
from pathlib import Path
from statistics import median
from typing import NamedTuple

from bench.page import publish, table
from bench.peers import KEYS, WARM_MS, built
from bench.systems import KEY, SYSTEMS, Running, System, resp

OURS, THEIRS = (
    next(system for system in SYSTEMS if system.name == name)
    for name in ("kvnode, strong", "Redis, 2 replicas")
)
RELEASE = (
    "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('del', KEYS[1])"
)
COUNT = (
    "local n = redis.call('incr', KEYS[1]) "
    "if n == 1 then redis.call('expire', KEYS[1], ARGV[1]) end return n"
)


class Workload(NamedTuple):
    """One row of the table."""

    name: str
    script: str
    keys: int
    connections: int

    def commands(self) -> list[str]:
        """What one operation sends."""
        sha = hashlib.sha1(self.script.encode()).hexdigest()
        if self.script == COUNT:
            return [resp("EVALSHA", sha, "1", f"limit:{KEY}", "3600")]
        key = f"lock:{KEY}"
        return [
            resp("SET", key, "token", "NX", "PX", "30000"),
            resp("EVALSHA", sha, "1", key, "token"),
        ]


WORKLOADS = [
    *(Workload("lock and release", RELEASE, KEYS, connections) for connections in (1, 50, 256)),
    *(Workload("limiter call", COUNT, KEYS, connections) for connections in (1, 50, 256)),
    Workload("limiter call, one key", COUNT, 1, 50),
]


def measured(
    load: Path, system: System, running: Running, work: Workload, seconds: float
) -> tuple[float, float]:
    """Operations a second, and their 99th percentile in milliseconds."""
    commands = work.commands()
    if system is THEIRS:
        commands = [each for command in commands for each in (command, resp("WAIT", "1", "1000"))]
    numbers = (WARM_MS, work.connections, seconds, work.keys, 1, len(commands), 0)
    words = ["resp", *map(str, numbers), f'SCRIPT LOAD "{work.script}"', *running.addresses]
    ran = subprocess.run([load, *words], input="".join(commands).encode(), capture_output=True)
    told = json.loads(ran.stdout or b"{}")
    if ran.returncode or told["errors"]:
        raise RuntimeError(
            f"{system.name}, {work.name}: {ran.stderr.decode() or told['first_error']}"
        )
    return told["ops"] / told["seconds"], told["p99_us"] / 1_000


def main() -> None:
    """Run all rounds, and write the section."""
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 2.0
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 3
    if THEIRS.missing:
        sys.exit("Redis is needed: apt-get install redis-server")
    figures: dict[tuple[str, Workload], list[tuple[float, float]]] = defaultdict(list)
    with tempfile.TemporaryDirectory() as directory:
        load = built(Path(directory))
        for number in range(rounds):
            for system in (OURS, THEIRS):
                print(f"round {number + 1} of {rounds}: {system.name}", flush=True)
                with system.running(Path(directory) / f"{number} {system.name}") as running:
                    measured(load, system, running, WORKLOADS[-1], 0.5)  # starts the Lua processes
                    for work in WORKLOADS:
                        figures[system.name, work].append(
                            measured(load, system, running, work, seconds)
                        )
    rows = []
    for work in WORKLOADS:
        (ours, our_ms), (theirs, their_ms) = (
            map(median, zip(*figures[system.name, work], strict=True)) for system in (OURS, THEIRS)
        )
        cells = f"{ours:,.0f}", f"{our_ms:.1f}", f"{theirs:,.0f}", f"{their_ms:.1f}"
        rows.append((work.name, str(work.connections), *cells, f"{ours / theirs:.2f}"))
    publish(
        "Locks and limiters",
        "bench-apps",
        "A lock is `SET NX PX`, and its release a script that compares the token and deletes the key.\n"
        "A limiter call is a script that counts and sets a time to live. The load generator sends each\n"
        f"operation in one packet, on one of {KEYS:,} keys, and spreads its connections over three nodes.\n"
        "Redis has two replicas and `appendfsync always`, and gets `WAIT 1` after each command.\n"
        f"Each figure is the median of {rounds} rounds of {seconds:g} s.",
        table(
            ("operation", "connections", "kvnode/s", "p99 ms", "Redis/s", "p99 ms", "ratio"), rows
        ),
    )


if __name__ == "__main__":
    main()
