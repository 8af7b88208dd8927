"""What encryption and metrics cost, as ratios to a plain cluster: `python -m bench overhead [ROUNDS]`."""

from __future__ import annotations

import sys
import tempfile
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

import psutil
from msgspec.structs import replace

from bench.page import publish, table
from bench.results import in_turn, ratios, spread
from bench.systems import kvnode
from kvctl import Client
from kvctl.operate.bench import Bench, Plan
from tools.live.procs import free_ports

ROUNDS, SECONDS, SCRAPE_S = 7, 2, 1.0
LOADS = (
    Plan(op="get", in_flight=256),
    Plan(op="put", in_flight=256),
    Plan(op="get", in_flight=256, mode="strong"),
    Plan(op="put", in_flight=256, mode="strong"),
    Plan(op="put", in_flight=256, value_bytes=9_000),
    Plan(op="get", in_flight=1),
)


class Round(NamedTuple):
    """One measurement of one cluster."""

    per_s: float
    cpu_us: float
    """For one request."""
    p99_ms: float


class Contender:
    """A cluster of three nodes, and its client."""

    def __init__(
        self, home: Path, stack: ExitStack, *, secure: bool = False, metrics: bool = False
    ) -> None:
        flags = ["--secure"] if secure else []
        self._metrics_ports = free_ports(3, in_a_row=True) if metrics else []
        if metrics:
            flags += ["--metrics", str(self._metrics_ports[0])]
        running = kvnode(home, stack, *flags)
        key = home / "clusters/local/keys/admin.key" if secure else ""
        self.client = stack.enter_context(Client(running.connect, key=key))
        self._processes = [psutil.Process(), *map(psutil.Process, running.pids)]

    def measure(self, bench: Bench) -> Round:
        """Run one round."""
        requests, cpu_s = self._totals()
        done = threading.Event()
        with ThreadPoolExecutor(1) as pool:
            scraper = pool.submit(self._scrape, done)
            try:
                result = bench.run()
            finally:
                done.set()
        scraper.result()
        assert not result.errors, result.errors
        requests_after, cpu_s_after = self._totals()
        cpu_us = (cpu_s_after - cpu_s) * 1e6 / (requests_after - requests)
        return Round(result.ops_per_s, cpu_us, result.latency.percentiles_ms([99])[0] or 0.0)

    def _scrape(self, done: threading.Event) -> None:
        while not done.wait(SCRAPE_S):
            for port in self._metrics_ports:
                with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as answer:
                    assert b"kvnode_requests_total" in answer.read()

    def _totals(self) -> tuple[int, float]:
        reports = self.client.admin.status().reports
        requests = sum(report.counters.get("requests", 0) for report in reports if report)
        return requests, sum(sum(process.cpu_times()[:2]) for process in self._processes)


def compare(clusters: dict[str, Contender], load: Plan, rounds: int) -> list[list[str]]:
    """A row for each cluster but the plain one."""
    label = f"{load.mode} {load.op}, {load.value_bytes:,} B, {load.in_flight} in flight"
    print(label, file=sys.stderr)
    plan = replace(load, duration_s=SECONDS, keys=2_000)
    benches = {name: Bench(cluster.client, plan) for name, cluster in clusters.items()}
    for bench in benches.values():
        bench.load()
    measured: dict[str, list[Round]] = {name: [] for name in clusters}
    for name in in_turn(list(clusters), rounds):
        measured[name].append(clusters[name].measure(benches[name]))
    columns = {name: list(zip(*runs, strict=True)) for name, runs in measured.items()}
    plain = columns.pop("plain")
    return [
        [label, name, *(spread(each, 2) for each in map(ratios, values, plain))]
        for name, values in columns.items()
    ]


def main() -> None:
    """Measure, and publish the result."""
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else ROUNDS
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        clusters = {
            "plain": Contender(Path(home, "plain"), stack),
            "`--secure`": Contender(Path(home, "secure"), stack, secure=True),
            "`--metrics`": Contender(Path(home, "metrics"), stack, metrics=True),
        }
        rows = [row for load in LOADS for row in compare(clusters, load, rounds)]
    publish(
        "overhead",
        f"Clusters of three nodes take turns for {rounds} rounds of {SECONDS} s. Figures are ratios "
        "to a cluster without the option.\nMetrics are scraped every second. CPU time includes the Python client.",
        table(("workload", "option", "throughput", "CPU time", "p99"), rows),
    )


if __name__ == "__main__":
    main()
