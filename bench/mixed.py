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

from bench.variations import report_variations
from kvctl.scenarios.simulating import Wanted, run_all
from kvnode.sim.cases.case import Case
from kvnode.sim.cases.variations import ALWAYS_POSSIBLE, WITH_FAULTS
from kvnode.sim.mixed.features import PAIRS


class WithCopies(Wanted, frozen=True, kw_only=True):
    """The same runs, with a fixed number of copies of a key, or with 0 that of each seed."""

    copies: int = 0

    def case(self, seed: int) -> Case:
        case = super().case(seed)
        return replace(case, n=self.copies or case.n)


WANTED = WithCopies(mode="strong", clients="mixed", profile="hostile", seconds=4, rate=32)


def main() -> int:
    """Run all seeds. The exit code is 1 if any has failed."""
    parser = argparse.ArgumentParser()
    parser.add_argument("count", type=int, nargs="?", default=1_000)
    parser.add_argument("first", type=int, nargs="?", default=1)
    parser.add_argument("jobs", type=int, nargs="?", default=os.cpu_count() or 1)
    parser.add_argument("--copies", type=int, choices=range(3, WANTED.nodes + 1), default=0)
    options = parser.parse_args()
    wanted = replace(WANTED, copies=options.copies)
    totals, pairs = Counter[str](), Counter[str]()
    variations = Counter[str]()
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
            variations.update(verdict.report.variations)
            totals.update(
                passed=int(verdict.passed),
                operations=verdict.judgement.operations,
                faults=sum(verdict.report.faults.values()),
                changes=sum(verdict.report.changes.values()),
            )
    print("seeds in which two features met on one key:")
    print(", ".join(f"{pair} {pairs[pair]}" for pair in PAIRS))
    expected = [
        name for name in ALWAYS_POSSIBLE + WITH_FAULTS if not (wanted.copies and "n=" in name)
    ]
    covered = report_variations(variations, expected, options.count)
    print(
        f"{totals['passed']} of {options.count} seeds pass, with {totals['operations']:,} operations, "
        f"{totals['faults']:,} faults and {totals['changes']:,} changes of the ring"
    )
    return 0 if covered and totals["passed"] == options.count else 1


if __name__ == "__main__":
    sys.exit(main())
