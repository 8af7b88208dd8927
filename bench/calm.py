"""`make test-calm`: seeds in which nothing breaks, judged by the stricter claims of a calm cluster.

Half of them have workloads that meet on shared keys, and the others each kind of client by itself.

    python -m bench.calm [COUNT [FIRST [JOBS]]]
"""

from __future__ import annotations

import argparse
import os
import sys
from collections import Counter

from msgspec.structs import replace

from bench.mixed import WANTED as MIXED
from bench.mixed import with_clients
from bench.replays import REPLAYED, run_campaign
from bench.seeds import KINDS
from bench.variations import report_variations
from kvctl.scenarios.simulating import Wanted
from kvnode.sim.cases.variations import ALWAYS_POSSIBLE

TABLES = Wanted(mode="strong", clients="dynamodb", nodes=4, seconds=2, rate=14)
TURNS = (*KINDS, TABLES, *[MIXED] * 7)
"""The workloads of successive seeds. Their number is odd, so that each meets every kind of seed."""


def main() -> int:
    """Run all seeds. The exit code is 1 if any has failed."""
    parser = argparse.ArgumentParser()
    parser.add_argument("count", type=int, nargs="?", default=200)
    parser.add_argument("first", type=int, nargs="?", default=1)
    parser.add_argument("jobs", type=int, nargs="?", default=os.cpu_count() or 1)
    options = parser.parse_args()
    seeds_of: dict[Wanted, list[int]] = {}
    for seed in range(options.first, options.first + options.count):
        seeds_of.setdefault(with_clients(TURNS[seed % len(TURNS)], seed), []).append(seed)
    variations = Counter[str]()
    passed = operations = 0
    for kind, seeds in seeds_of.items():
        for verdict in run_campaign(seeds, replace(kind, profile="calm"), options.jobs):
            if not verdict.passed:
                print(verdict.explain(), flush=True)
            passed += verdict.passed
            operations += verdict.judgement.operations
            variations.update(verdict.report.variations)
    covered = report_variations(variations, [*ALWAYS_POSSIBLE, REPLAYED], options.count)
    print(f"{passed} of {options.count} calm seeds pass, with {operations:,} operations")
    return 0 if covered and passed == options.count else 1


if __name__ == "__main__":
    sys.exit(main())
