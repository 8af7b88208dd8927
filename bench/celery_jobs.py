"""`make bench-celery`: the jobs of real Celery and BullMQ, beside one Redis that syncs every write.

python -m bench celery [CHECKOUT]      also beside five nodes of another release
"""

from __future__ import annotations

import argparse
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import psutil

from bench.headline import OURS, OURS_ON_FIVE
from bench.page import publish, table
from bench.rates import version_of
from bench.results import ROOT, Samples, ratios, spread
from bench.systems import kvnode
from tools.live.applications import JOBS, QUEUES, WITHIN_S, Application
from tools.live.procs import free_ports

RUNS = 3
LIBRARIES = {"Celery": "celery", "BullMQ": "bullmq"}
METHOD = f"""\
One producer sends {JOBS:,} small jobs, and then one worker with default settings runs them.
Both connect to one node of a three- or five-node cluster with fsync, or to one Redis with `appendfsync always`.
Each figure is the median of {RUNS} interleaved runs, and their range. Sending includes the producer's start.
CPU time is that of all nodes with their Lua processes, from the producer's start to the end of the run.
A run ends when 98 % of the jobs are done."""
SENT, RUN, CPU = "jobs sent per second", "jobs run per second", "CPU ms a job"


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


def cpu_seconds(pids: list[int]) -> float:
    """What these processes and their children have used so far."""
    processes = [psutil.Process(pid) for pid in pids]
    processes += [child for process in processes for child in process.children()]
    return float(sum(sum(process.cpu_times()[:2]) for process in processes))


def measure(application: Application, library: str, pids: list[int]) -> dict[str, float]:
    """The figures of one run. The last few jobs are left out, because some are delayed."""
    producer, worker = QUEUES[library]
    began, used = time.monotonic(), cpu_seconds(pids)
    application.run(producer)
    sent, most = JOBS / (time.monotonic() - began), JOBS * 98 // 100
    with application.started(worker):
        began = time_when(lambda: bool(application.done))
        rate = most / (time_when(lambda: len(application.done) >= most) - began)
        return {SENT: sent, RUN: rate, CPU: 1000 * (cpu_seconds(pids) - used) / JOBS}


def one_run(source: Path | None, nodes: int) -> dict[str, float]:
    """Each library on new nodes of this checkout; without one, on a new Redis."""
    figures: dict[str, float] = {}
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        home, pids = Path(folder), list[int]()
        if source is None:
            url = stack.enter_context(one_redis(home))
        else:
            addresses, pids, _ = kvnode(home / "nodes", stack, source=source, count=nodes)
            url = f"redis://{addresses[0]}"
        for name, library in LIBRARIES.items():
            (home / library).mkdir()
            found = measure(Application(home / library, url), library, pids)
            figures |= {f"{name} {quantity}": value for quantity, value in found.items()}
    return figures


def main() -> None:
    """Measure the servers in turn."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path, nargs="?")
    other = parser.parse_args().checkout
    servers: dict[str, tuple[Path | None, int]] = {
        OURS: (ROOT, 3),
        OURS_ON_FIVE: (ROOT, 5),
        "Redis": (None, 1),
    }
    if other:
        servers[f"{version_of(other)}, 5 nodes"] = other.resolve(), 5
    samples: Samples = {name: {} for name in servers}
    for name in list(servers) * RUNS:
        for quantity, value in one_run(*servers[name]).items():
            samples[name].setdefault(quantity, []).append(value)
    head, rows = ["", *servers, *["ratio"] * bool(other)], []
    for quantity, ours in samples[OURS_ON_FIVE].items():
        values = [each[quantity] for each in samples.values()]
        cells = [spread(each, int(CPU in quantity)) if any(each) else "" for each in values]
        rows.append([quantity, *cells, *([spread(ratios(ours, values[-1]), 2)] if other else [])])
    if other:
        print(table(head, rows))
    published = table(head[:4], [row[:4] for row in rows])  # without the other checkout
    publish("celery", METHOD, published, samples=samples)


if __name__ == "__main__":
    main()
