"""The commit in one round is atomic in every state of a small cluster, and needs each of its rules."""

import pytest

from tests.sim.registers.commit_model import LONG, LOST, QUICK, TORN, Scenario, check
from tests.sim.registers.staged_register import Fact, Flaw

pytestmark = pytest.mark.usefixtures("without_garbage_collection")
FAILURES = [
    (Flaw.RULE_1_SOME_KEYS, Scenario(), TORN),
    (Flaw.RULE_1_BELOW_PROMISE, Scenario(delayed=1), LOST),
    (Flaw.RULE_2_ONE_VOTE, Scenario(), LOST),
    (Flaw.RULE_2_NO_SECOND_TRIP, Scenario(), LOST),
    (Flaw.RULE_2_COORDINATOR_OUTBID, Scenario(), LOST),
    (Flaw.RULE_3_NO_COMMIT_RECORD, Scenario(), LOST),
    (Flaw.RULE_3_FIRST_KEY_ONLY, Scenario(), LOST),
    (Flaw.RULE_4_NO_PREPARE, Scenario(), LOST),
    (Flaw.RULE_5_FIRST_KEY_FREED_EARLY, Scenario(), TORN),
    (Flaw.RULE_6_ALWAYS_DROPS, Scenario(), LOST),
    (Flaw.RULE_6_ALWAYS_RELEASES, Scenario(), TORN),
    (Flaw.RULE_7_LOW_IN_FIRST_KEY, Scenario(), TORN),
    (Flaw.RULE_8_COPIES_HIGHEST, Scenario(move=True), LOST),
    (Flaw.RULE_8_COPIES_HIGHEST, Scenario(lost_disks=1), LOST),
    (Flaw.IGNORES_BASE, Scenario(coordinators=(0, 1)), LOST),
    (Flaw.IGNORES_EPOCH, Scenario(move=True), LOST),
    (Flaw.REFILLS_EARLY, Scenario(lost_disks=1), LOST),
    (Flaw.BUILDS_ON_UNSYNCED_COMMIT, Scenario(coordinators=(0, 0)), TORN),
    (Flaw.REAPS_UNSYNCED_RELEASE, Scenario(reaping=True, restarts=True), LOST),
]


@pytest.mark.parametrize(
    "name", [*QUICK, *(pytest.param(name, marks=pytest.mark.slow) for name in LONG)]
)
def test_no_state_tears_or_loses_a_transaction(name):
    result = check((QUICK | LONG)[name])
    print(f"{name}: {result.states:,} states")
    assert not result.violation, result.trace
    assert result.facts >= set(Fact) - {Fact.OTHER_KEY_FREE}


@pytest.mark.parametrize(
    ("flaw", "scenario", "violation"), FAILURES, ids=[flaw.name for flaw, _, _ in FAILURES]
)
def test_each_rule_is_needed(flaw, scenario, violation):
    assert check(scenario._replace(backups=False), flaw).violation == violation


def test_a_backup_needs_the_aborted_intent_of_the_first_key():
    assert check(Scenario(), Flaw.RULE_5_FIRST_KEY_FREED_EARLY).violation == "a backup is torn"


def test_with_two_owners_the_second_witness_is_lost_with_one_disk():
    assert check(Scenario(owners=2, lost_disks=1, backups=False)).violation == LOST


@pytest.mark.slow
def test_only_the_first_key_needs_a_higher_ballot():
    """Once a peer has staged, it and the coordinator refuse lower ballots in every key."""
    assert not check(Scenario(), Flaw.RULE_7_LOW_IN_OTHER_KEY).violation
