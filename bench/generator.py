"""Runs the load generator `load.c` or the Python client, and measures what the servers use."""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path

import psutil

from bench.results import ROOT
from bench.systems import Running, System
from kvctl.operate.bench import Bench, Plan

KEYS = 10_000
WARM_MS = 500
IDLE_CORES, IDLE_WINDOW_S, IDLE_WINDOWS = 0.2, 0.4, 8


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
    requests: int = 0,
    routes: str = "",
) -> dict[str, float]:
    """Let the load generator ask. No seconds: it writes each key once, or makes so many `requests`.

    routes: for each key the place of the address that is asked for it. Without them any is asked.
    """
    asked = system.put if op == "put" else system.get
    numbers = [WARM_MS if seconds else 0, in_flight, seconds, keys, 1, asked.replies]
    words = [
        system.protocol,
        *map(str, numbers),
        "0" if seconds else str(requests or 1),
        system.hello,
    ]
    ran = subprocess.run(
        [load, *words, *running.addresses],
        input=asked.text.encode(),
        capture_output=True,
        env={"ROUTES": routes} if routes else {},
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


def figures(
    load: Path,
    system: System,
    running: Running,
    op: str,
    connections: int,
    seconds: float,
    keys: int,
    routes: str = "",
) -> dict[str, float]:
    """The rate, latency and CPU time per request of one run, by unit."""
    before = {pid: cpu_s([pid]) for pid in running.pids}
    run = by_generator(load, system, running, op, connections, seconds, keys=keys, routes=routes)
    cpu_us = [(cpu_s([pid]) - used) * 1e6 / run["all_ops"] for pid, used in before.items()]
    return {
        "requests/s": round(run["ops"] / run["seconds"], 1),
        "p50 ms": run["p50_us"] / 1_000,
        "p99 ms": run["p99_us"] / 1_000,
        "CPU µs, all nodes": round(sum(cpu_us), 1),
        "CPU µs, busiest node": round(max(cpu_us), 1),
    }


def wait_until_idle(systems: Iterable[Running]) -> float:
    """Give the background work of the last run a few seconds to end. Returns the cores still in use."""
    pids = [pid for system in systems for pid in system.pids]
    for _ in range(IDLE_WINDOWS):
        before = cpu_s(pids)
        time.sleep(IDLE_WINDOW_S)
        cores = (cpu_s(pids) - before) / IDLE_WINDOW_S
        if cores < IDLE_CORES:
            break
    return cores
