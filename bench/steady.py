"""`make bench-steady`: ten minutes of gets and puts, half and half, at 80 % of the peak.

Promises: a request's time counts from when it was due, so a stall counts for all that it held up.
Never: leaves out a bad second.

    python -m bench.steady [SECONDS]
"""

from __future__ import annotations

import sys
import tempfile
import time
from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path

import psutil

from bench.page import publish, table
from bench.systems import kvnode
from kvctl import Client
from kvctl.operate.bench import Bench, Plan
from kvctl.render.cluster import turns_json

KEYS, IN_FLIGHT, SHARE, PEAK_S = 100_000, 256, 0.8, 20


def loaded(client: Client, seconds: float, rate: float | None) -> Bench:
    """A run whose keys are written."""
    plan = Plan(op="mixed", keys=KEYS, in_flight=IN_FLIGHT, duration_s=seconds, rate=rate)
    bench = Bench(client, plan)
    bench.load()
    return bench


def main() -> None:
    """Measure, and write the section."""
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 600.0
    done: dict[int, int] = {}
    memory: list[float] = []
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        running = kvnode(Path(home), stack)
        client, node = stack.enter_context(Client(running.connect)), psutil.Process(running.pids[0])

        def look(share: float, ops: int) -> None:
            if share:
                done[int(time.monotonic())] = ops
                memory.append(node.memory_info().rss / 1e6)

        peak = loaded(client, PEAK_S, None).run().ops_per_s
        result = loaded(client, seconds, SHARE * peak).run(look)
        report = client.admin.status().reports[0]
    assert report is not None
    stalls = max(done) - min(done) - sum(b > a for a, b in pairwise(done.values()))
    quarter = len(memory) // 4
    most = [max(memory[at * quarter : (at + 1) * quarter]) for at in range(4)]
    took = result.latency.percentiles_ms((50, 99, 99.9))
    rows = {
        "peak, and what was done, a second": f"{peak:,.0f}, {result.ops_per_s:,.0f}",
        "p50, p99, p99.9 in ms": ", ".join(f"{ms:.1f}" for ms in took),
        "errors": str(result.errors.total()),
        "seconds without progress": str(stalls),
        "most memory of a node in each quarter, MB": ", ".join(f"{mb:.0f}" for mb in most),
        "live data of a node, MB": f"{report.value_bytes / 1e6:.0f}",
        "its disk, MB": f"{report.disk_bytes / 1e6:.0f}",
        "its turns in the last minute": ", ".join(
            f"{n} `{ms}`" for ms, n in turns_json(report).items()
        ),
    }
    publish(
        "Under a steady load",
        f"bench-steady FOR={seconds:.0f}",
        f"Three nodes serve gets and puts of {KEYS:,} keys for {seconds:.0f} s, at {SHARE:.0%} of their\n"
        "peak. The time of a request counts from when it was due.",
        table(("figure", "value"), rows.items()),
    )


if __name__ == "__main__":
    main()
