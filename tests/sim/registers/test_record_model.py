"""The commit by a record is atomic in every state of a small cluster, and needs each of its rules."""

import pytest

from tests.harness.cases import some
from tests.sim.registers.commit_model import LOST, TORN, Scenario
from tests.sim.registers.record_model import LONG, QUICK, Meets, check
from tests.sim.registers.staged_register import Fact, Flaw

pytestmark = pytest.mark.usefixtures("without_garbage_collection")
FAILURES = [
    (Flaw.RECORD_2_ONE_VOTE, Scenario(), LOST),
    (Flaw.RECORD_3_ONE_VOTE, Scenario(), LOST),
    (Flaw.RECORD_4_VERDICT_NOT_CHOSEN, Scenario(), TORN),
    (Flaw.RECORD_5_DECIDES_BY_PROMISES, Scenario(reaping=True), TORN),
    (Flaw.RECORD_6_ONE_RELEASE, Scenario(), LOST),
    (Flaw.RECORD_6_UNSYNCED_RELEASE, Scenario(restarts=True), LOST),
    (Flaw.RECORD_8_GIVES_UP_LATE, Scenario(), TORN),
    (Flaw.IGNORES_EPOCH, Scenario(move=True), LOST),
    (Flaw.REFILLS_EARLY, Scenario(lost_disks=1), LOST),
]


@pytest.mark.parametrize("name", some(QUICK | LONG, *QUICK))
def test_no_state_tears_or_loses_a_transaction(name):
    scenario, meets = (QUICK | LONG)[name]
    result = check(scenario, meets)
    print(f"{name}: {result.states:,} states")
    assert not result.violation, result.trace
    assert result.facts >= (
        {Fact.ANSWERED} if scenario.rounds == 0 else set(Fact) - {Fact.OTHER_KEY_FREE}
    )


@pytest.mark.parametrize(
    ("flaw", "scenario", "violation"), FAILURES, ids=[flaw.name for flaw, _, _ in FAILURES]
)
def test_each_rule_is_needed(flaw, scenario, violation):
    assert check(scenario._replace(backups=False), flaw=flaw).violation == violation


@pytest.mark.parametrize("flaw", [Flaw.RECORD_1_ONE_PROMISE, Flaw.RECORD_1_IGNORES_INTENT])
def test_the_prepare_keeps_a_lock(flaw):
    assert check(Scenario(backups=False), Meets.LOCKS, flaw).violation == "a lock is lost"


def test_the_next_transaction_waits_for_the_releases():
    series = Scenario(coordinators=(0, 0), backups=False)
    assert check(series, Meets.NEXT_ON_FIRST_KEY, Flaw.RECORD_7_REPLACED_EARLY).violation == LOST


@pytest.mark.slow
def test_a_later_value_without_the_intent_is_no_release():
    """A backup reads each key from any majority, so it shows this without further rounds."""
    result = check(Scenario(delayed=2, rounds=0), flaw=Flaw.RECORD_6_LATER_VALUE_COUNTS)
    assert result.violation == "a backup is torn"
