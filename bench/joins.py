"""`make bench-joins`: the rate of a join without clients and beside one, and that client's latency.

python -m bench.joins [PAIRS] [KEYSxBYTES ...]
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median, quantiles
from threading import Event
from typing import NamedTuple

from bench.backup import write_backup
from bench.large.moves import restore_s
from bench.large.site import Site
from bench.page import publish, table
from kvctl import Client

RATE, ALONE_S = 100, 8
SHAPES = ("100000x5000", "500000x100")


class Join(NamedTuple):
    """One measured join."""

    keys_per_s: float
    p99_alone_ms: float = 0.0
    p99_beside_ms: float = 0.0


def p99_ms(connect: str, stop: Event) -> float:
    """Read and write until `stop`. A latency counts from when its request was due."""
    latencies: list[float] = []
    with Client(connect, 10) as client:
        client.put("client:0", b"", mode="strong")
        due = time.monotonic()
        while not stop.wait(due - time.monotonic()):
            key = f"client:{len(latencies) // 2 % 1_000}"
            if len(latencies) % 2 == 0:
                client.put(key, bytes(100), mode="strong")
            else:
                client.get(key, mode="strong")
            latencies.append(time.monotonic() - due)
            due += 1 / RATE
    return 1_000 * quantiles(latencies, n=100, method="inclusive")[-1]


def commit(site: Site) -> float:
    """Carry out the staged join. Returns its keys a second."""
    began = time.monotonic()
    site.ctl("cluster", "commit", "--yes")
    site.wait("ring-ready")
    seconds = time.monotonic() - began
    return site.until("n4", bool).keys / seconds


def join(site: Site, *, with_client: bool) -> Join:
    """Add a fourth node to a copy of the filled cluster."""
    site.down(wipe=True)
    shutil.copytree(site.home / "filled", site.home / "cluster")
    os.sync()
    site.up()
    connect = ",".join(node["address"] for node in site.ctl("node", "ls")["nodes"])
    site.ctl("node", "add", "n4")
    site.ctl("cluster", "join", "n4")
    site.ctl("cluster", "plan")
    if not with_client:
        return Join(commit(site))
    begins, ends = Event(), Event()
    with ThreadPoolExecutor(1) as pool:
        alone, beside = (pool.submit(p99_ms, connect, stop) for stop in (begins, ends))
        try:
            time.sleep(ALONE_S)
            begins.set()
            keys_per_s = commit(site)
        finally:
            begins.set()
            ends.set()
    return Join(keys_per_s, alone.result(), beside.result())


def measure(keys: int, value_bytes: int, pairs: int) -> list[str]:
    """The cells of one shape of data."""
    joins: dict[bool, list[Join]] = {False: [], True: []}
    with tempfile.TemporaryDirectory() as home:
        site = Site(Path(home), 9 * keys * (value_bytes + 200))
        try:
            write_backup(site.home / "backup", keys, value_bytes)
            restore_s(site)
            site.down()
            (site.home / "cluster").rename(site.home / "filled")
            for pair in range(pairs):
                for with_client in (True, False) if pair % 2 else (False, True):
                    joins[with_client].append(join(site, with_client=with_client))
                    print(joins[with_client][-1], file=sys.stderr)
        finally:
            site.down()
    idle, beside = (Join(*map(median, zip(*runs, strict=True))) for runs in joins.values())
    return [
        f"{keys:,} of {value_bytes:,} B",
        f"{idle.keys_per_s:,.0f}",
        f"{beside.keys_per_s:,.0f} ({beside.keys_per_s / idle.keys_per_s:.2f})",
        f"{beside.p99_alone_ms:.1f}",
        f"{beside.p99_beside_ms:.1f} ({beside.p99_beside_ms / beside.p99_alone_ms:.1f})",
    ]


def main(pairs: str = "3", *shapes: str) -> None:
    """Measure, and write the section."""
    sizes = (map(int, shape.split("x")) for shape in shapes or SHAPES)
    rows = [measure(keys, value_bytes, int(pairs)) for keys, value_bytes in sizes]
    head = "values", "keys/s, idle", "keys/s with the client", "p99 ms, no join", "p99 ms, join"
    publish(
        "joins",
        f"A fourth node joins three SQLite nodes. The client sends {RATE} `strong` reads and writes per second, "
        "one at a time, and a latency counts from when its request was due. A failed request ends the benchmark. "
        f"Figures are medians, with ratios in brackets. Pairs of runs: {pairs}.",
        table(head, rows),
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
