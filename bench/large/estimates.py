"""`make bench-estimates`: the time that a plan expects, beside the time of its move.

Promises: each case has a new cluster, so the plan of its join knows no earlier move. Never: leaves a
case out of the table.
"""

from __future__ import annotations

import subprocess
import sys
import tempfile
from contextlib import ExitStack
from itertools import product
from pathlib import Path

from bench.backup import write_backup
from bench.large.moves import restore_s, timed_change
from bench.large.site import Site
from bench.page import publish, table

SHAPES = ((200, 100), (40_000, 100), (200_000, 100), (5_000, 5_000))
"""Keys, and the bytes of a value."""
RATES = (0, 100)


def join_and_leave(keys: int, value_bytes: int, rate: int) -> list[tuple[float, float]]:
    """Seconds and planned seconds of both, beside so many requests a second."""
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        site = Site(Path(home))
        stack.callback(site.down)
        write_backup(site.home / "backup", keys, value_bytes)
        restore_s(site)
        site.wait("converged")
        if rate:
            words = f"-m kvctl bench --op mixed --keys 100 --rate {rate} --duration 1h".split()
            load = subprocess.Popen([sys.executable, *words], env=site.env, stdout=sys.stderr)
            stack.enter_context(load)
            stack.callback(load.kill)
            site.until("n1", lambda report: report.counters.get("serving_clients"))
        return [timed_change(site, change, "n4") for change in ("join", "leave")]


def main() -> None:
    """Measure, and write the section."""
    rows = []
    for (keys, value_bytes), rate in product(SHAPES, RATES):
        moves = join_and_leave(keys, value_bytes, rate)
        cells = (f"{seconds:.1f}" for move in moves for seconds in move)
        rows.append((f"{keys:,} of {value_bytes:,} B", str(rate), *cells))
        print(rows[-1], file=sys.stderr)
    publish(
        "estimates",
        "A fourth node joins a new cluster of three, and leaves again. A move lasts from "
        "the commit until `wait ring-ready`. One run.",
        table(("values", "requests/s", "join, s", "estimated", "leave, s", "estimated"), rows),
    )


if __name__ == "__main__":
    main()
