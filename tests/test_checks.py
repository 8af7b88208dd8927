"""The checks of CI reach what they are meant to check."""

import sys

import pytest

from bench import counts
from tests.harness.share import drawn


def test_a_commit_has_one_order_of_slow_cases_and_each_comes_first_for_some():
    names = ["a", "b", *(f"c[{number}]" for number in range(9))]
    assert drawn(names, "1") == drawn([*reversed(names), "tests/live/test_labs.py::x"], "1")
    orders = [drawn(names, str(commit)) for commit in range(300)]
    assert {order[0] for order in orders} == set(names)
    assert all({"a", "b"} < set(order[:3]) for order in orders)


def test_instructions_are_compared_on_an_interpreter_without_a_record(monkeypatch):
    monkeypatch.setattr(counts, "interpreter", lambda: "another")
    monkeypatch.setattr(counts, "count", lambda *_: ({"GET": [106, 0, 0, 0]}, {}))
    monkeypatch.setattr(counts, "count_recorded_commit", lambda _: {"GET": [100, 0, 0, 0]})
    monkeypatch.setattr(sys, "argv", ["counts", "--small", "--check"])
    with pytest.raises(SystemExit, match="GET: 106 thousand instructions, and 100"):
        counts.main()


def test_a_row_without_a_record_does_not_pass():
    assert counts.regressions({"GET": [1, 0, 0, 0]}, {}, counts.COLUMNS)
