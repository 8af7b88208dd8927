"""`make bench-steady`: ten minutes of gets and puts, half and half, at 80 % of the peak.
A shorter run at half of the peak stands beside it.

Promises: a request's time counts from when it was due, so a stall counts for all that it held up.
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

import psutil

from bench.page import publish, table
from bench.systems import kvnode
from kvctl import Client
from kvctl.operate.bench import Bench, Plan
from kvctl.render.cluster import turns_json

KEYS, IN_FLIGHT, PEAK_S = 100_000, 256, 30
RUNS = {0.8: 1.0, 0.5: 0.2}
"""Share of the peak -> share of the time."""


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


def peak() -> tuple[float, list[float]]:
    """Requests a second when each answer is followed by the next request: in all, and second by
    second.
    """
    looks: dict[int, tuple[float, int]] = {}

    def look(share: float, ops: int) -> None:
        if share:
            looks[int(time.monotonic())] = time.monotonic(), ops

    with loaded(PEAK_S, None) as (bench, _, _):
        whole = bench.run(look).ops_per_s
    return whole, [(n - m) / (b - a) for (a, m), (b, n) in pairwise(looks.values())]


def quarters(megabytes: list[float]) -> str:
    """The highest figure of each quarter of a run."""
    size = len(megabytes) // 4
    return ", ".join(f"{max(megabytes[at * size : (at + 1) * size]):.0f}" for at in range(4))


def steady(seconds: float, rate: float) -> dict[str, str]:
    """The figures of one run at this rate."""
    done: dict[int, int] = {}
    memory: list[float] = []
    disk: list[float] = []
    with loaded(seconds, rate) as (bench, client, pid):
        node = psutil.Process(pid)
        files = {Path(file.path) for file in node.open_files() if ".db" in file.path}

        def look(share: float, ops: int) -> None:
            if share:
                done[int(time.monotonic())] = ops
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
    most, each = peak()
    runs = [steady(part * seconds, share * most) for share, part in RUNS.items()]
    publish(
        "Under a steady load",
        f"bench-steady FOR={seconds:.0f}",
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
