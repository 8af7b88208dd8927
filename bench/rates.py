"""`make bench-rates FOR=CHECKOUT`: requests a second at the Redis doors, beside another version.

Promises: the two versions take turns on one machine, and a ratio is the median of such pairs. A refused
request is counted and shown. Never: compares with a figure of another run.

    python -m bench.rates CHECKOUT [PAIRS]
"""

from __future__ import annotations

import argparse
import hashlib
import json
import re
import subprocess
import tempfile
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from bench.apps import COUNT, RELEASE
from bench.page import FOLDER, publish, table
from bench.peers import WARM_MS, built
from bench.systems import GET, KEY, SET, VALUE, Running, kvnode, resp

KEYS, IN_FLIGHT = 100_000, 256
METHOD = """\
Requests a second at the `strong` doors of three nodes with {keys:,} keys of 100 bytes, beside version {other}.
Two real clusters take turns. A ratio is the median of {pairs} such pairs of runs, with their range. Without
another number a row has {in_flight} connections. The `MULTI` adds to one hot key and to one of many."""


class Workload(NamedTuple):
    """One row of the table."""

    commands: tuple[str, ...]
    seconds: float = 2
    script: str = COUNT
    keys: int = KEYS
    connections: int = IN_FLIGHT
    pipeline: int = 1


def _call(script: str, key: str, argument: str) -> str:
    return resp("EVALSHA", hashlib.sha1(script.encode()).hexdigest(), "1", key, argument)


LOCK = resp("SET", f"lock:{KEY}", "t", "NX", "PX", "30000"), _call(RELEASE, f"lock:{KEY}", "t")
LIMIT = (_call(COUNT, f"limit:{KEY}", "3600"),)
MULTI = resp("MULTI"), resp("INCR", "hot"), resp("INCR", f"own:{KEY}"), resp("EXEC")
WORKLOADS = {
    "GET": Workload((GET.text,)),
    "GET, pipelines of 16": Workload((GET.text,), pipeline=16),
    "SET": Workload((SET.text,), seconds=5),
    "SET EX": Workload((resp("SET", KEY, VALUE, "EX", "3600"),), seconds=3),
    "lock and release": Workload(LOCK, seconds=3, script=RELEASE),
    "limiter call": Workload(LIMIT, seconds=3),
    "limiter call, one key, 50 connections": Workload(LIMIT, keys=1, connections=50),
    "`MULTI`, 1 connection": Workload(MULTI, seconds=1, connections=1),
    "`MULTI`, 50 connections": Workload(MULTI, connections=50),
}


def run(load: Path, cluster: Running, work: Workload, *, fill: bool = False) -> dict[str, Any]:
    """What the load generator tells of one run."""
    shape = work.connections, work.seconds, work.keys, work.pipeline, len(work.commands), int(fill)
    words = ["resp", *map(str, (WARM_MS, *shape)), f'SCRIPT LOAD "{work.script}"']
    request = "".join(work.commands).encode()
    ran = subprocess.run([load, *words, *cluster.addresses], input=request, stdout=subprocess.PIPE)
    told: dict[str, Any] = json.loads(ran.stdout)
    return told


def row(load: Path, clusters: list[Running], work: Workload, pairs: int) -> list[str]:
    """The rate of each cluster, their ratio, and the refusals of each."""
    for cluster in clusters:
        run(load, cluster, work._replace(seconds=0.1))  # starts the Lua processes
    runs = [[run(load, cluster, work) for cluster in clusters] for _ in range(pairs)]
    rates = [[told["ops"] / told["seconds"] for told in pair] for pair in runs]
    ratios = [ours / max(theirs, 1) for ours, theirs in rates]
    return [
        *(f"{median(each):,.0f}" for each in zip(*rates, strict=True)),
        f"{median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})",
        ", ".join(str(sum(told["errors"] for told in each)) for each in zip(*runs, strict=True)),
    ]


def main() -> None:
    """Run all rows, and write the section."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("pairs", type=int, nargs="?", default=5)
    options = parser.parse_args()
    named = options.checkout / "kvnode" / "__init__.py"
    if not named.is_file() or not (version := re.search('__version__ = "(.*)"', named.read_text())):
        parser.error(f"{options.checkout} is no checkout of this project")
    rows = []
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        load = built(Path(home))
        clusters = [
            kvnode(Path(home, str(number)), stack, source=source.resolve())
            for number, source in enumerate((FOLDER.parent, options.checkout))
        ]
        for cluster in clusters:
            run(load, cluster, WORKLOADS["SET"]._replace(seconds=0), fill=True)
        for name, work in WORKLOADS.items():
            rows.append([name, *row(load, clusters, work, options.pairs)])
            print(*rows[-1], sep="  ", flush=True)
    publish(
        "Beside the last release",
        "bench-rates FOR=CHECKOUT",
        METHOD.format(keys=KEYS, other=version[1], pairs=options.pairs, in_flight=IN_FLIGHT),
        table(("request", "a second", f"in {version[1]}", "ratio", "refused in each"), rows),
    )


if __name__ == "__main__":
    main()
