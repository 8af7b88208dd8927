"""`make bench-keys`: what CURVE and the check of roles cost, as ratios in one run.

Promises: a cluster with keys and one without take turns, in alternating order, and each ratio is of
two neighbouring rounds. CPU time is that of three nodes and the client together. Never: compares
rounds that are far apart in time.
"""

from __future__ import annotations

import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import NamedTuple

import psutil
from msgspec.structs import replace

from bench.page import publish, table
from bench.systems import kvnode
from kvctl import Client
from kvctl.operate.bench import Bench, Plan

ROUNDS, SECONDS = 7, 2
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


class Contender:
    """A cluster of three nodes, and its client."""

    def __init__(self, home: Path, stack: ExitStack, *, secure: bool) -> None:
        running = kvnode(home, stack, *["--secure"] * secure)
        key = home / "clusters/local/keys/admin.key" if secure else ""
        self.client = stack.enter_context(Client(running.connect, key=key))
        self._processes = [psutil.Process(), *map(psutil.Process, running.pids)]

    def measure(self, bench: Bench) -> Round:
        """Run one round."""
        requests, cpu_s = self._totals()
        result = bench.run()
        assert not result.errors, result.errors
        requests_after, cpu_s_after = self._totals()
        return Round(result.ops_per_s, (cpu_s_after - cpu_s) * 1e6 / (requests_after - requests))

    def _totals(self) -> tuple[int, float]:
        reports = self.client.admin.status().reports
        requests = sum(report.counters.get("requests", 0) for report in reports if report)
        return requests, sum(sum(process.cpu_times()[:2]) for process in self._processes)


def compare(plain: Contender, keyed: Contender, load: Plan, rounds: int) -> list[str]:
    """A row of the table."""
    plan = replace(load, duration_s=SECONDS, keys=2_000)
    benches = {each: Bench(each.client, plan) for each in (plain, keyed)}
    for bench in benches.values():
        bench.load()
    pairs = []
    for number in range(rounds):
        order = (plain, keyed) if number % 2 else (keyed, plain)
        measured = {each: each.measure(benches[each]) for each in order}
        pairs.append((measured[plain], measured[keyed]))
    row = [
        f"{load.mode} {load.op}, {load.value_bytes:,} bytes",
        str(load.in_flight),
        f"{median(without.per_s for without, _ in pairs):,.0f}",
        spread([with_keys.per_s / without.per_s for without, with_keys in pairs]),
        spread([with_keys.cpu_us / without.cpu_us for without, with_keys in pairs]),
    ]
    print(*row, sep=" | ", file=sys.stderr)
    return row


def spread(ratios: list[float]) -> str:
    """The median, and the lowest and highest."""
    return f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"


def main() -> None:
    """Measure, and write the section. The argument is the number of rounds."""
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else ROUNDS
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        plain = Contender(Path(directory, "plain"), stack, secure=False)
        keyed = Contender(Path(directory, "keyed"), stack, secure=True)
        rows = [compare(plain, keyed, load, rounds) for load in LOADS]
    publish(
        "What keys cost",
        "bench-keys",
        f"Three nodes of `kvctl up --secure` against three of `kvctl up`, with the Python client: {rounds}\n"
        f"pairs of rounds of {SECONDS} s. Ratios are with keys to without: the median, and the range.",
        table(("load", "in flight", "without keys, a second", "throughput", "CPU time"), rows),
    )


if __name__ == "__main__":
    main()
