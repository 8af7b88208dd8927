"""The cost of importing one large key of each type, at two sizes. `bench moving` runs it too.

python -m bench moving-large [ELEMENTS]
"""

from __future__ import annotations

import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

import psutil
import redis

from bench.page import publish, table
from kvctl.testing import cluster
from tools.live.redis_server import redis_server

ELEMENTS, SAMPLE_S = 1_000_000, 0.05
SETTINGS = {"preset": "redis", "memtable_bytes": 1024 * 1024}
ADDS = {
    "set": "'SADD', 'large', name",
    "hash": "'HSET', 'large', name, n",
    "sorted set": "'ZADD', 'large', n, name",
    "list": "'RPUSH', 'large', name",
    "stream": "'XADD', 'large', n .. '-1', 'name', name",
}


class KeyCost(NamedTuple):
    """What the import of one key took."""

    cpu_s: float
    written_mb: float
    peak_mb: float


def cpu_seconds(process: psutil.Process) -> float:
    """User and system time so far."""
    times = process.cpu_times()
    return float(times.user + times.system)


def import_cost(url: str, kind: str, count: int) -> KeyCost:
    """Give the Redis one key, and import it into a new node."""
    with redis.Redis.from_url(url, socket_timeout=600) as source:
        source.flushall()
        step = f"local name = redis.sha1hex(n) redis.call({ADDS[kind]})"
        source.eval(f"for n = 1, {count} do {step} end", 0)
    with cluster(1, settings=SETTINGS) as running:
        with redis.Redis.from_url(running.redis_url) as target:
            node = psutil.Process(target.info("server")["process_id"])
        cpu_before = cpu_seconds(node)
        written_before = node.io_counters().write_chars
        flags = "--connect", running.endpoints, "--timeout", "60s", "-o", "json"
        line = [sys.executable, "-m", "kvctl", *flags, "import", url]
        peak = 0
        with psutil.Popen(line, stdout=subprocess.PIPE) as kvctl:
            while kvctl.status() != psutil.STATUS_ZOMBIE:
                peak = max(peak, kvctl.memory_info().rss)
                time.sleep(SAMPLE_S)
            cpu_s = cpu_seconds(kvctl)
            result = json.load(kvctl.stdout)
        assert result["equal"] == 1, result
        node.terminate()
        while node.status() != psutil.STATUS_ZOMBIE:
            time.sleep(SAMPLE_S)
        cpu_s += cpu_seconds(node) - cpu_before
        written = node.io_counters().write_chars - written_before
    return KeyCost(cpu_s, written / 1e6, peak / 1e6)


def main(count: int = ELEMENTS) -> None:
    """Measure, and publish the result."""
    rows = []
    with tempfile.TemporaryDirectory() as folder, redis_server(Path(folder)) as url:
        for kind in ADDS:
            small = import_cost(url, kind, count // 10)
            large = import_cost(url, kind, count)
            row = [kind]
            for tenth, whole, unit in zip(small, large, ("s", "MB", "MB"), strict=True):
                row += f"{whole:,.0f} {unit}", f"{whole / tenth:.2f}"
            print(*row, sep="  ", file=sys.stderr)
            rows.append(row)
    columns = "type", "CPU time", "ratio", "written by the node", "ratio", "kvctl's memory", "ratio"
    publish(
        "moving-large",
        f"`kvctl import` copies one key with {count:,} elements of 40 B from a Redis into one new node, and "
        f"compares it. The CPU time is that of kvctl and the node, which is measured until it has stopped. "
        f"Each ratio is to a key with {count // 10:,} "
        "elements, from one run of each size. The memtable has 1 MB, so that both sizes are flushed: with the "
        "default, the smaller key reaches only the log, which is about half of its writes.",
        table(columns, rows),
    )


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
