"""`make bench-celery`: Celery's jobs per second, beside one Redis that syncs every write."""

from __future__ import annotations

import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.page import publish, table
from kvctl.testing import cluster
from tools.live.applications import JOBS, QUEUES, WITHIN_S, Application
from tools.live.procs import free_ports

RUNS = 3
METHOD = f"""\
One producer sends {JOBS:,} small jobs, and then one worker with default settings runs them.
Three nodes with fsync, beside one Redis with `appendfsync always`.
The median of {RUNS} interleaved runs, and their range. Sending includes the producer's start."""


@contextmanager
def three_nodes(folder: Path) -> Iterator[str]:
    """The URL of a new cluster."""
    with cluster() as running:
        yield running.redis_url


@contextmanager
def one_redis(folder: Path) -> Iterator[str]:
    """The URL of a new Redis."""
    (port,) = free_ports(1)
    flags = f"--bind 127.0.0.1 --port {port} --appendonly yes --appendfsync always --logfile log"
    log = folder / "log"
    with subprocess.Popen(["redis-server", *flags.split()], cwd=folder) as server:
        try:
            time_when(lambda: log.exists() and "Ready to accept" in log.read_text())
            yield f"redis://127.0.0.1:{port}"
        finally:
            server.kill()


def time_when(condition: Callable[[], bool]) -> float:
    """The time at which a condition has come true."""
    deadline = time.monotonic() + WITHIN_S
    while not condition():
        assert time.monotonic() < deadline, "the run does not end"
        time.sleep(0.05)
    return time.monotonic()


def rates(application: Application) -> tuple[float, float]:
    """Jobs sent per second, and jobs run. The last few are left out, because some are delayed."""
    producer, worker = QUEUES["celery"]
    began = time.monotonic()
    application.run(producer)
    sent, most = JOBS / (time.monotonic() - began), JOBS * 98 // 100
    with application.started(worker):
        began = time_when(lambda: bool(application.done))
        return sent, most / (time_when(lambda: len(application.done) >= most) - began)


def main() -> None:
    """Measure both servers in turn."""
    servers = {"kvnode": three_nodes, "Redis": one_redis}
    runs: dict[str, list[tuple[float, float]]] = {name: [] for name in servers}
    for name in list(servers) * RUNS:
        with tempfile.TemporaryDirectory() as folder, servers[name](Path(folder)) as url:
            runs[name].append(rates(Application(Path(folder), url)))
    rows = [[name, *map(_summary, zip(*runs[name], strict=True))] for name in servers]
    publish(
        "celery", METHOD, table(("server", "jobs sent per second", "jobs run per second"), rows)
    )


def _summary(values: tuple[float, ...]) -> str:
    return f"{statistics.median(values):,.0f} ({min(values):,.0f} to {max(values):,.0f})"


if __name__ == "__main__":
    main()
