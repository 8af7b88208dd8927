"""`make test-share`: a pytest plugin that runs slow cases for half a minute, in an order drawn from a text.

CI gives it the hash of the commit, so over many commits all cases run, and a failure can be repeated.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable
from hashlib import sha256

import pytest

SHARE_S = 30
"""No case begins after this time."""
NOT_DRAWN = {
    "tests/live/test_labs.py": "CI runs all of them",
    "tests/manual/test_examples.py": "CI runs all of them",
    "test_the_elements_of_one_command": "it takes minutes",
    "test_the_keys_and_values_of_one_transaction": "it takes a minute",
    "test_the_keys_of_the_largest_multi": "it takes a minute",
    "tests/live/test_crowds.py": "each case takes a minute",
    "test_the_seeds_of_the_day_break_no_promise": "the day decides its result, and not the commit",
    "test_tombstones_and_expired_values_leave_every_disk": "it waits for two minutes",
    "tests/live/test_demos.py": "most cases take a minute or more",
    "test_on_a_terminal_the_viewer_gets_the_controls": "it takes two minutes",
    "test_random_keys_do_not_end_the_console": "it takes minutes",
    "test_every_pair_of_features_that_can_meet": "it takes minutes",
    "test_a_store_that_is_no_register_fails[reads_do_not": "it takes minutes",
}
"""A part of a case's name -> why it is left to its own target, or to `make test-all`."""
_DEADLINE = pytest.StashKey[float]()


def drawn(names: Iterable[str], seed: str) -> list[str]:
    """The order of these cases. Every test has the same chance, however many cases it has."""

    def rank(text: str) -> bytes:
        return sha256(f"{seed} {text}".encode()).digest()

    turns: Counter[str] = Counter()
    places = {}
    for name in sorted(names, key=rank):
        if not any(part in name for part in NOT_DRAWN):
            test = name.partition("[")[0]
            turns[test] += 1
            places[name] = turns[test], rank(test)
    return sorted(places, key=places.__getitem__)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--share", metavar="SEED", help="run the slow cases that this text draws")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    slow = {item.nodeid: item for item in items if item.get_closest_marker("slow")}
    for part in NOT_DRAWN:
        if not any(part in name for name in slow):
            raise pytest.UsageError(f"NOT_DRAWN names no slow case: {part}")
    items[:] = [slow[name] for name in drawn(slow, config.getoption("share"))]
    config.stash[_DEADLINE] = time.monotonic() + SHARE_S


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if time.monotonic() > item.config.stash[_DEADLINE]:
        pytest.skip("left to other commits")
