"""What a node logs as an error, `kvctl diagnose` reports."""

import pytest

from kvctl.client.admin.history import ClusterHistory, NodeHistory
from kvctl.facts.diagnosis.causes import notes
from kvctl.facts.diagnosis.errors import EXEMPT
from kvnode.protocol import events
from kvnode.protocol.eventtype import ERROR

NOW_MS = 14 * 3_600_000


def found_after(*occurrences):
    logged = tuple(each.event(n, NOW_MS - 9_000 + n, "n3") for n, each in enumerate(occurrences))
    return notes(ClusterHistory({"n3": NodeHistory(wall_ms=NOW_MS, step_s=2, events=logged)}))


@pytest.mark.parametrize("name", sorted(events.EVENTS))
def test_each_error_leads_to_a_finding_or_is_exempt(name):
    declared = events.EVENTS[name]
    found = found_after(declared(**dict.fromkeys(declared.fields, 1)))
    is_reported = declared.level == ERROR and declared not in EXEMPT
    assert [(each.rule, *each.subjects) for each in found] == [("logged error", "n3")] * is_reported


def test_a_lost_disk_is_named_with_its_remedy():
    (found,) = found_after(events.DISK_NEW(node="n3", source="n1"))
    assert "the data directory of n3 is new" in found.detail and "outlives a restart" in found.next


def test_repeats_are_one_finding_whose_text_cannot_steer_the_terminal():
    (found,) = found_after(*[events.KEY_DAMAGED(key="\x1b[2J")] * 3)
    assert "\x1b" not in found.detail and "3 errors" in found.evidence[0].text
