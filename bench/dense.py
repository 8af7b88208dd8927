"""`make test-dense`: seeds with series of transactions on few keys, beside backups and the restore.

Promises: seeds run on four to seven nodes, where keys have different owners, and a quarter of the hostile
ones reshape. Never: passes a campaign whose series have hardly replaced or shared a commit record.

    python -m bench.dense [COUNT [FIRST [JOBS]]] [--calm]
"""

from __future__ import annotations

import argparse
import os
import sys
from collections import Counter, defaultdict

from msgspec.structs import replace

from bench.replays import REPLAYED, run_campaign
from bench.variations import CAMPAIGN_SEEDS_MIN, report_variations
from kvctl.scenarios.simulating import Wanted
from kvnode.sim.cases.variations import RECORD_COMMITS, REPLACED_RECORDS, SHARED_COMMITS
from kvnode.sim.workloads import series
from kvnode.sim.world.clock import derive

WANTED = Wanted(
    mode="strong", clients="series,backups,restore", profile="hostile", seconds=4, rate=4
)
NODES = (4, 5, 5, 5, 6, 7)
EXPECTED = (
    RECORD_COMMITS,
    REPLACED_RECORDS,
    SHARED_COMMITS,
    "commits in one round",
    "records settled by rounds",
    "forwarded transactions",
    series.DELETES,
    series.EXPIRIES,
    series.FLUSHES,
    series.BESIDE_REAPER,
    series.AFTER_RESTORE,
    REPLAYED,
)


def wanted_of(seed: int, *, calm: bool) -> Wanted:
    """The size and the profile of a seed."""
    rng = derive(seed, "dense")
    wanted = replace(WANTED, nodes=rng.choice(NODES))
    if calm:
        return replace(wanted, profile="calm")
    return replace(wanted, reshape=not rng.randrange(4))


def main() -> int:
    """Run all seeds. The exit code is 1 if any has failed."""
    parser = argparse.ArgumentParser()
    parser.add_argument("count", type=int, nargs="?")
    parser.add_argument("first", type=int, nargs="?", default=1)
    parser.add_argument("jobs", type=int, nargs="?", default=os.cpu_count() or 1)
    parser.add_argument("--calm", action="store_true")
    options = parser.parse_args()
    count = options.count or (100 if options.calm else 300)
    seeds_of = defaultdict(list)
    for seed in range(options.first, options.first + count):
        seeds_of[wanted_of(seed, calm=options.calm)].append(seed)
    variations = Counter[str]()
    passed = operations = 0
    for wanted, seeds in seeds_of.items():
        for verdict in run_campaign(seeds, wanted, options.jobs):
            if not verdict.passed:
                print(verdict.explain(), flush=True)
            passed += verdict.passed
            operations += verdict.judgement.operations
            variations.update(verdict.report.variations)
    covered = report_variations(variations, EXPECTED, count)
    replaced, shared = variations[REPLACED_RECORDS], variations[SHARED_COMMITS]
    if count >= CAMPAIGN_SEEDS_MIN and 2 * min(replaced, shared) < count:
        print("too few: a campaign replaces a record and shares a commit for every two seeds")
        covered = False
    print(
        f"{passed} of {count} {'calm' if options.calm else 'hostile'} seeds pass, with "
        f"{operations:,} operations, {replaced:,} {REPLACED_RECORDS} and {shared:,} {SHARED_COMMITS}"
    )
    return 0 if covered and passed == count else 1


if __name__ == "__main__":
    sys.exit(main())
