"""Campaigns: whole cases drawn from a seed and a profile, run, judged, shrunk, replayed; and `kvctl
simulate`.

kvctl simulate --seed 1..100 --profile hostile          # more of them, on all cores
"""

from __future__ import annotations

import json
import os
import subprocess
import sys

import pytest

from kvctl.cli import run as kvctl
from kvctl.scenarios.simulating import Wanted, run, run_all, shrunk
from kvnode import config
from kvnode.core.state.outbox import Outbox
from kvnode.sim.cases.breaker import FAULTS
from kvnode.sim.cases.case import Case
from kvnode.sim.cases.shrink import numbers, shrink, spans
from kvnode.sim.presets import draw
from tests.harness.cases import later, many, some
from tests.harness.sim.plants import a_write_is_made_again


def acks_leave_at_once(patch: pytest.MonkeyPatch) -> None:
    """Plant a bug: a reply no longer waits for the commit."""
    patch.setattr(Outbox, "ack", Outbox.send)


WEATHER = [
    (profile, mode)
    for profile in ("calm", "rough", "hostile")
    for mode in ("eventual", "quorum", "strong")
]


@pytest.mark.parametrize(
    ("profile", "mode"),
    some(WEATHER, ("calm", "quorum"), ("rough", "eventual"), ("hostile", "strong")),
)
@pytest.mark.parametrize("seed", [1, *later(2, 3)])
def test_a_minute_of_each_profile_keeps_every_promise(seed: int, profile: str, mode: str) -> None:
    """Whatever breaks; most writes are acknowledged, for a silent store loses nothing."""
    case = draw(seed, profile, minutes=1, mode=mode)
    report = run(case)
    judged = report.judgement
    assert report.passed, (judged.violations[:3], judged.unjudged[:3])
    assert judged.acknowledged > 0.1 * len(case.ops), report.outcomes
    assert report.sim_ms >= 60_000
    assert judged.linearizable is (True if mode == "strong" else None)
    if mode == "quorum" and profile == "calm":
        assert judged.stale_reads == 0


@pytest.mark.slow
def test_a_register_that_is_none_turns_a_strong_run_red(monkeypatch: pytest.MonkeyPatch) -> None:
    """A write that was outbid is proposed anew, whatever the register says of it.

    An assertion of `next_version` ends each run, in some before a client has seen the repeated write.
    """
    a_write_is_made_again(monkeypatch)
    reports = [run(draw(s, "hostile", minutes=1, mode="strong", rate=200)) for s in range(1, 9)]
    assert all(not report.passed and "invariants_hold" in report.claims for report in reports)
    seen = [report for report in reports if report.judgement.linearizable is False]
    assert seen and all(report.claims == {"linearizable", "invariants_hold"} for report in seen)


def test_a_past_that_lost_what_is_settled_still_shows_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """What a pruned past covers only by way of versions that are gone is not lost."""
    monkeypatch.setattr(config, "CLOCK_ENTRIES_FREE", 0)
    report = run(draw(1, "calm", minutes=many(1, 3)))
    assert report.passed, report.judgement.violations[:3]


def test_a_history_that_is_too_much_to_judge_is_no_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    """Unknown is not true."""
    monkeypatch.setattr("kvnode.sim.cases.registers.linearizable", lambda ops: None)
    report = run(Wanted(minutes=1, rate=2, profile="calm", mode="strong", nodes=3).case(1))
    assert not report.judgement.violations
    assert report.judgement.unjudged
    assert report.judgement.linearizable is None
    assert not report.passed


def test_the_profiles_differ_as_they_say() -> None:
    """Nothing breaks in calm; every kind of fault is in some hostile seed; no seed has them all."""
    assert not draw(1, "calm").faults
    cases = [draw(seed, "hostile", minutes=1) for seed in range(60)]
    kinds = [{fault.kind for fault in case.faults} for case in cases]
    drawn = {"wipe", *(name for name, kind in FAULTS.items() if "hostile" in kind.profiles)}
    assert set.union(*kinds) == drawn and len(drawn) >= 14
    assert all(len(some) < len(drawn) - 2 for some in kinds)
    rough = {fault.kind for seed in range(60) for fault in draw(seed, "rough", minutes=1).faults}
    assert not rough & {"wipe", "fail-fsync"}


@pytest.mark.slow
def test_a_seed_is_one_run_in_any_process() -> None:
    """Same seed, other process, other hash seed: the same trace."""
    script = (
        "from kvnode.sim.presets import draw; from kvctl.scenarios.simulating import run;"
        "print(run(draw(5, 'hostile', minutes=1)).trace_hash)"
    )
    told = {
        subprocess.run(
            [sys.executable, "-c", script],
            env=os.environ | {"PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            check=True,
        ).stdout
        for hash_seed in ("1", "2")
    }
    assert len(told) == 1


def test_processes_change_no_verdict() -> None:
    """Two at a time or one after another: the same verdicts, in the order of the seeds."""
    wanted = Wanted(minutes=1, rate=2, profile="calm", nodes=3)
    apart = [(v.seed, v.report.trace_hash) for v in run_all(range(1, 3), wanted, 2)]
    assert apart == [(v.seed, v.report.trace_hash) for v in run_all(range(1, 3), wanted, 1)]
    assert [seed for seed, _ in apart] == [1, 2]


# ---- shrinking ---------------------------------------------------------------------------------


def test_shrinking_keeps_what_matters() -> None:
    """A case fails if two of its faults and one operation are in it: just those are left."""
    case = draw(3, "hostile", minutes=1)
    places = {fault: place for place, fault in enumerate(case.faults)}
    assert len(places) > 9

    def fails(some: Case) -> bool:
        left = {places[fault] for fault in some.faults}
        return {2, 7} <= left and any(op.number == 40 for op in some.ops)

    small = shrink(case, fails, runs_max=1_000)
    assert (small.faults, small.ops) == ([2, 7], [40])


@pytest.mark.slow
def test_a_planted_bug_is_shrunk_to_a_few_operations(monkeypatch: pytest.MonkeyPatch) -> None:
    """One write is enough to be told of what no disk holds yet."""
    acks_leave_at_once(monkeypatch)
    wanted = Wanted(minutes=1, profile="calm", rate=5)
    told = shrunk(1, wanted)
    assert "0 faults" in told
    ops = told.split("--ops '")[1].split("'")[0]
    assert len(numbers(ops)) < 20, told  # of 300
    assert not run(Wanted(minutes=1, profile="calm", rate=5, faults="", ops=ops).case(1)).passed


def test_lists_of_numbers_go_both_ways() -> None:
    """As a command line has them."""
    for numbered in ([], [3], [1, 2, 3, 7], [0, 1, 5, 6, 7, 8, 20]):
        assert sorted(numbers(spans(numbered))) == numbered
    assert spans([1, 2, 3, 7, 9, 10]) == "1-3,7,9-10"


# ---- the command -------------------------------------------------------------------------------

SHORT = ["simulate", "--minutes", "1", "--rate", "5", "--profile", "calm"]


def test_one_seed_tells_everything(capsys: pytest.CaptureFixture[str]) -> None:
    """The fields of the contract."""
    assert kvctl([*SHORT, "--seed", "7", "-o", "json"]) == 0
    told = json.loads(capsys.readouterr().out)
    fields = (
        "scenario seed ops acked indeterminate failed survivors lost resurrected diverged "
        "stale_reads "
        "max_siblings linearizable took_s verdict trace_hash sim_s events faults nodes keys"
    )
    assert set(fields.split()) <= told.keys()
    assert (told["verdict"], told["seed"], told["nodes"], told["schema"]) == (
        "pass",
        7,
        5,
        "kvctl.simulate/v1",
    )
    assert told["ops"] == 300
    assert told["acked"] == told["survivors"] > 100


def test_a_range_is_a_summary_or_a_line_a_seed(capsys: pytest.CaptureFixture[str]) -> None:
    """`-o json` sums up, `-o jsonl` tells all."""
    assert kvctl([*SHORT, "--nodes", "3", "--seed", "1..3", "-o", "json"]) == 0
    told = json.loads(capsys.readouterr().out)
    assert {"seeds": 3, "passed": 3, "failed": []}.items() <= told.items()
    assert kvctl([*SHORT, "--nodes", "3", "--seed", "1..3", "-o", "jsonl"]) == 0
    lines = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert [line["seed"] for line in lines] == [1, 2, 3]


def test_a_failure_exits_1_and_prints_how_to_see_it_again(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The one command that replays it does."""
    acks_leave_at_once(monkeypatch)
    assert kvctl([*SHORT, "--seed", "1", "-o", "json"]) == 1
    out, err = capsys.readouterr()
    told = json.loads(out)
    assert told["verdict"] == "fail"
    assert {violation["claim"] for violation in told["other"]} == {"told_is_durable"}
    assert told["replay"] in err
    assert kvctl([*told["replay"].split()[1:], "-o", "json"]) == 1
    assert json.loads(capsys.readouterr().out)["trace_hash"] == told["trace_hash"]


@pytest.mark.parametrize(
    "words",
    [
        ["--seed", "x"],
        ["--seed", "3..1"],
        ["--profile", "wild"],
        ["--mode", "loud"],
        ["--nodes", "0"],
        ["--minutes", "0"],
        ["--jobs", "0"],
        ["--ops", "a"],
        ["--seed", "1..2", "--faults", "1"],
    ],
)
def test_what_makes_no_sense_is_a_usage_error(words: list[str]) -> None:
    """Exit 2."""
    assert kvctl(["simulate", *words]) == 2
