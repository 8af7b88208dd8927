"""`make bench-metrics`: what `--metrics` and scraping cost, as ratios in one run.

Promises: a cluster that is scraped and one without `--metrics` take turns, in alternating order, and
each ratio is of two neighbouring rounds. Never: compares rounds that are far apart in time.
"""

from __future__ import annotations

import sys
import tempfile
import threading
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from msgspec.structs import replace

from bench.keys import spread
from bench.page import publish, table
from bench.systems import kvnode
from kvctl import Client
from kvctl.operate.bench import Bench, Plan, Result
from tools.live.procs import free_ports

ROUNDS, SECONDS, SCRAPE_S = 7, 3, 1.0
LOADS = (
    Plan(op="get", in_flight=256),
    Plan(op="put", in_flight=256),
    Plan(workload="a", in_flight=256, rate=1_000),
)


def measure(bench: Bench, ports: list[int]) -> Result:
    """One round, during which these ports are scraped."""
    done = threading.Event()

    def scrape(port: int) -> None:
        while not done.wait(SCRAPE_S):
            with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as answer:
                assert b"kvnode_requests_total" in answer.read()

    scrapers = [threading.Thread(target=scrape, args=(port,)) for port in ports]
    for scraper in scrapers:
        scraper.start()
    try:
        result = bench.run()
    finally:
        done.set()
        for scraper in scrapers:
            scraper.join()
    assert not result.errors, result.errors
    return result


def p99(result: Result) -> float:
    """In milliseconds."""
    return result.latency.percentile_ms(99) or 0.0


def compare(plain: Client, scraped: Client, ports: list[int], load: Plan, rounds: int) -> list[str]:
    """A row of the table."""
    plan = replace(load, duration_s=SECONDS, keys=2_000)
    benches = [(Bench(plain, plan), []), (Bench(scraped, plan), ports)]
    for bench, _ in benches:
        bench.load()
    pairs = []
    for number in range(rounds):
        order = -1 if number % 2 else 1
        pairs.append([measure(*each) for each in benches[::order]][::order])
    row = [
        f"{load.rate:,.0f} gets and puts a second" if load.rate else f"{load.op}, 256 in flight",
        f"{median(without.ops_per_s for without, _ in pairs):,.0f}",
        f"{median(p99(without) for without, _ in pairs):.1f}",
        spread([watched.ops_per_s / without.ops_per_s for without, watched in pairs]),
        spread([p99(watched) / p99(without) for without, watched in pairs]),
    ]
    print(*row, sep=" | ", file=sys.stderr)
    return row


def main() -> None:
    """Measure, and write the section. The argument is the number of rounds."""
    rounds = int(sys.argv[1]) if len(sys.argv) > 1 else ROUNDS
    ports = free_ports(3, in_a_row=True)
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        plain, scraped = (
            stack.enter_context(Client(kvnode(Path(directory, name), stack, *flags).connect))
            for name, flags in (("plain", ()), ("scraped", ("--metrics", str(ports[0]))))
        )
        rows = [compare(plain, scraped, ports, load, rounds) for load in LOADS]
    publish(
        "What metrics cost",
        "bench-metrics",
        "Three nodes with `--metrics`, each scraped once a second, against three without:\n"
        f"{rounds} pairs of rounds of {SECONDS} s. Ratios are scraped to plain: the median, and the range.",
        table(("load", "plain, a second", "plain, p99 in ms", "throughput", "p99"), rows),
    )


if __name__ == "__main__":
    main()
