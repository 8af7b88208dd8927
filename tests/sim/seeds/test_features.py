"""Each limit and each command that changes something is reached by seeds, or by a test that is named."""

from __future__ import annotations

from collections import Counter
from pathlib import Path

from bench.features import features, left_to_seeds, left_to_tests, limits_in
from kvnode.sim.cases.case import RESHAPES
from kvnode.sim.cases.limits import SETTINGS, TINY, WatchedLimit
from kvnode.sim.cases.profiles import PROFILES

ROOT = Path(__file__).parents[3]


def test_a_new_limit_or_command_needs_seeds_or_a_test() -> None:
    """Draw it in `kvnode/sim/cases/limits.py`, simulate it, or name its test in `bench/features.toml`."""
    commands = ["put", "delete", "convert", "cache set", "backup create", "backup restore"]
    commands += [f"fault {kind}" for kind in (*PROFILES["hostile"].kinds, "wipe", "heal")]
    commands += [f"cluster {kind}" for kind in (*RESHAPES, "commit")]

    assert set(left_to_seeds()) == {*TINY, *SETTINGS, *(f"kvctl {command}" for command in commands)}


def test_each_entry_names_a_feature_and_a_test_that_exist() -> None:
    assert not left_to_tests().keys() - features()
    for test in left_to_tests().values():
        path, name = test.split("::")
        assert f"def {name}(" in (ROOT / path).read_text(), test


def test_limits_are_found_by_their_descriptions() -> None:
    source = 'A_MAX, B_MAX, C_MS_MAX = 1, 2, 3\n"More are refused."\nD_MAX = 4\n"Others wait."'

    assert list(limits_in(source)) == ["A_MAX", "B_MAX"]


def test_a_limit_counts_only_the_sizes_that_reach_it() -> None:
    reached = Counter[str]()
    limit, below, at, above = WatchedLimit(5, "limit", reached), 4, 5, 6

    assert [at > limit, below >= limit, below < limit, at <= limit] == [False, False, True, True]
    assert not reached["limit"]
    assert [above > limit, at >= limit, at < limit, above <= limit] == [True, True, False, False]
    assert reached["limit"] == 4
