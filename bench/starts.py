"""`make bench-starts`: how long a node needs to start after a kill in a burst of writes."""

from __future__ import annotations

import os
import random
import statistics
import sys
import tempfile
from pathlib import Path

from bench.large.site import Site
from bench.page import publish, table

STARTS, BATCH = 10, 500


def measure(site: Site, keys: int) -> list[tuple[float, bool]]:
    """The seconds of each start, and whether its kill has interrupted a flush."""
    client = site.up("--nodes", 1)
    rng = random.Random(1)
    batches = keys // BATCH

    def write(number: int) -> None:
        pairs = {b"%d:%d" % (place, number % batches): os.urandom(100) for place in range(BATCH)}
        client.put_many(pairs, mode=("strong", "eventual")[number % 2])

    for number in range(batches):
        write(number)
    starts = []
    for _ in range(STARTS):
        for _ in range(rng.randrange(60, 200)):
            number += 1
            write(number)
        flushing = bool(site.reports()["n1"].counters["flushing"])
        site.ctl("fault", "kill", "n1", "--yes")
        starts.append((site.timed("fault", "restart", "n1", "--yes"), flushing))
    return starts


def main(*sizes: str) -> None:
    """Measure a node with each of these numbers of keys, and publish the result."""
    rows = []
    for keys in map(int, sizes or ("400000", "2000000")):
        with tempfile.TemporaryDirectory() as folder:
            site = Site(Path(folder))
            try:
                times, flushing = zip(*measure(site, keys), strict=True)
            finally:
                site.down()
        median, worst = statistics.median(times), max(times)
        seconds = [f"{each:.1f} s" for each in (min(times), median, worst)]
        rows.append((f"{keys:,}", str(sum(flushing)), *seconds, f"{worst / median:.1f}"))
    publish(
        "starts",
        "One SQLite node holds values of 100 B, half of them `strong`. Ten times, it is killed right after "
        "30,000 to 100,000 writes. The time is that of the whole restart command. "
        "The second column says how many of the ten kills came during a flush.",
        table(("keys", "kills in a flush", "best", "median", "worst", "worst / median"), rows),
    )


if __name__ == "__main__":
    main(*sys.argv[1:])
