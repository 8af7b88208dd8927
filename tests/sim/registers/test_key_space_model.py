"""Records beside registers hide no write in any state of a small cluster, and need each of their rules."""

import pytest

from tests.sim.registers.key_space_model import (
    HEDGE,
    HIDDEN,
    INCR,
    LONG,
    NEXT_INCR,
    PUT,
    QUICK,
    REPAIR,
    RETURNED,
    SET,
    VANISHED,
    Flaw,
    Kind,
    Scenario,
    answered,
    check,
    latest,
    merged,
    play,
    values_of,
    view,
)

pytestmark = pytest.mark.usefixtures("without_garbage_collection")
FAILURES = {
    Flaw.RULE_1_TELLS_ITS_VIEW: ("hidden-by-one-owner", HIDDEN),
    Flaw.RULE_2_PROPOSER_HAS_VERSION: ("one-trip", HIDDEN),
    Flaw.RULE_2_PEER_HAS_VERSION: ("one-trip", HIDDEN),
    Flaw.RULE_2_LAGGING_PEER: ("lagging-peer", HIDDEN),
    Flaw.RULE_4_NO_HISTORY: ("two-increments", RETURNED),
    Flaw.RULE_4_NO_DOT: ("late-delete", RETURNED),
    Flaw.RULE_5_NO_CONTEXT: ("edit-and-condition", RETURNED),
    Flaw.RULE_5_NO_NAME: ("hedge-and-set", RETURNED),
    Flaw.RULE_6_MERGES_ALL: ("read-and-cleanup", HIDDEN),
    Flaw.RULE_8_IGNORES_NAME: ("hedge-and-increment", RETURNED),
    Flaw.RULE_8_OWN_VERSION_IS_ENOUGH: ("hedge-beside-a-value", HIDDEN),
    Flaw.CLEANUP_AFTER_MAJORITY: ("read-and-cleanup", VANISHED),
    Flaw.CLEANUP_IS_A_DELETE: ("cleanup", HIDDEN),
    Flaw.CLEANUP_MAKES_ECHOES: ("cleanup-and-second-rounds", HIDDEN),
    Flaw.REAPS_REGISTER_EARLY: ("reaped-register", RETURNED),
    Flaw.REAPS_RECORD_EARLY: ("reaped-record", RETURNED),
    Flaw.CONDITION_IGNORES_TOMBSTONES: ("delete-and-condition", RETURNED),
    Flaw.NO_WRITE_BACK: ("read-and-edit", HIDDEN),
    Flaw.VOTE_HIDES_OTHER_ATTEMPT: ("hedge-and-increment", RETURNED),
    Flaw.ABSORBS_OPEN_NAME: ("repair-and-second-round", RETURNED),
    Flaw.COVERS_ITS_SUCCESSOR: ("hedge-beside-a-successor", RETURNED),
    Flaw.LATE_ROUND: ("late-round", HIDDEN),
    Flaw.LATE_PUT_COVERS_ALL: ("late-put", HIDDEN),
}


def shown_by(state, *nodes):
    owners = [state.owners[node] for node in nodes]
    return values_of(view(latest(owners), merged(owners)))


@pytest.mark.parametrize(
    "name", [*QUICK, *(pytest.param(name, marks=pytest.mark.slow) for name in LONG)]
)
def test_no_state_hides_a_write_or_brings_one_back(name):
    scenario = (QUICK | LONG)[name]
    result = check(scenario)
    print(f"{name}: {result.states:,} states")
    assert not result.violation, result.script
    clients = {request.name for request in scenario.requests if request.kind is not Kind.REPAIR}
    assert result.answered >= clients, "a request is never answered"


@pytest.mark.parametrize("flaw", [flaw for flaw in Flaw if flaw is not Flaw.NONE])
def test_each_rule_is_needed(flaw):
    name, violation = FAILURES[flaw]
    assert check(QUICK[name], flaw).violation == violation


def test_an_acknowledged_put_is_a_sibling_of_an_increment_that_is_carried_on():
    """A alone accepts the increment, B and C acknowledge the put, and the next round asks A and B."""
    script = "1A 1B 1A  2B 2C  3A 3B 3A 3B"
    state = play(Scenario((INCR, PUT, NEXT_INCR), script=script))
    assert answered(state.calls) == {"5", "P"}
    assert state.owners[1].register.value == "5I"
    assert shown_by(state, 0, 1) == {"5I", "P"}


def test_a_minted_attempt_does_not_return_after_its_hedge_was_replaced():
    """A mints P. B and C have its hedge chosen, and then Q. The record of A reaches them afterwards."""
    script = "1A  2B 2C 2B 2C  3B 3C 3B 3C  A>B A>C"
    scenario = Scenario((PUT, HEDGE, SET, REPAIR), "nowhere", script, exchanges=True)
    assert shown_by(play(scenario), 0, 1, 2) == {"Q"}
    assert not check(scenario).violation
    assert shown_by(play(scenario, Flaw.RULE_5_NO_NAME), 0, 1, 2) == {"P", "Q"}
