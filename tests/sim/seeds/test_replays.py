"""A seed is the same run in every process, whatever order its sets have there."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from bench.replays import REPLAYED, REPLAYED_EACH, replayed, run_campaign, trace_under
from kvctl.scenarios.simulating import Wanted, run_one


def test_a_campaign_runs_some_seeds_twice() -> None:
    wanted = Wanted(profile="hostile", seconds=2, nodes=3)
    once, twice = run_campaign((REPLAYED_EACH - 1, REPLAYED_EACH), wanted, 1)

    assert twice.passed, twice.explain()
    assert REPLAYED in twice.report.variations
    assert REPLAYED not in once.report.variations


def test_a_seed_fails_if_its_second_run_differs() -> None:
    wanted = Wanted(profile="calm", seconds=1, nodes=3)
    case = wanted.case(1)

    verdict = replayed(run_one(1, wanted), replace(case, ops=case.ops[1:]))

    assert not verdict.passed
    assert "the same trace with PYTHONHASHSEED=" in verdict.explain()


@pytest.mark.slow
def test_clients_that_avoid_several_nodes_greet_them_in_one_order() -> None:
    case = Wanted(profile="hostile", minutes=3).case(987654)

    assert len({trace_under(hash_seed, case) for hash_seed in (1, 2, 3)}) == 1
