"""Runs a share of a campaign's seeds twice: a seed that fails is of use only if it replays.

Promises: the second run has a new process and another hash seed, so its sets have another order.

As a program it reads a case from its input, and prints the hash of its trace.
"""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

import msgspec
from msgspec.structs import replace

from kvctl.scenarios.simulating import Wanted, run, run_all
from kvctl.scenarios.verdict import Verdict
from kvnode.sim.cases.case import Case

REPLAYED_EACH = 11
"""One seed in so many. A prime, because workloads and variations follow from remainders of seeds."""
REPLAYED = "runs replayed under another hash seed"


def trace_under(hash_seed: int, case: Case) -> str:
    """The hash of a case's trace, in a new process."""
    output = subprocess.check_output(
        [sys.executable, "-m", "bench.replays"],
        input=msgspec.msgpack.encode(case),
        env=os.environ | {"PYTHONHASHSEED": str(hash_seed)},
        cwd=Path(__file__).parent.parent,
    )
    return output.decode().strip()


def replayed(verdict: Verdict, case: Case) -> Verdict:
    """The verdict after a second run. It fails if that has another trace."""
    hash_seed = 1 + case.seed % 1_000
    if os.environ.get("PYTHONHASHSEED") == str(hash_seed):
        hash_seed += 1
    unmet = verdict.unmet
    if trace_under(hash_seed, case) != verdict.report.trace_hash:
        unmet += (f"the same trace with PYTHONHASHSEED={hash_seed}",)
    report = replace(verdict.report, variations=verdict.report.variations | {REPLAYED: 1})
    return replace(verdict, report=report, unmet=unmet)


def run_campaign(seeds: Iterable[int], wanted: Wanted, jobs: int) -> Iterator[Verdict]:
    """The verdicts of these seeds, in their order."""
    for verdict in run_all(seeds, wanted, jobs):
        if verdict.seed % REPLAYED_EACH:
            yield verdict
        else:
            yield replayed(verdict, wanted.case(verdict.seed))


if __name__ == "__main__":
    print(run(msgspec.msgpack.decode(sys.stdin.buffer.read(), type=Case)).trace_hash)
