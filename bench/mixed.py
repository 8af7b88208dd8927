"""`make test-mixed`: hostile seeds in which all features meet on the same keys.

Promises: seeds run on three to nine nodes. Half of them reshape or regroup, and a quarter of each half
upgrade. Half of all keep groups. A seed that fails is shown with the command that runs it again.
Never: passes a run that was not judged.

    python -m bench.mixed [COUNT [FIRST [JOBS]]] [--copies N] [--nodes N] [--min-nodes N]
"""

from __future__ import annotations

import argparse
import os
import sys
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from bench.features import left_to_seeds, reached
from bench.replays import REPLAYED, run_campaign
from bench.variations import CAMPAIGN_SEEDS_MIN, report_variations
from kvctl.scenarios.simulating import Wanted
from kvctl.scenarios.verdict import Verdict
from kvnode.protocol.ring import PLACEMENTS
from kvnode.sim.cases.case import Case
from kvnode.sim.cases.variations import ALWAYS_POSSIBLE, RECORD_COMMITS, WHEN_MIXED, WITH_FAULTS
from kvnode.sim.presets import ANY_CLIENTS, MIXED
from kvnode.sim.workloads.features import APART, Feature, pairs_of
from kvnode.sim.world.clock import derive


class WithCopies(Wanted, frozen=True, kw_only=True):
    """The same runs, with a fixed number of copies of a key, or with 0 that of each seed."""

    copies: int = 0

    def case(self, seed: int) -> Case:
        case = super().case(seed)
        return replace(case, n=self.copies or case.n)


WANTED = WithCopies(mode="strong", clients="any", profile="hostile", seconds=4, rate=32)
PAIRS_SEEDS_MIN = 750
"""Fewer seeds may miss the rarest pairs by chance."""
NODES = {3: 4, 4: 3, 5: 3, 6: 2, 7: 1, 8: 1, 9: 1}
"""Size -> how often it is drawn. The time of a seed grows with its nodes, whose mean is five."""


def with_clients(wanted: Wanted, seed: int) -> Wanted:
    """A third of the seeds of `any` run `mixed`, because further clients rule out some variations."""
    if wanted.clients == ANY_CLIENTS and not derive(seed, "preset").randrange(3):
        return replace(wanted, clients=MIXED)
    return wanted


def verdicts(seeds: range, wanted: Wanted, sizes: Sequence[int], jobs: int) -> Iterator[Verdict]:
    """Run each seed with the number of nodes and the changes that follow from it."""
    groups = defaultdict(list)
    for seed in seeds:
        (nodes,) = derive(seed, "nodes").choices(sizes, [NODES[size] for size in sizes])
        # Workloads and upgrades follow from the low bits of a seed. Each meets both placements.
        placement = PLACEMENTS[seed.bit_count() % 2]
        kind = replace(wanted, nodes=nodes, reshape=bool(seed // 2 % 2), placement=placement)
        groups[with_clients(kind, seed)].append(seed)
    for kind, group in groups.items():
        yield from run_campaign(group, kind, jobs)


def report_pairs(seeds_of: Counter[str], seeds: int) -> bool:
    """Print in how many seeds each pair of features has met on one key. False if a campaign has missed
    a pair that has no stated reason, or if a reason is wrong.
    """
    expected = pairs_of(list(Feature))
    print("seeds in which two features met on one key:")
    print(", ".join(f"{pair} {seeds_of[pair]}" for pair in expected if seeds_of[pair]))
    for reason in dict.fromkeys(APART.values()):
        print(f"apart, because {reason}: {', '.join(p for p in APART if APART[p] == reason)}")
    if missing := [pair for pair in expected if not seeds_of[pair]]:
        print(f"never met, without a reason: {', '.join(missing)}")
    if wrong := [pair for pair in APART if seeds_of[pair]]:
        print(f"met, although they are said to be apart: {', '.join(wrong)}")
    return not wrong and (not missing or seeds < PAIRS_SEEDS_MIN)


def main() -> int:
    """Run all seeds. The exit code is 1 if any has failed."""
    parser = argparse.ArgumentParser()
    parser.add_argument("count", type=int, nargs="?", default=1_000)
    parser.add_argument("first", type=int, nargs="?", default=1)
    parser.add_argument("jobs", type=int, nargs="?", default=os.cpu_count() or 1)
    parser.add_argument("--copies", type=int, choices=range(3, WANTED.nodes + 1), default=0)
    parser.add_argument("--nodes", type=int, choices=NODES)
    parser.add_argument("--min-nodes", type=int, choices=NODES, default=0)
    options = parser.parse_args()
    fewest = max(options.copies, options.min_nodes)
    sizes = [size for size in NODES if size >= fewest and options.nodes in (None, size)]
    if not sizes:
        parser.error(f"--nodes must be at least {fewest} with these flags")
    wanted = replace(WANTED, copies=options.copies)
    totals, pairs = Counter[str](), Counter[str]()
    variations = Counter[str]()
    seeds = range(options.first, options.first + options.count)
    for verdict in verdicts(seeds, wanted, sizes, options.jobs):
        report = verdict.report
        if not verdict.passed:
            print(verdict.explain(), flush=True)
            if wanted != WANTED:
                flags = f"--copies {wanted.copies} --nodes {verdict.nodes}"
                print(f"with these copies: python -m bench.mixed 1 {report.seed} {flags}")
        pairs.update(report.pairs.keys())
        variations.update(reached(report))
        variations[f"runs on {verdict.nodes} nodes"] += 1
        totals.update(
            passed=int(verdict.passed),
            by_record=int(RECORD_COMMITS in report.variations),
            operations=verdict.judgement.operations,
            faults=sum(report.faults.values()),
            changes=sum(report.changes.values()),
        )
    all_met = report_pairs(pairs, options.count)
    fixed = options.copies or options.nodes
    expected = [
        name for name in ALWAYS_POSSIBLE + WITH_FAULTS + WHEN_MIXED if not (fixed and "n=" in name)
    ]
    expected += [f"runs on {size} nodes" for size in sizes]
    if not fixed:
        expected += left_to_seeds()
    covered = report_variations(variations, [*expected, REPLAYED], options.count)
    print(f"{totals['by_record']} seeds have made {RECORD_COMMITS}")
    if min(sizes) > 3 and options.count >= CAMPAIGN_SEEDS_MIN and not fixed:
        covered &= 2 * totals["by_record"] >= options.count
    print(
        f"{totals['passed']} of {options.count} seeds pass, with {totals['operations']:,} operations, "
        f"{totals['faults']:,} faults and {totals['changes']:,} changes of the ring"
    )
    return 0 if all_met and covered and totals["passed"] == options.count else 1


if __name__ == "__main__":
    sys.exit(main())
