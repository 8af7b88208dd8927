"""The mixed workload lets every two features meet. `make test-mixed` runs a thousand seeds of it."""

from __future__ import annotations

import pytest

from kvctl.cli import run as kvctl
from kvctl.scenarios.simulating import Wanted, run, run_all
from kvnode.sim.judge.serial import unserializable
from kvnode.sim.judge.transactions import Transaction
from kvnode.sim.presets import possible_pairs
from kvnode.sim.workloads.history import UNSURE
from tests.harness.sim.schedules import stored

SEEDS_MAX = 60
PAIRS = possible_pairs("mixed")


def test_every_pair_of_features_that_can_meet_does_and_nothing_is_lost() -> None:
    """About ten seeds are enough."""
    wanted = Wanted(mode="strong", clients="mixed", seconds=4, rate=32, reshape=True)
    missing = set(PAIRS)
    for verdict in run_all(range(1, SEEDS_MAX + 1), wanted, 1):
        assert verdict.passed, verdict.explain()
        assert verdict.report.pairs.keys() <= set(PAIRS), "a pair has met that is said not to"
        missing -= verdict.report.pairs.keys()
        if not missing:
            break

    assert not missing


def test_without_faults_changes_of_the_ring_disconnect_no_subscriber() -> None:
    for name in ("subscribers_beside_moves_1", "subscribers_beside_moves_2"):
        report = run(stored(name))
        assert report.passed, report.judgement
        assert report.changes
        assert report.outcomes["messages_received"] and report.outcomes["elements_popped"]


def test_a_subscriber_that_is_confirmed_late_starts_no_write_in_the_next_act() -> None:
    report = run(stored("late_subscriber"))
    assert report.passed, report.judgement


def test_commands_that_queue_or_get_their_memory_after_a_pause_are_answered_in_time() -> None:
    report = run(stored("memory_after_pause"))
    assert report.passed, report.judgement


def test_a_join_that_meets_an_interrupted_restore_does_not_keep_it_from_ending() -> None:
    report = run(stored("join_during_restore"))

    assert report.passed, report.judgement
    assert report.outcomes["restores_failed"] and report.outcomes["restored_keys"]


def test_a_run_says_which_pairs_have_met_and_which_have_not(capsys) -> None:
    assert kvctl(["simulate", "--clients", "mixed", "--profile", "calm", "--seconds", "1"]) == 0

    met, _, missing = capsys.readouterr().err.partition("Never met: ")
    assert f"of {len(PAIRS)} pairs of features met on one key" in met
    assert "move+skew" in missing and "move+skew" not in met


@pytest.mark.parametrize(
    ("invoked", "values", "fits"),
    [
        (200, [b"1", b"1"], True),
        (200, [None, None], True),
        (200, [b"1", None], False),
        (50, [None, None], False),
    ],
)
def test_the_checker_wants_one_time_and_no_early_expiry(invoked, values, fits) -> None:
    """Both keys may expire from 100 on."""
    sets = tuple((b"SET", key, b"1", b"PXAT", b"100") for key in (b"a", b"b"))
    write = Transaction(client="w", commands=sets, told=[b"OK"] * 2, invoked=0, ended=10)
    read = Transaction(
        client="r",
        commands=((b"MGET", b"a", b"b"),),
        told=[values],
        invoked=invoked,
        ended=invoked + 9,
    )

    assert (unserializable([write, read]) is None) == fits


@pytest.mark.parametrize(("value", "fits"), [(b"jbidhfgeca", True), (b"jbidhfgecc", False)])
def test_the_checker_judges_many_appends_of_unknown_outcome(value, fits) -> None:
    appends = [
        Transaction(
            client="w",
            commands=((b"APPEND", b"k", b"%c" % letter),),
            told=UNSURE,
            invoked=0,
            ended=1,
        )
        for letter in b"abcdefghij"
    ]
    read = Transaction(client="r", commands=((b"GET", b"k"),), told=[value], invoked=2, ended=3)

    assert (unserializable([*appends, read]) is None) == fits


@pytest.mark.parametrize(
    ("first_read", "lingers", "fits"),
    [(b"k", True, True), (b"k", False, False), (b"x", False, True)],
)
def test_a_finished_flush_explains_no_later_loss(first_read, lingers, fits) -> None:
    def transaction(at, told, *words):
        return Transaction(
            client="c", commands=(words,), told=told, invoked=at, ended=at + 1, lingers=lingers
        )

    history = [
        transaction(0, [b"OK"], b"MSET", b"k", b"1", b"x", b"1"),
        transaction(2, UNSURE, b"FORGET", b"k"),
        transaction(4, [b"1"], b"GET", first_read),
        transaction(6, [None], b"GET", b"k"),
    ]

    assert (unserializable(history) is None) == fits


def test_the_checker_is_quick_beside_many_appends_that_nobody_has_read() -> None:
    def transaction(at, told, *words):
        return Transaction(client="c", commands=(words,), told=told, invoked=at, ended=at + 1)

    history = [transaction(0, UNSURE, b"APPEND", b"k", b"%d;" % number) for number in range(10, 40)]
    history.append(transaction(2, [13], b"APPEND", b"k", b"x"))
    history.append(transaction(4, [b"39;17;25;11;x"], b"GET", b"k"))

    assert unserializable(history, most=10_000) is None
