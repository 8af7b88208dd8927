"""The checker of a key that is deleted again and again tells a deletion from a loss."""

from __future__ import annotations

import pytest

from kvctl.scenarios.simulating import Wanted, run
from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.lifetimes import KeyHistory, KeyRequest


def done(at, elements="", **fields):
    elements = [letter.encode() for letter in elements]
    return KeyRequest(invoked=at, ended=at + 5, fate=Fate.OK, elements=elements, **fields)


def claims(shown, *, takes_remove=True, merged=(), **operations):
    """Those broken by a read at 100, after `ab` was added at 10 and `c` at 50."""
    adds = [done(10, "ab"), done(50, "c"), *merged]
    history = KeyHistory(
        takes_remove=takes_remove, adds=adds, reads=[done(100, shown)], **operations
    )
    return {claim for claim, _ in history.problems()}


@pytest.mark.parametrize(
    ("shown", "deletion", "broken"),
    [
        ("abc", done(0), set()),
        ("c", done(0), {"no_lost_element"}),
        ("c", done(30), set()),
        ("", done(30), {"no_lost_element"}),
        ("abc", done(30), {"nothing_revived"}),
        ("abc", done(30, is_flush=True), {"nothing_revived"}),
        ("abc", done(48, is_flush=True), set()),
        ("", KeyRequest(invoked=0), set()),
        ("ab", KeyRequest(invoked=0), {"deleted_whole"}),
        ("ac", KeyRequest(invoked=0), {"deleted_whole"}),
    ],
)
def test_a_deletion_takes_what_came_before_it_and_nothing_else(shown, deletion, broken):
    assert claims(shown, deletions=[deletion]) == broken


def test_a_merge_brings_back_its_own_elements():
    deleted = {"deletions": [done(60)], "merged": [done(80, "ab", is_merge=True)]}

    assert not claims("ab", **deleted)
    assert claims("b", **deleted) == {"no_lost_element"}
    assert claims("abc", **deleted) == {"nothing_revived"}


def test_a_pop_explains_one_element_and_a_delivery_none():
    assert not claims("bc", takes=[done(20, "a")])
    assert not claims("bc", takes=[KeyRequest(invoked=20)])
    assert claims("c", takes=[KeyRequest(invoked=20)]) == {"no_lost_element"}
    assert claims("abc", takes=[done(20, "a")]) == {"delivered_once"}
    assert claims("bc", takes=[done(20, "a")], takes_remove=False) == {"no_lost_element"}
    twice = [done(20, "a"), done(30, "a")]
    assert claims("abc", takes=twice, takes_remove=False) == {"delivered_once"}


def test_streams_and_lists_meet_expiry_flush_and_merge():
    wanted = Wanted(clients="lifetimes,backups", profile="calm", nodes=3, seconds=3, rate=16)
    missing = {f"{end}+consumer-group" for end in ("expiry", "flush", "merge")}
    missing |= {"merge+large-collection", "expiry+blocking-pop", "large-collection+blocking-pop"}
    cases = (case for case in map(wanted.case, range(3, 60)) if not (case.reaps or case.crowd))
    for report in map(run, cases):
        assert report.passed, report.judgement
        missing -= report.pairs.keys()
        if not missing:
            break

    assert not missing
