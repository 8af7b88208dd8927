"""`make test-seeds`: many short hostile runs of the simulator.

Promises: every kind of client gets the same number of seeds, half of them while nodes join and leave.
A seed that fails is shown with the command that runs it again. Never: passes a run that was not judged.

    python -m bench.seeds [COUNT]
"""

from __future__ import annotations

import os
import sys
from collections import Counter
from itertools import product

from msgspec.structs import replace

from bench.replays import REPLAYED, run_campaign
from bench.variations import report_variations
from kvctl.scenarios.simulating import Wanted
from kvnode.sim.cases.variations import ALWAYS_POSSIBLE, WITH_FAULTS

CONTENDED = Wanted(mode="strong", seconds=3, rate=200)
"""So many requests that rounds of one key meet."""
KINDS = (
    Wanted(mode="eventual", seconds=5, rate=40),
    Wanted(mode="quorum", seconds=5, rate=40),
    CONTENDED,
    Wanted(mode="strong", clients="redis", seconds=5, rate=40),
    Wanted(mode="strong", clients="transactions", seconds=2, rate=32),
)


def main() -> int:
    """Run all seeds. The exit code is 1 if any has failed."""
    count = int(sys.argv[1]) if len(sys.argv) > 1 else 2_000
    groups, failed = list(product(KINDS, (False, True))), 0
    variations = Counter[str]()
    for place, (kind, reshape) in enumerate(groups, 1):
        wanted = replace(kind, profile="hostile", reshape=reshape)
        seeds = range((place - 1) * count // len(groups) + 1, place * count // len(groups) + 1)
        verdicts = list(run_campaign(seeds, wanted, os.cpu_count() or 1))
        for verdict in verdicts:
            variations.update(verdict.report.variations)
            if not verdict.passed:
                failed += 1
                print(verdict.explain())
        print(
            f"{kind.clients} clients, {kind.mode}{', reshaping' * reshape}: "
            f"{sum(v.passed for v in verdicts)} of {len(verdicts)} seeds pass, with "
            f"{sum(v.judgement.operations for v in verdicts):,} operations, "
            f"{sum(sum(v.report.faults.values()) for v in verdicts):,} faults and "
            f"{sum(sum(v.report.changes.values()) for v in verdicts):,} changes of the ring",
            flush=True,
        )
    # These runs end before a tombstone can be reaped.
    expected = [name for name in ALWAYS_POSSIBLE + WITH_FAULTS if "reaped" not in name]
    return 0 if report_variations(variations, [*expected, REPLAYED], count) and not failed else 1


if __name__ == "__main__":
    sys.exit(main())
