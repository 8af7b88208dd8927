"""The CPU time of a request in clusters of three, five and nine nodes."""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path

import redis

from bench.generator import KEYS, built, by_generator, figures
from bench.headline import OPERATIONS
from bench.page import publish, table
from bench.results import Samples, in_turn, spread
from bench.systems import STRONG, Running, kvnode

SIZES, CONNECTIONS = (3, 5, 9), 256
UNITS = ("requests/s", "CPU µs, all nodes", "CPU µs, busiest node")


def measure(nodes: int, seconds: float, samples: dict[str, list[float]]) -> None:
    """Add one round on a new cluster to its samples."""
    print(f"measuring {nodes} nodes", file=sys.stderr)
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        load, running = built(Path(home)), kvnode(Path(home), stack, count=nodes)
        by_generator(load, STRONG, running, "put", CONNECTIONS, 0)
        runs = [(op, name, "") for op, name in OPERATIONS.items()]
        runs.insert(1, ("put", "cluster-aware writes", first_owners(running)))
        for op, name, routes in runs:
            run = figures(load, STRONG, running, op, CONNECTIONS, seconds, KEYS, routes)
            for unit in UNITS:
                samples[f"{name}: {unit}"].append(run[unit])


def first_owners(running: Running) -> str:
    """For each key of the load, the place of the address to which a cluster client sends it."""
    host, port = running.addresses[0].split(":")
    with redis.RedisCluster(host, int(port)) as client:
        keys = (f"{number:012}" for number in range(KEYS))
        return "".join(
            str(running.addresses.index(client.get_node_from_key(key).name)) for key in keys
        )


def main() -> None:
    """Measure, and publish the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seconds", type=float, nargs="?", default=1.5)
    parser.add_argument("rounds", type=int, nargs="?", default=3)
    options = parser.parse_args()
    if min(options.seconds, options.rounds) <= 0:
        parser.error("seconds and rounds must be positive")
    samples: Samples = {f"{nodes} nodes": defaultdict(list) for nodes in SIZES}
    for nodes in in_turn(SIZES, options.rounds):
        measure(nodes, options.seconds, samples[f"{nodes} nodes"])
    columns = list(samples.values())
    rows = [[name, *(spread(column[name]) for column in columns)] for name in columns[0]]
    publish(
        "nodes",
        f"{CONNECTIONS} Redis connections, spread over all nodes, use {KEYS:,} `strong` keys. "
        f"CPU time is per request.\n"
        "Cluster-aware writes go to the first owner of their key, and the others to any node.\n"
        f"The cluster sizes take turns for {options.rounds} rounds of "
        f"{options.seconds:g} s, so these are bursts rather than sustained rates.",
        table(("", *samples), rows),
        samples=samples,
    )


if __name__ == "__main__":
    main()
