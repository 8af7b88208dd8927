"""`make bench-rates FOR=CHECKOUT`: requests a second, beside another version.

Promises: the two versions take turns on one machine, and a ratio is the median of such pairs. A refused
request is counted and shown. Never: compares with a figure of another run.

    python -m bench.rates CHECKOUT [PAIRS] [--only ROW]...
"""

from __future__ import annotations

import argparse
import hashlib
import json
import re
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import groupby
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from msgspec.structs import replace

from bench.apps import COUNT, RELEASE
from bench.page import FOLDER, publish, table
from bench.peers import WARM_MS, built, by_client
from bench.systems import GET, KEY, SET, VALUE, Running, kvnode, resp
from kvctl import Client
from kvctl.operate.bench import Bench, Plan

KEYS, IN_FLIGHT = 100_000, 256
METHOD = """\
Requests a second at the `strong` doors of three nodes with {keys:,} keys of 100 bytes, beside version {other}.
Two real clusters take turns. A ratio is the median of {pairs} such pairs of runs, with their range. Without
another number a row has {in_flight} connections. The `MULTI` adds to one hot key and to one of many.
"put" and "get" are those of this version's Python client."""


class Workload(NamedTuple):
    """One row of the table."""

    commands: tuple[str, ...]
    seconds: float = 2
    script: str = COUNT
    keys: int = KEYS
    connections: int = IN_FLIGHT
    pipeline: int = 1
    nodes: int = 3


def _call(script: str, key: str, argument: str) -> str:
    return resp("EVALSHA", hashlib.sha1(script.encode()).hexdigest(), "1", key, argument)


LOCK = resp("SET", f"lock:{KEY}", "t", "NX", "PX", "30000"), _call(RELEASE, f"lock:{KEY}", "t")
LIMIT = (_call(COUNT, f"limit:{KEY}", "3600"),)
MULTI = resp("MULTI"), resp("INCR", "hot"), resp("INCR", f"own:{KEY}"), resp("EXEC")
CLIENT = Plan(keys=KEYS, in_flight=IN_FLIGHT, duration_s=2)
WRITE_S = 10
"""About the time from one flush to the next. A shorter run has all of a flush, or none of it."""
WORKLOADS: dict[str, Workload | Plan] = {
    "GET": Workload((GET.text,)),
    "GET, pipelines of 16": Workload((GET.text,), pipeline=16),
    "SET": Workload((SET.text,), seconds=WRITE_S),
    "GET, 1 connection": Workload((GET.text,), seconds=1, connections=1),
    "SET, 1 connection": Workload((SET.text,), seconds=1, connections=1),
    "SET EX": Workload((resp("SET", KEY, VALUE, "EX", "3600"),), seconds=WRITE_S),
    "lock and release": Workload(LOCK, seconds=WRITE_S, script=RELEASE),
    "limiter call": Workload(LIMIT, seconds=WRITE_S),
    "limiter call, one key, 50 connections": Workload(LIMIT, keys=1, connections=50),
    "`MULTI`, 1 connection": Workload(MULTI, seconds=1, connections=1),
    "`MULTI`, 50 connections": Workload(MULTI, connections=50),
    "eventual get": replace(CLIENT, op="get"),
    "eventual put": replace(CLIENT, duration_s=WRITE_S, op="put"),
    "strong put": replace(CLIENT, duration_s=WRITE_S, op="put", mode="strong"),
    "GET, five nodes": Workload((GET.text,), nodes=5),
    "SET, five nodes": Workload((SET.text,), seconds=3, nodes=5),
}


def run(load: Path, cluster: Running, work: Workload, *, fill: bool = False) -> dict[str, Any]:
    """What the load generator tells of one run."""
    shape = work.connections, work.seconds, work.keys, work.pipeline, len(work.commands), int(fill)
    words = ["resp", *map(str, (WARM_MS, *shape)), f'SCRIPT LOAD "{work.script}"']
    request = "".join(work.commands).encode()
    ran = subprocess.run([load, *words, *cluster.addresses], input=request, stdout=subprocess.PIPE)
    told: dict[str, Any] = json.loads(ran.stdout)
    return told


def at_doors(
    load: Path, clusters: list[Running], work: Workload, pairs: int
) -> list[list[dict[str, Any]]]:
    """Pairs of runs of the load generator."""
    for cluster in clusters:
        run(load, cluster, work._replace(seconds=0.1))  # starts the Lua processes
    return [[run(load, cluster, work) for cluster in clusters] for _ in range(pairs)]


def by_clients(benches: list[Bench], plan: Plan, pairs: int) -> list[list[dict[str, Any]]]:
    """Pairs of runs of the Python client. A refused request ends the benchmark."""
    return [[by_client(bench, plan) | {"errors": 0} for bench in benches] for _ in range(pairs)]


def data_of(name: str) -> tuple[int, str]:
    """The nodes of a row, and the mode of the Python client if that writes its keys."""
    work = WORKLOADS[name]
    return (3, work.mode) if isinstance(work, Plan) else (work.nodes, "")


def measure(names: list[str], checkout: Path, pairs: int) -> Iterator[list[str]]:
    """Rows that need the same data, on two new clusters."""
    nodes, mode = data_of(names[0])
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        load, benches = built(Path(home)), []
        clusters = [
            kvnode(Path(home, str(number)), stack, source=source.resolve(), count=nodes)
            for number, source in enumerate((FOLDER.parent, checkout))
        ]
        for cluster in clusters:
            if mode:
                client = stack.enter_context(Client(cluster.connect))
                benches.append(Bench(client, replace(CLIENT, op="put", mode=mode)))
                benches[-1].load()
            else:
                run(load, cluster, Workload((SET.text,), seconds=0), fill=True)
        for name in names:
            if isinstance(work := WORKLOADS[name], Plan):
                yield [name, *row(by_clients(benches, work, pairs))]
            else:
                yield [name, *row(at_doors(load, clusters, work, pairs))]


def row(runs: list[list[dict[str, Any]]]) -> list[str]:
    """The rate of each cluster, their ratio, and the refusals of each."""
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
    parser.add_argument("--only", action="append", choices=WORKLOADS, metavar="ROW")
    options = parser.parse_args()
    named = options.checkout / "kvnode" / "__init__.py"
    if not named.is_file() or not (version := re.search('__version__ = "(.*)"', named.read_text())):
        parser.error(f"{options.checkout} is no checkout of this project")
    rows = []
    for _, names in groupby(options.only or WORKLOADS, data_of):
        for cells in measure(list(names), options.checkout, options.pairs):
            rows.append(cells)
            print(*cells, sep="  ", flush=True)
    if options.only:
        return
    publish(
        "Beside the last release",
        "bench-rates FOR=CHECKOUT",
        METHOD.format(keys=KEYS, other=version[1], pairs=options.pairs, in_flight=IN_FLIGHT),
        table(("request", "a second", f"in {version[1]}", "ratio", "refused in each"), rows),
    )


if __name__ == "__main__":
    main()
