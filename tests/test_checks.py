"""The checks of CI reach what they are meant to check."""

import re
import subprocess
import sys

import pytest

from bench import counts
from tests.harness.share import USUAL_JOB_S, drawn, workers
from tests.harness.source import ROOT


def test_a_commit_has_one_order_of_slow_cases_and_each_comes_first_for_some():
    names = ["a", "b", *(f"c[{number}]" for number in range(9))]
    assert drawn(names, "1") == drawn([*reversed(names), "tests/live/test_labs.py::x"], "1")
    orders = [drawn(names, str(commit)) for commit in range(300)]
    assert {order[0] for order in orders} == set(names)
    assert all({"a", "b"} < set(order[:3]) for order in orders)


def test_a_slow_machine_gets_fewer_workers_and_a_fast_one_no_more():
    counts_of_workers = [workers(3, USUAL_JOB_S * slowness) for slowness in (0.5, 1, 1.5, 3, 20)]
    assert counts_of_workers == [3, 3, 2, 1, 1]


def share(folder, *options):
    """Run three files of two cases, of which one fails. Returns the exit code and the outcomes."""
    for name in "abc":
        cases = f"def test_first(): pass\ndef test_second(): assert {name != 'b'}\n"
        (folder / f"test_{name}.py").write_text(cases)
    command = [sys.executable, "-m", "pytest", "-v", "-p", "tests.harness.share", *options]
    ran = subprocess.run(
        [*command, f"--rootdir={folder}", folder],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    return ran.returncode, re.findall(r"test_(\w)\.py::test_(\w+) ([A-Z]+) ", ran.stdout)


def test_a_share_with_enough_time_runs_every_case_and_keeps_files_together(tmp_path):
    orders = set()
    for commit in "12":
        code, outcomes = share(tmp_path, f"--share={commit}", "--within=600")
        files, cases, results = zip(*outcomes, strict=True)
        assert code == 1 and sorted(results) == ["FAILED", *["PASSED"] * 5]
        assert cases == ("first", "second") * 3 and files[::2] == files[1::2]
        orders.add(files)
    assert len(orders) == 2


def test_a_share_shows_the_cases_for_which_it_had_no_time(tmp_path):
    code, outcomes = share(tmp_path, "--share=1", "--within=0")
    assert code == 0 and [result for *_, result in outcomes] == ["SKIPPED"] * 6


def test_instructions_are_compared_on_an_interpreter_without_a_record(monkeypatch):
    monkeypatch.setattr(counts, "interpreter", lambda: "another")
    monkeypatch.setattr(counts, "count", lambda *_: ({"GET": [106, 0, 0, 0]}, {}))
    monkeypatch.setattr(counts, "count_recorded_commit", lambda _: {"GET": [100, 0, 0, 0]})
    monkeypatch.setattr(sys, "argv", ["counts", "--small", "--check"])
    with pytest.raises(SystemExit, match="GET: 106 thousand instructions, and 100"):
        counts.main()


def test_a_row_without_a_record_does_not_pass():
    assert counts.regressions({"GET": [1, 0, 0, 0]}, {}, counts.COLUMNS)
