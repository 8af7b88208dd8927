"""What `kvctl check` reports, a node notes in its history, and a diagnosis looks for."""

import re

import pytest
from msgspec.structs import replace

from kvctl.facts.diagnosis.causes import RULES
from kvctl.facts.diagnosis.checks import CHECKS
from kvctl.facts.rules import OK, findings
from kvnode.config import keystate
from kvnode.protocol.checks import REPAIR_WARN_MS
from kvnode.protocol.measurements import NodeCondition
from kvnode.protocol.reports import (
    PINNED_WAL,
    DamageView,
    HintsFor,
    Nonsense,
    OversizedView,
    Setting,
    Stranger,
)
from kvnode.shell.history.conditions import conditions_of, ring_conditions
from tests.harness.kvctl.reports import N1, N2, N3, WALL, cluster, repair, report, ring3
from tests.harness.source import ROOT

FOUND_AS = {
    "members": "member down",
    "coverage": "member down",
    "r and w available": "member down",
    "network": "network partition",
    "commits": "slow disk",
    "refusals": "client errors",
    "sentinel": "network partition",
}
"""The rules of `kvctl check` outside `CHECKS`, and the rule of `causes.py` that finds each afterwards."""
NOT_AFTERWARDS = {"modes": "needs a scan of all keys", "maintenance": "never fails"}
RING = ring3()


def test_no_rule_of_check_is_forgotten():
    source = (ROOT / "kvctl/facts/rules.py").read_text()
    rules = set(re.findall(r'Finding\(\s*(?:rule=)?"(.+?)"', source))
    rules |= {each.rule for each in findings(cluster(report(N1), report(N2), report(N3)))}
    assert rules == {*(check.rule for check in CHECKS), *FOUND_AS, *NOT_AFTERWARDS}
    assert set(FOUND_AS.values()) <= {rule.name for rule in RULES}
    noted = {check.rule for check in CHECKS if check.measure is None}
    assert noted == set(NodeCondition) - {NodeCondition.DISK_FULL}


@pytest.mark.parametrize(
    ("rule", "ring", "changed"),
    [
        ("", RING, {}),
        ("", RING.with_racks([(N1, "a"), (N2, "b"), (N3, "c")]), {}),
        ("racks", RING.with_racks([(N1, "a"), (N2, "a"), (N3, "b")]), {}),
        ("racks", RING, {"settings": (Setting("rack", "east", "flag"),)}),
        ("balance", replace(RING, n=1, owners=((0,),) * RING.q), {}),
        ("ring agreed", replace(RING, n=2, owners=((0, 1),) * RING.q, leaving=(N3,)), {}),
        ("hints", RING, {"hints": (HintsFor(N1, 1, 9, WALL, 0, 0, True),)}),
        ("needs repair", RING, {"needs_repair": 1}),
        ("repair age", RING, {"repair": repair(paused=True)}),
        ("repair age", RING, {"repair": repair(oldest_ms=WALL - REPAIR_WARN_MS)}),
        ("keys", RING, {"settings": (Setting(keystate.CERT_BEGINS, WALL // 1_000 + 9, ""),)}),
        ("writable", RING, {"writable": False}),
        ("recovering", RING, {"recovering": 1}),
        ("votes", RING, {"holes": 1}),
        ("damage", RING, {"damage": DamageView(keys=1)}),
        ("damage", RING, {"damage": DamageView(rebuild_waits="for space")}),
        ("sizes", RING, {"oversized": (OversizedView(b"page:", 3, WALL),)}),
        ("wal", RING, {"counters": {PINNED_WAL: 20_000_000}}),
        ("", RING, {"counters": {PINNED_WAL: 4_000_000}}),
        ("messages", RING, {"nonsense": (Nonsense(N1, "a beat", 1, WALL),)}),
        ("addresses", RING, {"strangers": (Stranger(N1, "host:1", "n9"),)}),
    ],
)
def test_a_node_notes_what_check_reports(rule, ring, changed):
    own = report(N3, **changed)
    found = findings(replace(cluster(report(N1), report(N2), own), ring=ring))
    reported = {finding.rule for finding in found if finding.state != OK}
    assert conditions_of(own, ring, 0, 0) | ring_conditions(ring) == reported == {rule} - {""}
