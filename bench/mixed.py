"""`make test-mixed`: hostile seeds of the mixed workload, in which all features meet on the same keys.

Promises: half of the seeds change the ring, and a quarter of each half upgrade. A seed that fails
is shown with the command that runs it again. Never: passes a run that was not judged.

    python -m bench.mixed [COUNT [FIRST [JOBS]]] [--copies N]
"""

from __future__ import annotations

import argparse
import os
import sys
from collections import Counter

from msgspec.structs import replace

from kvctl.scenarios.simulating import Wanted, run_all
from kvnode.sim.cases.case import Case
from kvnode.sim.mixed.features import PAIRS


class WithCopies(Wanted, frozen=True, kw_only=True):
    """The same runs, with any number of copies of a key."""

    copies: int = 3

    def case(self, seed: int) -> Case:
        return replace(super().case(seed), n=self.copies)


WANTED = WithCopies(mode="strong", clients="mixed", profile="hostile", seconds=4, rate=32)


def main() -> int:
    """Run all seeds. The exit code is 1 if any has failed."""
    parser = argparse.ArgumentParser()
    parser.add_argument("count", type=int, nargs="?", default=1_000)
    parser.add_argument("first", type=int, nargs="?", default=1)
    parser.add_argument("jobs", type=int, nargs="?", default=os.cpu_count() or 1)
    parser.add_argument("--copies", type=int, choices=range(3, WANTED.nodes + 1), default=3)
    options = parser.parse_args()
    wanted = replace(WANTED, copies=options.copies)
    totals, pairs = Counter[str](), Counter[str]()
    for reshape in (False, True):
        every = range(options.first, options.first + options.count)
        seeds = [seed for seed in every if seed // 2 % 2 == reshape]
        for verdict in (
            run_all(seeds, replace(wanted, reshape=reshape), options.jobs) if seeds else ()
        ):
            if not verdict.passed:
                print(verdict.explain(), flush=True)
                if wanted != WANTED:
                    print(
                        f"with these copies: python -m bench.mixed 1 SEED --copies {wanted.copies}"
                    )
            pairs.update(verdict.report.pairs.keys())
            totals.update(
                passed=int(verdict.passed),
                operations=verdict.judgement.operations,
                faults=sum(verdict.report.faults.values()),
                changes=sum(verdict.report.changes.values()),
            )
    print("seeds in which two features met on one key:")
    print(", ".join(f"{pair} {pairs[pair]}" for pair in PAIRS))
    print(
        f"{totals['passed']} of {options.count} seeds pass, with {totals['operations']:,} operations, "
        f"{totals['faults']:,} faults and {totals['changes']:,} changes of the ring"
    )
    return 0 if totals["passed"] == options.count else 1


if __name__ == "__main__":
    sys.exit(main())
