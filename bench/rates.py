"""The rates of many kinds of request, compared with Redis or with another checkout of this project.

python -m bench commands [SECONDS] [ROUNDS] [--only ROW]...
python -m bench release CHECKOUT [ROUNDS] [--only ROW]...
"""

from __future__ import annotations

import argparse
import hashlib
import json
import resource
import socket
import struct
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import groupby
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from msgspec.structs import replace

from bench.generator import WARM_MS, built, by_client, wait_until_idle
from bench.page import publish, table
from bench.results import ROOT, code_digest, commit, in_turn, ratios, release_of, spread
from bench.systems import GET, KEY, REDIS, SET, VALUE, WAIT, Running, kvnode, resp
from kvctl import Client
from kvctl.operate.bench import Bench, Plan

KEYS, IN_FLIGHT = 100_000, 256
RELEASE = (
    "if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end return redis.call('del', KEYS[1])"
)
COUNT = (
    "local n = redis.call('incr', KEYS[1]) "
    "if n == 1 then redis.call('expire', KEYS[1], ARGV[1]) end return n"
)
METHOD = f"""\
Unless a row says otherwise, {IN_FLIGHT} connections use {KEYS:,} `strong` keys of 100 bytes on three nodes.
A lock is `SET NX PX`; its release and a limiter call are Lua scripts. `MULTI` increments a hot key and another."""


class Workload(NamedTuple):
    """One row of the table."""

    commands: tuple[str, ...]
    seconds: float = 2
    script: str = COUNT
    keys: int = KEYS
    connections: int = IN_FLIGHT
    pipeline: int = 1
    nodes: int = 3
    idle: int = 0
    """Connections that stay open without sending."""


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
    "GET, 5,000 more idle connections": Workload((GET.text,), idle=5_000),
    "SET": Workload((SET.text,), seconds=WRITE_S),
    "GET, 1 connection": Workload((GET.text,), seconds=1, connections=1),
    "SET, 1 connection": Workload((SET.text,), seconds=1, connections=1),
    "SET EX": Workload((resp("SET", KEY, VALUE, "EX", "3600"),), seconds=WRITE_S),
    "lock and release": Workload(LOCK, seconds=WRITE_S, script=RELEASE),
    "lock and release, 1 connection": Workload(LOCK, script=RELEASE, connections=1),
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


def with_waits(work: Workload) -> Workload:
    """The workload for Redis, which must be told to wait for a replica after each write."""
    if work.commands == (GET.text,):
        return work
    if work.commands == MULTI:
        return work._replace(commands=(*MULTI, WAIT))
    return work._replace(commands=tuple(each for write in work.commands for each in (write, WAIT)))


def turn(load: Path, cluster: Running, work: Workload) -> dict[str, Any]:
    """Open the idle connections, warm up, and measure one run."""
    if not cluster.connect:
        work = with_waits(work)
    host, _, port = cluster.addresses[0].rpartition(":")
    with ExitStack() as stack:
        for _ in range(work.idle):
            connection = stack.enter_context(socket.create_connection((host, int(port))))
            # Close with a reset, as `load.c` does, so that the port is free again at once.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            connection.sendall(b"PING\r\n")
            assert connection.recv(16) == b"+PONG\r\n"
        run(load, cluster, work._replace(seconds=0.1))  # starts the Lua processes
        return run(load, cluster, work)


def data_of(name: str) -> tuple[int, str]:
    """The nodes of a row, and the mode of the Python client if that writes its keys."""
    work = WORKLOADS[name]
    return (3, work.mode) if isinstance(work, Plan) else (work.nodes, "")


def measure(
    names: list[str], checkout: Path | None, rounds: int, seconds: float | None
) -> Iterator[list[str]]:
    """Rows that need the same data, on two new clusters. Without a checkout, the second is Redis."""
    nodes, mode = data_of(names[0])
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        load, benches = built(Path(home)), []
        clusters = [kvnode(Path(home, "ours"), stack, source=ROOT, count=nodes)]
        if checkout:
            clusters.append(
                kvnode(Path(home, "other"), stack, source=checkout.resolve(), count=nodes)
            )
        else:
            clusters.append(stack.enter_context(REDIS.running(Path(home, "other"))))
        for cluster in clusters:
            if mode:
                client = stack.enter_context(Client(cluster.connect))
                benches.append(Bench(client, replace(CLIENT, op="put", mode=mode)))
                benches[-1].load()
            else:
                run(load, cluster, Workload((SET.text,), seconds=0), fill=True)
        for name in names:
            work = WORKLOADS[name]
            runs: list[list[dict[str, Any]]] = [[], []]
            for side in in_turn((0, 1), rounds):
                wait_until_idle(clusters)
                if isinstance(work, Plan):
                    runs[side].append(by_client(benches[side], work) | {"errors": 0})
                else:
                    timed = work._replace(seconds=seconds or work.seconds)
                    runs[side].append(turn(load, clusters[side], timed))
            yield [name, *row(runs)]


def row(runs: list[list[dict[str, Any]]]) -> list[str]:
    """The rate of each cluster, their ratio, and the errors of each."""
    ours, theirs = ([each["ops"] / each["seconds"] for each in side] for side in runs)
    return [
        f"{median(ours):,.0f}",
        f"{median(theirs):,.0f}",
        spread(ratios(ours, theirs), 2) if all(theirs) else "-",
        " / ".join(str(sum(each["errors"] for each in side)) for side in runs),
    ]


def arguments() -> argparse.Namespace:
    """The parsed command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.set_defaults(checkout=None, seconds=None)
    others = parser.add_subparsers(required=True)
    redis, release = others.add_parser("redis"), others.add_parser("release")
    redis.add_argument("seconds", type=float, nargs="?")
    release.add_argument("checkout", type=Path)
    for_redis = [name for name in WORKLOADS if data_of(name) == (3, "")]
    for other, rounds, rows in ((redis, 3, for_redis), (release, 5, list(WORKLOADS))):
        other.add_argument("rounds", type=int, nargs="?", default=rounds)
        other.add_argument("--only", action="append", choices=rows, metavar="ROW")
        other.set_defaults(rows=rows)
    return parser.parse_args()


def version_of(checkout: Path) -> str:
    """The release that another checkout has, or else its commit."""
    if not (checkout / "kvnode" / "__init__.py").is_file():
        raise SystemExit(f"{checkout} is not a checkout of this project")
    return release_of(code_digest(checkout)) or f"commit {commit(checkout)}"


def main() -> None:
    """Measure, and publish the result if it has all rows."""
    options = arguments()
    if options.checkout:
        entry, other = "release", version_of(options.checkout)
        note = 'The rows "put" and "get" use the Python client of this version.'
    elif REDIS.missing:
        raise SystemExit("Redis is needed: apt-get install redis-server")
    else:
        entry, other = "commands", REDIS.name
        note = f"Redis {REDIS.promise}"
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    rows = []
    for _, names in groupby(options.only or options.rows, data_of):
        for cells in measure(list(names), options.checkout, options.rounds, options.seconds):
            rows.append(cells)
            print(*cells, sep="  ", flush=True)
    if not options.only:
        length = f"{options.seconds:g}" if options.seconds else f"1 to {WRITE_S}"
        publish(
            entry,
            f"{METHOD}\n{note}\nThe two take turns for {options.rounds} rounds of {length} s.",
            table(("requests/s", "kvnode", other, "ratio", "errors of each"), rows),
        )


if __name__ == "__main__":
    main()
