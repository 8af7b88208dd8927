"""Run real nodes with small caches under a steady load, and report their resources over time.

Exits with 1 if a node's memory grows by 2 % in the last third, a node or a client ends, or too few
requests are answered.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
import tomllib
from collections import Counter
from collections.abc import Mapping, Sequence

import psutil

from kvctl import Client, KvError
from kvctl.testing import cluster
from tools.live.aws import client_environment
from tools.soak.load import Worker, running_load
from tools.soak.samples import GROWTH_MAX, Sample, measure, memory_growth

MB = 1024 * 1024
SETTINGS = {
    "memtable_bytes": MB,
    "cache_bytes": MB,
    "write_deadline_ms": 10_000,
    "grace_ms": 20_000,
}
"""The grace is short, so that tombstones are reaped during the run."""
SAMPLES, SAMPLES_A_LINE = 600, 10
RATE_MARGIN = 1.12
"""The load is so much faster than the required requests need."""


def watch(admin: Client, workers: Sequence[Worker], seconds: float) -> dict[str, list[Sample]]:
    """Sample all nodes for so long, and print some samples. Raises `psutil.Error` if a node ends."""
    nodes = {}
    for report in admin.admin.status().reports:
        assert report is not None, "a node does not answer"
        nodes[str(report.id)] = psutil.Process(report.pid)
    series: dict[str, list[Sample]] = {name: [] for name in nodes}
    columns = "".join(f" | {name} memory MB  files  disk MB" for name in nodes)
    print(f"minute  requests  failed{columns}", flush=True)
    began = time.monotonic()
    for number in range(SAMPLES + 1):
        time.sleep(max(0, began + seconds * number / SAMPLES - time.monotonic()))
        passed = time.monotonic() - began
        for name, node in nodes.items():
            series[name].append(measure(node, passed))
        if number % SAMPLES_A_LINE == 0:
            answered = sum(worker.answered for worker in workers)
            failed = sum(worker.failures.total() for worker in workers)
            print(f"{passed / 60:6.1f} {answered:9} {failed:7}{usage(admin, series)}", flush=True)
    return series


def usage(admin: Client, series: Mapping[str, list[Sample]]) -> str:
    """The columns of each node's latest sample, and of the disk use that it reports."""
    try:
        reports = admin.admin.status().reports
    except KvError:
        reports = ()
    disks = {str(report.id): f"{report.disk_bytes / MB:.1f}" for report in reports if report}
    return "".join(
        f" | {last.memory_bytes / MB:12.1f} {last.descriptors:6} {disks.get(name, '?'):>8}"
        for name, (*_, last) in series.items()
    )


def verdict(series: Mapping[str, list[Sample]], workers: Sequence[Worker], required: int) -> int:
    """Print the result, and return the exit code."""
    answered = sum(worker.answered for worker in workers)
    checks = [
        (answered >= required, f"{answered:,} requests were answered, of {required:,} needed")
    ]
    for name, samples in series.items():
        growth = memory_growth(samples)
        checks.append((growth < GROWTH_MAX, f"{name}: memory {growth:+.2%} in the last third"))
    for worker in workers:
        if not (worker.is_alive() and worker.answered):
            checks.append((False, f"{worker.name} has ended, or got no answer"))
    for failure, count in sum((worker.failures for worker in workers), Counter[str]()).items():
        print(f"{count} times {failure}")
    for passed, text in checks:
        print("ok    " if passed else "FAILED", text)
    return 0 if all(passed for passed, _ in checks) else 1


def main() -> int:
    """Run the soak."""
    parser = argparse.ArgumentParser(prog="python -m tools.soak", description=__doc__)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--requests", type=int, default=500_000)
    parser.add_argument(
        "--set", type=tomllib.loads, action="append", default=[], metavar="SETTING=VALUE"
    )
    args = parser.parse_args()
    if not (args.minutes > 0 and args.requests > 0):
        parser.error("--minutes and --requests must be above 0")
    settings = SETTINGS | {name: value for each in args.set for name, value in each.items()}
    seconds = args.minutes * 60
    with cluster(settings=settings) as running:
        environment = client_environment(running.dynamodb_endpoint)
        os.environ.clear()
        os.environ.update(environment)
        nodes = [running.node(name) for name in running.nodes]
        with running_load(nodes, args.requests * RATE_MARGIN / seconds) as workers:
            try:
                series = watch(running.client(timeout=10), workers, seconds)
            except psutil.Error as error:
                print(f"FAILED a node has ended: {error}", *running.events(), sep="\n")
                return 1
            if any(worker.failures for worker in workers):
                print("Requests have failed. The latest events:", *running.events(), sep="\n")
            return verdict(series, workers, args.requests)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KvError as problem:
        sys.exit(f"the soak cannot run: {problem}")
