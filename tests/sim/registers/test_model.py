"""The write in one round trip is safe in every state of a small cluster, and needs each of its rules."""

import pytest

from tests.sim.registers.model import Rule, check


@pytest.mark.parametrize(("ballots", "reader"), [(2, True), (3, False)])
def test_no_state_breaks_a_guarantee(ballots, reader):
    violation, states = check(ballots, reader=reader)
    assert not violation
    assert states > 10_000


@pytest.mark.parametrize("rule", [rule for rule in Rule if rule is not Rule.BASE_IS_DURABLE])
def test_without_this_rule_a_write_is_lost(rule):
    assert "a chosen write is lost" in check(3, reader=False, without=rule)[0]


def test_a_base_that_no_disk_has_brings_a_failed_write_back():
    assert "shown that it failed" in check(2, reader=True, without=Rule.BASE_IS_DURABLE)[0]
