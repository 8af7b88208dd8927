"""On a calm cluster the real client meets no failure and no stale value. `make test-calm` runs more seeds."""

from __future__ import annotations

from collections import Counter

import pytest

from bench.variations import CAMPAIGN_SEEDS_MIN, report_variations
from kvctl.scenarios.simulating import Wanted, run, run_one
from kvnode.sim.cases import calm
from kvnode.sim.cases.variations import IDLE_MS
from kvnode.sim.world.world import World
from tests.harness.cases import later
from tests.harness.sim.schedules import stored


@pytest.mark.parametrize("mode", ["eventual", "quorum", "strong"])
def test_clients_that_rest_and_leave_meet_no_failure_and_nothing_stale(mode):
    verdict = run_one(1, Wanted(profile="calm", mode=mode, seconds=5, rate=40))

    assert verdict.passed, verdict.explain()
    wanted = {"clients that left", *(f"idle for {unit}" for unit in IDLE_MS)}
    assert wanted <= verdict.report.variations.keys()


@pytest.mark.parametrize("name", later("script_beside_proposers_long"))
def test_a_script_that_five_busy_proposers_keep_from_its_key_is_queued_again(name):
    report = run(stored(name))
    assert report.passed, report.judgement


def test_a_seed_with_a_short_grace_reaps_tombstones_of_both_modes():
    wanted = Wanted(profile="calm", mode="strong", clients="mixed", seconds=4, rate=32)
    verdict = run_one(next(seed for seed in range(1, 99) if wanted.case(seed).reaps), wanted)

    assert verdict.passed, verdict.explain()
    assert {"reaped records", "reaped registers"} <= verdict.report.variations.keys()


@pytest.mark.parametrize(("with_context", "value"), [(False, None), (False, "new"), (True, "new")])
def test_the_checker_notices_a_value_that_outlives_its_replacement(with_context, value):
    world = World(1)
    world.wait(world.put("k", "old", via="n1"))
    before = world.wait(world.get("k", via="n1"))
    world.wait(world.put("k", value, via="n1", context=before if with_context else None))
    world.run(1)
    after = world.wait(world.get("k", via="n1"))
    assert not list(calm.stale_values(world.clients.calls))

    after.result = before.result

    assert [found.claim for found in calm.stale_values(world.clients.calls)] == ["reads_are_fresh"]


def test_the_checker_notices_a_failure():
    world = World(1)
    world.crash("n2", "n3")
    refused = world.wait(world.put("k", "v", via="n1", mode="strong"))

    assert [found.claim for found in calm.failed_calls([refused])] == ["nothing_fails"]
    assert len(list(calm.failed_commands({"answered": 9, "unsure": 1, "watched": 2}))) == 1


def test_a_campaign_fails_if_a_variation_never_happened(capsys):
    counts = Counter({"clean stops": 3})

    assert report_variations(counts, ["clean stops"], CAMPAIGN_SEEDS_MIN)
    assert not report_variations(counts, ["clean stops", "idle for days"], CAMPAIGN_SEEDS_MIN)
    assert "never happened: idle for days" in capsys.readouterr().out
