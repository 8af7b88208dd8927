"""A pytest plugin that runs as many cases as fit into a given time, in an order drawn from a text.

CI gives it the hash of the commit, so each commit begins with other files, and a failure can be repeated.
"""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Generator, Iterable
from hashlib import sha256

import pytest

USUAL_JOB_S = 0.25
"""About the processor time of `job_seconds` on a machine that runs `make test` in five minutes."""
NOT_DRAWN = {
    "tests/live/test_labs.py": "CI runs their own target",
    "tests/manual/test_examples.py": "CI runs their own target",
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


def rank(text: str, seed: str) -> bytes:
    return sha256(f"{seed} {text}".encode()).digest()


def drawn(names: Iterable[str], seed: str) -> list[str]:
    """The order of these slow cases. Every test has the same chance, however many cases it has."""
    turns: Counter[str] = Counter()
    places = {}
    for name in sorted(names, key=lambda name: rank(name, seed)):
        if not any(part in name for part in NOT_DRAWN):
            test = name.partition("[")[0]
            turns[test] += 1
            places[name] = turns[test], rank(test, seed)
    return sorted(places, key=places.__getitem__)


def job_seconds() -> float:
    """The processor time that this machine needs for a fixed job."""
    began = time.process_time()
    for _ in range(5):
        rows = json.loads(json.dumps([{"key": str(number)} for number in range(50_000)]))
        rows.sort(key=lambda row: row["key"])
    return time.process_time() - began


def workers(wanted: int, job_s: float) -> int:
    """As many workers as leave each the computing power that it has on a usual machine."""
    return max(1, min(wanted, round(wanted * USUAL_JOB_S / job_s)))


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--share", metavar="TEXT", help="draw the order of the cases from this text")
    parser.addoption(
        "--within", type=float, metavar="SECONDS", help="begin no case after this time"
    )
    parser.addoption("--slow", action="store_true", help="run only the slow cases")


@pytest.hookimpl(wrapper=True)
def pytest_cmdline_main(config: pytest.Config) -> Generator[None, object, object]:
    """Take fewer workers on a slow machine, where real nodes would miss their deadlines."""
    if (wanted := config.option.numprocesses) and not config.option.maxprocesses:
        config.option.maxprocesses = workers(wanted, job_seconds())
        print(f"{config.option.maxprocesses} of {wanted} workers")
    return (yield)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    seed = config.getoption("share")
    if config.getoption("slow"):
        slow = {item.nodeid: item for item in items if item.get_closest_marker("slow")}
        for part in NOT_DRAWN:
            if not any(part in name for name in slow):
                raise pytest.UsageError(f"NOT_DRAWN names no slow case: {part}")
        items[:] = [slow[name] for name in drawn(slow, seed)]
    elif len({item.path for item in items}) == 1:
        items.sort(key=lambda item: rank(item.nodeid, seed))
    else:  # The cases of a file share its clusters, and stay together.
        items.sort(key=lambda item: rank(item.nodeid.partition("::")[0], seed))
    config.stash[_DEADLINE] = time.monotonic() + config.getoption("within")


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    if time.monotonic() > item.config.stash[_DEADLINE]:
        pytest.skip("left to other commits")
