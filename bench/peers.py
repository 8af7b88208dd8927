"""Throughput and latency of kvnode, Redis and etcd, with the same keys, values and connections."""

from __future__ import annotations

import argparse
import re
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from itertools import product
from pathlib import Path

from bench.generator import built, by_generator, figures, wait_until_idle
from bench.headline import CONNECTIONS, OPERATIONS, OURS_ON_FIVE, quantity, workload
from bench.page import publish, table
from bench.results import Samples, in_turn, spread
from bench.systems import ETCD, EVENTUAL, MEMCACHED, REDIS, STRONG, VALUE_BYTES, System, kvnode

FIVE_NODES = STRONG._replace(
    name=OURS_ON_FIVE,
    promise="is the same on the default cluster of `kvctl up`, where three of five nodes own each key.",
    start=partial(kvnode, count=5),
)
MOST = max(CONNECTIONS)
LENGTHS = {
    ("get", 1): 0.5,
    ("get", 8): 0.5,
    ("get", MOST): 1,
    ("put", 1): 0.5,
    ("put", 8): 0.5,
    ("put", MOST): 4,
}
"""The runs of one turn, in units of SECONDS. The last is long so that it includes flushes."""


def measure(systems: Sequence[System], keys: int, seconds: float, rounds: int) -> Samples:
    """Start and fill all systems, then load one at a time."""
    samples: Samples = {system.name: defaultdict(list) for system in systems}
    with tempfile.TemporaryDirectory() as home, ExitStack() as stack:
        load, running = built(Path(home)), {}
        for number, system in enumerate(systems):
            print(f"filling {system.name}", file=sys.stderr)
            running[system] = stack.enter_context(system.running(Path(home, str(number))))
            by_generator(load, system, running[system], "put", MOST, 0, keys=keys)
        for system in in_turn(systems, rounds):
            busy = wait_until_idle(running.values())
            print(
                f"measuring {system.name}; idle servers use {busy:.0%} of a core", file=sys.stderr
            )
            for (op, connections), length in LENGTHS.items():
                run = figures(
                    load, system, running[system], op, connections, length * seconds, keys
                )
                for unit, value in run.items():
                    samples[system.name][quantity(op, connections, unit)].append(value)
    return samples


def report(samples: Samples, unit: str, digits: int) -> str:
    """The table of one quantity."""
    rows = [
        [workload(*run), *(spread(each[quantity(*run, unit)], digits) for each in samples.values())]
        for run in product(OPERATIONS, CONNECTIONS)
    ]
    return table((unit, *samples), rows)


def describe(system: System) -> str:
    """A list item with the version and the guarantees of a system."""
    name = system.name
    for program in system.programs:
        output = subprocess.check_output([program, "--version"], text=True)
        name += " " + re.findall(r"\d+\.\d+\.\d+", output)[0]
    return f"- **{name}** {system.promise}"


def main() -> None:
    """Measure the systems that are installed, and publish the result."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("seconds", type=float, nargs="?", default=2.0)
    parser.add_argument("rounds", type=int, nargs="?", default=3)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--memcached", action="store_true", help="measure memcached too")
    options = parser.parse_args()
    if min(options.seconds, options.rounds, options.keys) <= 0:
        parser.error("seconds, rounds and keys must be positive")
    wanted = [
        STRONG,
        FIVE_NODES,
        EVENTUAL,
        REDIS,
        ETCD,
        *([MEMCACHED] if options.memcached else []),
    ]
    absent = [
        f"- {each.name} was not installed, and is left out." for each in wanted if each.missing
    ]
    if absent:
        print(*absent, "On Debian: apt-get install redis-server etcd-server memcached", sep="\n")
    systems = [system for system in wanted if not system.missing]
    samples = measure(systems, options.keys, options.seconds, options.rounds)
    shortest, longest = (options.seconds * pick(LENGTHS.values()) for pick in (min, max))
    method = (
        f"Each system holds {options.keys:,} keys with {VALUE_BYTES}-byte values. A load generator "
        "in C keeps one request in flight per connection,\nand uses kvnode's Redis ports. The systems "
        f"take turns for {options.rounds} rounds, in changing order, while the others run idle. "
        f"Writes with {MOST} connections\n"
        f"run for {longest:g} s, and the other workloads for {shortest:g} to {options.seconds:g} s.\n"
    )
    publish(
        "peers",
        "\n".join((method, *map(describe, systems), *absent)),
        report(samples, "requests/s", 0),
        report(samples, "p99 ms", 1),
        samples=samples,
    )


if __name__ == "__main__":
    main()
