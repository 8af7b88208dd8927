"""Healing, measured: `make bench-healing` runs both healing scenarios with many seeds, simulated and on
real processes.

Each run has seven kinds of faults for two minutes, under load; then all is mended, and 20 s later
all owners must hold the same, by the nodes' own means. It tells how long that took, and ends with 1
where a run failed.

    SIMULATED=200 LIVE=20 make bench-healing        so many runs of each kind; half of them in mode `strong`
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

from kvctl.scenarios.running import run_in_sim, run_on_cluster
from kvctl.scenarios.verdict import Verdict

SCENARIOS = tuple(
    str(Path(__file__).with_name(name)) for name in ("healing.toml", "healing-strong.toml")
)
Run = Callable[[str, int], Verdict]


def runs(first: int, count: int) -> list[tuple[str, int]]:
    """Scenario and seed of each, the two in turns."""
    return [(SCENARIOS[place % 2], first + place // 2) for place in range(count)]


def _one(run: Run, what: tuple[str, int]) -> Verdict:
    return run(*what)


def told(verdicts: Iterable[Verdict], where: str) -> int:
    """Print each that failed, then how long healing took. How many failed."""
    healed, failed = [], 0
    for verdict in verdicts:
        if verdict.report.healed_ms is not None:
            healed.append(verdict.report.healed_ms / 1_000)
        if not verdict.passed:
            failed += 1
            print(verdict.explain(), flush=True)
        print(
            f"{where} {verdict.scenario} {verdict.seed}: {verdict.word}, "
            f"{verdict.report.healed_ms} ms",
            flush=True,
        )
    healed.sort()
    if healed:
        at = {
            "median": healed[len(healed) // 2],
            "p90": healed[len(healed) * 9 // 10],
            "most": healed[-1],
        }
        print(
            f"{where}: {failed} failed; healed after "
            + ", ".join(f"{k} {v:.1f} s" for k, v in at.items())
        )
    return failed


def main() -> int:
    """Run them all."""
    simulated, live = int(os.environ.get("SIMULATED", "200")), int(os.environ.get("LIVE", "20"))
    first, jobs = (
        int(os.environ.get("FIRST_SEED", "1")),
        int(os.environ.get("JOBS", os.cpu_count() or 1)),
    )

    def in_sim() -> Iterator[Verdict]:
        with ProcessPoolExecutor(jobs) as pool:
            yield from pool.map(partial(_one, run_in_sim), runs(first, simulated))

    failed = told(in_sim(), "simulated")
    failed += told((run_on_cluster(*what) for what in runs(first, live)), "on processes")
    return min(failed, 1)


if __name__ == "__main__":
    sys.exit(main())
