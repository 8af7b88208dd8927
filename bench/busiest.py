"""The CPU time of real nodes in pairs with another checkout: the busiest under reads, and all at rest.

A run that names its rows, or has `--founded`, prints its result, and does not save it.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from bench.generator import built, by_generator
from bench.page import publish, table
from bench.results import ROOT, commit, in_turn, ratios, spread
from bench.systems import GET, STRONG, Asked, Running, kvnode, resp

KEYS, LIST, IN_FLIGHT = 3_000, 16, 85
FURTHER_KEY = "%" * 12
READS = {
    "get": ("`GET`", GET, 1),
    "mget": ("`MGET`", Asked(resp("MGET", *[FURTHER_KEY] * LIST), 1 + LIST), 8),
    "get-pipeline": ("pipeline of `GET`s", Asked(resp("GET", FURTHER_KEY) * LIST, LIST), 8),
}
"""Name -> title, request, and for how many requests in flight a connection counts."""
IDLE = "idle"
SETTLE_S, IDLE_S = 15, 10
REQUESTS = 12
"""For each connection and round."""
ROWS = [("mget", 4), ("get-pipeline", 9), (IDLE, 5)]
METHOD = f"""\
Real nodes hold {KEYS:,} keys. Under load, a row has the microseconds that the busiest node spends
on a request of {LIST} keys. At rest, it has the milliseconds that all nodes spend in a second.
[The method](#clusters-that-have-grown) has the details."""


def parse_row(text: str) -> tuple[str, int]:
    """`mget:4` as a workload and a number of nodes."""
    work, _, nodes = text.partition(":")
    if work not in (*READS, IDLE) or not nodes.isdecimal() or int(nodes) < 3:
        raise argparse.ArgumentTypeError(
            f"{text!r} is not WORK:NODES, with {', '.join(READS)} or {IDLE}, and 3 nodes or more"
        )
    return work, int(nodes)


def cpu_ms(*pids: int) -> float:
    """The CPU time of all threads of these processes. Clock ticks would be too coarse."""
    threads = (path for pid in pids for path in Path(f"/proc/{pid}/task").iterdir())
    return sum(int((path / "schedstat").read_text().split()[0]) for path in threads) / 1e6


def at_rest(clusters: list[Running], rounds: int) -> list[list[float]]:
    """The CPU milliseconds a second of each cluster, all measured at the same time."""
    samples: list[list[float]] = [[] for _ in clusters]
    time.sleep(SETTLE_S)
    for _ in range(rounds):
        before = [cpu_ms(*cluster.pids) for cluster in clusters]
        time.sleep(IDLE_S)
        for index, cluster in enumerate(clusters):
            samples[index].append((cpu_ms(*cluster.pids) - before[index]) / IDLE_S)
    return samples


def under_load(clusters: list[Running], rounds: int, load: Path, work: str) -> list[list[float]]:
    """The CPU microseconds for a request on the busiest node of each cluster, measured in turn."""
    _, request, weight = READS[work]
    system = STRONG._replace(get=request)
    connections = round(IN_FLIGHT / weight) * len(clusters[0].pids)
    requests = REQUESTS * connections
    samples: list[list[float]] = [[] for _ in clusters]
    for index in in_turn(range(len(clusters)), rounds):
        cluster = clusters[index]
        before = {pid: cpu_ms(pid) for pid in cluster.pids}
        by_generator(load, system, cluster, "get", connections, 0, keys=KEYS, requests=requests)
        busiest_ms = max(cpu_ms(pid) - used for pid, used in before.items())
        samples[index].append(1000 * busiest_ms / requests)
    return samples


def measure(other: Path, work: str, nodes: int, rounds: int, *, founded: bool) -> list[str]:
    """One row of the table, on new clusters."""
    print(f"measuring {work} on {nodes} nodes", file=sys.stderr)
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        load = built(Path(home))
        joins = 0 if founded or work == IDLE else nodes - 3
        clusters = [
            kvnode(Path(home, name), stack, source=source, count=nodes, joins=joins)
            for name, source in (("this", ROOT), ("other", other))
        ]
        for cluster in clusters:
            by_generator(load, STRONG, cluster, "put", 64, 0, keys=KEYS)
        if work == IDLE:
            title = "at rest, ms"
            ours, theirs = at_rest(clusters, rounds)
        else:
            title = f"{READS[work][0]}, µs"
            ours, theirs = under_load(clusters, rounds, load, work)
    return [title, str(nodes), spread(ours), spread(theirs), spread(ratios(ours, theirs), 2)]


def main() -> None:
    """Measure and publish."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("rows", nargs="*", type=parse_row, help="such as mget:4 idle:5")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--founded", action="store_true", help="start all nodes at once, which is quicker"
    )
    options = parser.parse_args()
    other = options.checkout.resolve()
    if options.rounds < 1:
        parser.error("rounds must be positive")
    if not (other / "kvnode").is_dir():
        parser.error(f"{other} is not a checkout: it has no folder kvnode")
    rows = [
        measure(other, work, nodes, options.rounds, founded=options.founded)
        for work, nodes in options.rows or ROWS
    ]
    report = table(("CPU time", "nodes", "this version", f"commit {commit(other)}", "ratio"), rows)
    if options.rows or options.founded:
        print(report)
    else:
        publish("busiest", METHOD, report)


if __name__ == "__main__":
    main()
