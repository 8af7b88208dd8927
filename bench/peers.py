"""`make bench-peers`: kvnode beside Redis, etcd and memcached, in turn, on this machine.

Promises: every system gets the same keys, values, connections and seconds, and is measured in each
round, so that a slow minute of the machine hits all of them. A figure is the median of the rounds.
It measures twice: in runs that are long enough to hold flushes, and in bursts.
Never: runs two systems at once; counts what it did to warm up.

    python -m bench.peers [SECONDS] [ROUNDS]       SECONDS of a burst; a long run has five times as many
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import product
from pathlib import Path

import psutil

from bench.report import Figure, Point, Workload, write
from bench.systems import SYSTEMS, Running, System
from kvctl import Client
from kvctl.operate.bench import Bench, Plan

ROOT = Path(__file__).parents[1]
KEYS = 10_000
IN_FLIGHT = (1, 50, 256)
WARM_MS = 500
SUSTAINED_KEYS, SUSTAINED_BURSTS = 100_000, 5
"""The keys of a long run, and how many times as long as a burst it is."""


def built(home: Path) -> Path:
    """The load generator, compiled."""
    compiler = shutil.which("cc")
    if compiler is None:
        sys.exit("A C compiler is needed for the load generator: apt-get install gcc libc6-dev")
    program = home / "load"
    subprocess.run([compiler, "-O2", "-o", program, ROOT / "bench/load.c"], check=True)
    return program


def cpu_s(pids: list[int]) -> float:
    """CPU seconds that these processes and their threads have used."""
    times = [psutil.Process(pid).cpu_times() for pid in pids]
    return float(sum(time.user + time.system for time in times))


def by_generator(
    load: Path,
    system: System,
    running: Running,
    op: str,
    in_flight: int,
    seconds: float,
    *,
    keys: int = KEYS,
) -> dict[str, float]:
    """Let the load generator ask. No seconds: it writes each key once."""
    asked = system.put if op == "put" else system.get
    numbers = [WARM_MS if seconds else 0, in_flight, seconds, keys, 1, asked.replies]
    words = [system.protocol, *map(str, numbers), "0" if seconds else "1", system.hello]
    ran = subprocess.run(
        [load, *words, *running.addresses], input=asked.text.encode(), capture_output=True
    )
    if ran.returncode:
        raise RuntimeError(f"{system.name}, {op}: {ran.stderr.decode()}")
    told: dict[str, float] = json.loads(ran.stdout)
    if told["errors"]:
        raise RuntimeError(f"{system.name}, {op}: {told['errors']} errors: {told['first_error']}")
    return told


def by_client(bench: Bench, plan: Plan) -> dict[str, float]:
    """Let our Python client ask, as `kvctl bench` does."""
    bench.switch_to(plan)
    result = bench.run()
    if result.errors:
        raise RuntimeError(f"{plan.mode} {plan.op}: {dict(result.errors)}")
    took = zip(("p50", "p99", "p999"), result.latency.percentiles_ms((50, 99, 99.9)), strict=True)
    return {
        "ops": result.ops,
        "all_ops": result.ops,
        "seconds": result.took_s,
        **{f"{name}_us": (ms or 0) * 1_000 for name, ms in took},
        "cpu_s": result.client_cpu * result.took_s,
    }


def measured(system: System, load: Path, home: Path, work: Workload) -> Iterator[Point]:
    """Start the system, fill it, and measure all its points."""
    with system.running(home) as running, ExitStack() as stack:
        if system.python:
            client = stack.enter_context(Client(running.connect))
        else:
            by_generator(load, system, running, "put", max(IN_FLIGHT), 0, keys=work.keys)
        for op, in_flight in product(("put", "get"), work.in_flight):
            if system.python:
                plan = Plan(
                    op=op,
                    mode=system.python,
                    keys=work.keys,
                    in_flight=in_flight,
                    duration_s=work.seconds,
                )
                if op == "put":  # the gets read the keys of the last puts
                    bench = Bench(client, plan)
                    bench.load()
                told, server_us = by_client(bench, plan), None
            else:
                before = cpu_s(running.pids)
                told = by_generator(
                    load, system, running, op, in_flight, work.seconds, keys=work.keys
                )
                server_us = (cpu_s(running.pids) - before) * 1e6 / told["all_ops"]
            figure = Figure(
                per_s=told["ops"] / told["seconds"],
                p50_ms=told["p50_us"] / 1_000,
                p99_ms=told["p99_us"] / 1_000,
                p999_ms=told["p999_us"] / 1_000,
                server_us=server_us,
                client_us=told["cpu_s"] * 1e6 / told["all_ops"],
            )
            yield Point(work, system.name, op, in_flight, figure)


def main() -> None:
    """Run all rounds, and write the report."""
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 2.0
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 3
    there = [system for system in SYSTEMS if not system.missing]
    for system in SYSTEMS:
        if system.missing:
            print(f"{system.name} is left out: {', '.join(system.missing)} is not installed")
    if len(there) < len(SYSTEMS):
        print("Debian has them all: apt-get install redis-server etcd-server memcached")
    works = (
        Workload("Sustained", SUSTAINED_KEYS, SUSTAINED_BURSTS * seconds, IN_FLIGHT[-1:]),
        Workload("Bursts", KEYS, seconds, IN_FLIGHT),
    )
    points: list[Point] = []
    with tempfile.TemporaryDirectory() as directory:
        load = built(Path(directory))
        for work, number, system in product(works, range(rounds), there):
            print(f"{work.title}, round {number + 1} of {rounds}: {system.name}", flush=True)
            with tempfile.TemporaryDirectory() as home:
                points += measured(system, load, Path(home, "data"), work)
    write(points, there, works, rounds)


if __name__ == "__main__":
    main()
