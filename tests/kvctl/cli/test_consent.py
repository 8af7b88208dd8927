"""What a command says before it breaks something, and when it asks."""

from __future__ import annotations

import json

import pytest

from kvctl.cli.line.consent import QuorumRisk, agreed
from kvctl.cli.line.running import Ctl, Shared
from kvctl.client.errors import Refused
from kvctl.facts.blast import loss
from tests.harness.kvctl.reports import N1, N2, N3, cluster

LOSS = "without n2, 80 of 256 partitions would lose their quorum"


def ctl() -> Ctl:
    shared = Shared()
    shared.output = "json"
    return Ctl(shared)


def test_where_nobody_can_be_asked_the_refusal_names_the_act_and_its_cost() -> None:
    """A script that kills the wrong node stops here, and its log says what it would have cost."""
    with pytest.raises(Refused) as refused:
        agreed(ctl(), "fault.kill", "kill n2", [LOSS], yes=False, dry_run=False)

    assert refused.value.message.startswith(f"kill n2: {LOSS}")
    assert "--yes" in refused.value.message


def test_without_a_risk_or_with_yes_nobody_is_asked() -> None:
    """A question that is always answered with yes is not read."""
    assert agreed(ctl(), "fault.kill", "kill n2", [], yes=False, dry_run=False)
    assert agreed(ctl(), "fault.kill", "kill n2", [LOSS], yes=True, dry_run=False)


def test_a_dry_run_tells_the_risk_and_never_goes_on(capsys: pytest.CaptureFixture[str]) -> None:
    """Even with --yes."""
    assert not agreed(ctl(), "fault.kill", "kill n2", [LOSS], yes=True, dry_run=True)

    told = json.loads(capsys.readouterr().out)
    assert (told["dry_run"], told["would"], told["risks"]) == (True, "kill n2", [LOSS])


def test_a_dry_run_says_which_risks_are_lost_quorums(capsys: pytest.CaptureFixture[str]) -> None:
    """A name that happens to contain the word does not count."""
    risks = [QuorumRisk(LOSS), "/quorum-lab/n2 is deleted"]
    agreed(ctl(), "fault.wipe", "wipe n2", risks, yes=False, dry_run=True)

    result = json.loads(capsys.readouterr().out)
    assert (result["risks"], result["quorum_risks"]) == (risks, [LOSS])


def test_a_dry_run_says_each_thing_once(capsys: pytest.CaptureFixture[str]) -> None:
    """The risk is in the table, and the figures after it are below."""
    shared = Shared()
    shared.output = "table"
    radius = loss(cluster().ring, {N1, N2}, [], [N2])
    risks = [f"without n2, {radius.risk}"]

    agreed(Ctl(shared), "x", "kill n2", risks, yes=False, dry_run=True, radius=radius)

    told = capsys.readouterr().out
    assert "none" not in told
    assert told.count("16 of 16 partitions would lose their quorum") == 1
    assert "quorums after it: 16 lost" in told


def test_a_dry_run_names_the_next_failure_if_no_quorum_is_lost_yet(
    capsys: pytest.CaptureFixture[str],
) -> None:
    """ "None" would be no true answer to the question what is at risk."""
    shared = Shared()
    shared.output = "table"
    radius = loss(cluster().ring, {N1, N2, N3}, [], [N2])

    agreed(Ctl(shared), "x", "kill n2", [], yes=False, dry_run=True, radius=radius)

    told = capsys.readouterr().out
    assert "no quorum is lost; 16 of 16 partitions would be one failure away from that" in told
