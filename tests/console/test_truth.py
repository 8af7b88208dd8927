"""Whatever an operator does, the open console and `kvctl check` say what is true."""

from __future__ import annotations

import asyncio
import os

import pytest

from tests.harness.truth.faulty import FaultRun, rounds_of
from tests.harness.truth.largerepair import watch_large_repair
from tests.harness.truth.run import Run

FIRST, LAST = map(int, os.environ.get("TRUTH_SEEDS", "1..1").split(".."))
SHORT_RUNS = [(3, 2), (4, 5), (5, 4)]
"""Seeds and their steps. `make test-console-truth` runs many long ones."""
RUNS = (
    [(seed, 20) for seed in range(FIRST, LAST + 1)] if "TRUTH_SEEDS" in os.environ else SHORT_RUNS
)
FAULT_RUNS = (
    [(seed, rounds_of(seed)) for seed in range(FIRST, LAST + 1)]
    if "TRUTH_SEEDS" in os.environ
    else [(1, [("slow-disk", "slow-disk"), ("partition",)])]
)


@pytest.mark.timeout(1_200)
@pytest.mark.parametrize(("seed", "steps"), RUNS)
def test_the_screens_and_check_are_true_after_each_random_step(kvctl, monkeypatch, seed, steps):
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    run = Run(kvctl, seed)
    asyncio.run(run.run(steps))
    print(f"seed {seed}: {dict(run.counts)}")


@pytest.mark.timeout(1_200)
@pytest.mark.parametrize(("seed", "rounds"), FAULT_RUNS, ids=[seed for seed, _ in FAULT_RUNS])
def test_the_overview_says_what_requests_meet_beside_faults(kvctl, monkeypatch, seed, rounds):
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    run = FaultRun(kvctl, seed)
    asyncio.run(run.run(rounds))
    print(f"seed {seed}: {dict(run.counts)}")


@pytest.mark.skipif("TRUTH_LARGE" not in os.environ, reason="make test-console-truth runs it")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("fault", ["kill", "partition"])
@pytest.mark.parametrize("nodes", [3, 4, 5])
def test_the_time_left_is_true_after_a_node_has_missed_many_writes(
    kvctl, monkeypatch, nodes, fault
):
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    assert asyncio.run(watch_large_repair(kvctl, nodes, fault)), "no time left was judged"
