"""`make bench-steady`: ten minutes of gets and puts, half and half, at half of the peak.
A shorter run at 80 % of the peak stands beside it.

Promises: a request's time counts from when it was due, so a stall counts for all that it held up.
The speed of the machine is measured beside it, because a shared one may fall below the load.
Never: leaves out a bad second.

    python -m bench.steady [SECONDS]
"""

from __future__ import annotations

import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import pairwise
from pathlib import Path
from statistics import harmonic_mean

import psutil

from bench.page import publish, table
from bench.systems import kvnode
from kvctl import Client
from kvctl.operate.bench import Bench, Plan
from kvctl.render.cluster import turns_json

KEYS, IN_FLIGHT, PEAK_S = 100_000, 256, 30
RUNS = {0.5: 1.0, 0.8: 0.05}
"""Share of the peak -> share of the time."""
PROBE_STEPS, WINDOW = 3_000, 20
"""The fixed work that is timed at each look, and how many looks (of a quarter second) are one speed."""


def machine_speed() -> float:
    """How often this machine does a fixed piece of Python in a second of CPU time."""
    before = time.thread_time()
    sum([step % 7 for step in range(PROBE_STEPS)])
    return 1 / (time.thread_time() - before)


@contextmanager
def loaded(seconds: float, rate: float | None) -> Iterator[tuple[Bench, Client, int]]:
    """A run on three new nodes whose keys are written, its client, and the first node's pid."""
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        running = kvnode(Path(home), stack)
        client = stack.enter_context(Client(running.connect))
        plan = Plan(op="mixed", keys=KEYS, in_flight=IN_FLIGHT, duration_s=seconds, rate=rate)
        bench = Bench(client, plan)
        bench.load()
        yield bench, client, running.pids[0]


def peak() -> tuple[float, list[float], float]:
    """Requests a second when each answer is followed by the next request: in all, and second by
    second. And the speed of the machine meanwhile.
    """
    looks: dict[int, tuple[float, int]] = {}
    speeds: list[float] = []

    def look(share: float, ops: int) -> None:
        if share:
            looks[int(time.monotonic())] = time.monotonic(), ops
            speeds.append(machine_speed())

    with loaded(PEAK_S, None) as (bench, _, _):
        whole = bench.run(look).ops_per_s
    each = [(n - m) / (b - a) for (a, m), (b, n) in pairwise(looks.values())]
    return whole, each, harmonic_mean(speeds)


def quarters(megabytes: list[float]) -> str:
    """The highest figure of each quarter of a run."""
    size = len(megabytes) // 4
    return ", ".join(f"{max(megabytes[at * size : (at + 1) * size]):.0f}" for at in range(4))


def spread(speeds: list[float]) -> str:
    """The speed in the slowest window, in the whole run, and in the fastest window."""
    starts = range(max(1, len(speeds) - WINDOW + 1))
    windows = [harmonic_mean(speeds[start : start + WINDOW]) for start in starts]
    return f"{min(windows):.2f}, {harmonic_mean(speeds):.2f}, {max(windows):.2f}"


def steady(seconds: float, rate: float, peak_speed: float) -> dict[str, str]:
    """The figures of one run at this rate. peak_speed: that of the machine during the peak."""
    speeds: list[float] = []
    done: dict[int, int] = {}
    memory: list[float] = []
    disk: list[float] = []
    with loaded(seconds, rate) as (bench, client, pid):
        node = psutil.Process(pid)
        files = {Path(file.path) for file in node.open_files() if ".db" in file.path}

        def look(share: float, ops: int) -> None:
            if share:
                done[int(time.monotonic())] = ops
                speeds.append(machine_speed() / peak_speed)
                memory.append(node.memory_info().rss / 1e6)
                disk.append(sum(file.stat().st_size for file in files) / 1e6)

        result = bench.run(look)
        report = client.admin.status().reports[0]
        log = sum(file.stat().st_size for file in files if file.name.startswith("log")) / 1e6
    assert report is not None
    stalls = max(done) - min(done) - sum(b > a for a, b in pairwise(done.values()))
    took = result.latency.percentiles_ms((50, 99, 99.9))
    return {
        "seconds": f"{seconds:.0f}",
        "requests a second": f"{result.ops_per_s:,.0f}",
        "p50, p99, p99.9 in ms": ", ".join(f"{ms:.1f}" for ms in took),
        "p99 to p50": f"{(took[1] or 0) / (took[0] or 1):.1f}",
        "the machine's speed, to that during the peak: slowest 5 s, all, fastest": spread(speeds),
        "errors": str(result.errors.total()),
        "seconds without progress": str(stalls),
        "most memory of a node in each quarter, MB": quarters(memory),
        "most disk of a node in each quarter, MB": quarters(disk),
        "of that its log in the end, MB": f"{log:.0f}",
        "its keys and values, MB": f"{report.value_bytes / 1e6:.0f}",
        "its turns in the last minute": ", ".join(
            f"{n} `{ms}`" for ms, n in turns_json(report).items()
        ),
    }


def main() -> None:
    """Measure, and write the section."""
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 600.0
    most, each, speed = peak()
    runs = [steady(part * seconds, share * most, speed) for share, part in RUNS.items()]
    publish(
        "steady",
        f"Three nodes serve gets and puts of {KEYS:,} keys. Their peak over {PEAK_S} s was {most:,.0f} "
        f"requests a second:\n{min(each):,.0f} in the slowest second, {max(each):,.0f} in the fastest. "
        "The time of a request counts from when it was due,\nso requests queue up in each second in "
        "which the nodes are slower than the load.",
        table(
            ("", *(f"at {share:.0%} of the peak" for share in RUNS)),
            [(name, *(run[name] for run in runs)) for name in runs[0]],
        ),
    )


if __name__ == "__main__":
    main()
