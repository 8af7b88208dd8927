"""The cost of importing one large key of each type, at two sizes.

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
from kvctl.operate.orders import obeyed
from kvctl.testing import TemporaryCluster, cluster
from kvnode.protocol.requests import RunScrub
from tools.live.redis_server import redis_server
from tools.live.watching import until

ELEMENTS, SAMPLE_S = 1_000_000, 0.05
NODES = 5
PATIENCE_S = 600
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


def fill(url: str, kind: str, count: int) -> None:
    """Leave the Redis with one key of so many elements."""
    with redis.Redis.from_url(url, socket_timeout=PATIENCE_S) as source:
        source.flushall()
        step = f"local name = redis.sha1hex(n) redis.call({ADDS[kind]})"
        source.eval(f"for n = 1, {count} do {step} end", 0)


def node_process(running: TemporaryCluster, name: str) -> psutil.Process:
    """The process of a node."""
    with redis.Redis.from_url(running.node(name).redis_url) as node:
        return psutil.Process(node.info("server")["process_id"])


def flush_memtables(running: TemporaryCluster) -> None:
    """Wait until every node has its rows in the table. A clean stop would leave them in the log."""
    admin = running.client().admin
    # A scrub begins with a flush, also one of no leaves.
    replies = admin.ask_each(lambda rid, _: RunScrub(rid, ()), running.nodes, PATIENCE_S)
    if problem := obeyed(replies).problem("the flush", ""):
        raise problem

    def are_flushed() -> bool:
        return all(report and not report.counters["flushing"] for report in admin.status().reports)

    until(are_flushed, "the flush", PATIENCE_S, look_s=0.5)


def command_cost(running: TemporaryCluster, *arguments: str) -> tuple[KeyCost, dict[str, object]]:
    """Run kvctl, flush the memtables, and stop the nodes. Returns the cost and kvctl's result."""
    nodes = [node_process(running, name) for name in running.nodes]
    flush_memtables(running)
    cpu_before = sum(map(cpu_seconds, nodes))
    written_before = sum(node.io_counters().write_chars for node in nodes)
    flags = "--connect", running.endpoints, "--timeout", "60s", "-o", "json"
    line = [sys.executable, "-m", "kvctl", *flags, *arguments]
    peak = 0
    with psutil.Popen(line, stdout=subprocess.PIPE) as kvctl:
        while kvctl.status() != psutil.STATUS_ZOMBIE:
            peak = max(peak, kvctl.memory_info().rss)
            time.sleep(SAMPLE_S)
        cpu_s = cpu_seconds(kvctl)
        result = json.load(kvctl.stdout)
    flush_memtables(running)
    for node in nodes:
        node.terminate()
    until(lambda: all(n.status() == psutil.STATUS_ZOMBIE for n in nodes), "the stop", PATIENCE_S)
    cpu_s += sum(map(cpu_seconds, nodes)) - cpu_before
    written = sum(node.io_counters().write_chars for node in nodes) - written_before
    return KeyCost(cpu_s, written / 1e6, peak / 1e6), result


def import_cost(url: str, kind: str, count: int) -> KeyCost:
    """Give the Redis one key, and import it into a new cluster."""
    fill(url, kind, count)
    with cluster(NODES) as running:
        cost, result = command_cost(running, "import", url)
    assert result["equal"] == 1, result
    return cost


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
    columns = (
        "type",
        "CPU time",
        "ratio",
        "written by all nodes",
        "ratio",
        "kvctl's memory",
        "ratio",
    )
    publish(
        "moving-large",
        f"`kvctl import` copies one key with {count:,} elements of 40 B from a Redis into a new cluster, and "
        f"compares it. The cluster has {NODES} nodes with default settings, and keeps three copies. "
        "After the import, the nodes flush their memtables and stop, so the written bytes include both the "
        "log and the table. The CPU time is that of kvctl and all nodes until then. "
        f"Each ratio divides the figure to its left by that for a key with {count // 10:,} elements, "
        "so 10 means linear growth. Each size is run once. "
        "Other programs share the cores, so the CPU times are approximate.",
        table(columns, rows),
    )


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
