"""`make bench-doors`: the Redis front door beside redis-server, by Redis' own `redis-benchmark`.

Promises: both are asked by the same command, in turn, and a figure is the median of the rounds.
Never: takes an error for an answer: `redis-benchmark` ends at the first one, and so does this.
"""

from __future__ import annotations

import csv
import resource
import shutil
import socket
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median

import psutil

from bench.page import publish, table
from bench.systems import VALUE_BYTES, Running, kvnode, redis_servers

ROUNDS = 3
IDLE = 10_000
MANY = "-r 10000"
RUNS = (
    f"-t set -c 50 {MANY} -n 12000",
    f"-t set -c 256 {MANY} -n 12000",
    "-t set -c 256 -n 30000",
    f"-t get -c 50 {MANY} -n 40000",
    f"-t get -c 256 {MANY} -n 60000",
    "-t get -c 256 -n 60000",
    f"-t get -c 50 -P 16 {MANY} -n 150000",
    "-t get -c 50 -P 16 -n 200000",
)


def asked(running: Running, flags: str) -> tuple[float, float]:
    """Operations a second and p99 in ms, through the first member."""
    port = running.addresses[0].rpartition(":")[2]
    command = ["redis-benchmark", "-p", port, "-d", str(VALUE_BYTES), "--csv", *flags.split()]
    ran = subprocess.run(command, capture_output=True, text=True, check=False)
    if ran.returncode:
        sys.exit(f"redis-benchmark {flags}: {ran.stderr}")
    (row,) = csv.DictReader(ran.stdout.splitlines())
    return float(row["rps"]), float(row["p99_latency_ms"])


def compared(ours: Running, theirs: Running, flags: str) -> list[str]:
    """One line of the table."""
    rounds = [(*asked(ours, flags), *asked(theirs, flags)) for _ in range(ROUNDS)]
    per_s, p99, their_per_s, their_p99 = map(median, zip(*rounds, strict=True))
    figures = f"{per_s:,.0f} {p99:.1f} {their_per_s:,.0f} {their_p99:.1f} {per_s / their_per_s:.2f}"
    return [f"`{flags}`", *figures.split()]


def beside_idle(ours: Running) -> str:
    """What idle connections cost a node."""
    host, _, port = ours.addresses[0].rpartition(":")
    node, flags = psutil.Process(ours.pids[0]), f"-t get -c 50 {MANY} -n 40000"

    def look() -> str:
        p99 = median(asked(ours, flags)[1] for _ in range(ROUNDS))
        return f"{node.memory_info().rss / 1e6:.0f} MB and a p99 of {p99:.1f} ms"

    before = look()
    with ExitStack() as stack:
        for _ in range(IDLE):
            link = stack.enter_context(socket.create_connection((host, int(port))))
            link.sendall(b"PING\r\n")
            assert link.recv(16) == b"+PONG\r\n"
        return f"Under `{flags}` the node has {before}. With {IDLE:,} idle connections it has {look()}."


def main() -> None:
    """Measure, and write the section."""
    if not (shutil.which("redis-benchmark") and shutil.which("redis-server")):
        sys.exit("redis-server and redis-benchmark are needed: apt-get install redis-server")
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        ours, theirs = kvnode(Path(home), stack), redis_servers(Path(home), stack)
        rows = [compared(ours, theirs, flags) for flags in RUNS]
        idle = beside_idle(ours)
    publish(
        "The Redis front door",
        "bench-doors",
        "All connections go to one of three nodes, in mode `strong`. Without `-r` they use one key.\n"
        "Redis has two replicas and `appendfsync always`, but waits for no replica here:\n"
        f"`redis-benchmark` cannot send `WAIT`. Each figure is the median of {ROUNDS} rounds.",
        table(("redis-benchmark", "kvnode/s", "p99 ms", "Redis/s", "p99 ms", "ratio"), rows),
        idle,
    )


if __name__ == "__main__":
    main()
