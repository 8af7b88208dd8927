"""`kvctl node info` and `node stats`: groups and units for people, plain fields for programs."""

from __future__ import annotations

import pytest

from kvctl.output import Json
from kvctl.render.cluster import door_json
from kvctl.render.node import GROUPS, info_json, info_view, measured, stats_view
from kvnode.protocol.messages import DoorView
from tests.harness.kvctl.reports import cluster


@pytest.mark.parametrize(
    ("name", "value", "told"),
    [
        ("rss_bytes", 68_341_760, "68.3 MB"),
        ("commit_us", 50_092, "50.1 ms"),
        ("uptime_s", 128.2, "2m08s"),
        ("p99_ms", None, "-"),
        ("avoided", [], "none"),
        ("suspected_by", ["n1", "n2"], "n1, n2"),
        ("writable", True, "yes"),
        ("keys", 12_345, "12,345"),
        ("pid", 12_345, "12345"),
        (
            "doors",
            [door_json(DoorView("redis", "[::1]:8001", 1, 90_000, 1_204.6))],
            "redis at [::1]:8001: 1 connection, 1,205 commands/s",
        ),
    ],
)
def test_a_figure_has_its_unit(name: str, value: Json, told: str) -> None:
    """Nobody has to count digits, or to know what Python calls an empty list."""
    assert measured(name, value) == told


def test_every_field_has_a_group_and_a_name() -> None:
    """A new field shows up at the end until it has one; this test says so."""
    told = cluster()
    data = info_json(told, told.ring.members[0], told.reports[0], {})

    text = info_view(data).text or ""

    assert set(data) == {name for names in GROUPS.values() for name in names}
    assert "Other" not in text
    assert [line for line in text.splitlines() if line and line[0] != " "] == list(GROUPS)


def test_programs_get_the_fields_by_their_own_names() -> None:
    """And plain numbers, whatever people are shown."""
    told = cluster()
    data = info_json(told, told.ring.members[0], told.reports[0], {})
    report = told.reports[0]
    assert report is not None

    assert dict(info_view(data).table.rows)["rss_bytes"] == str(report.rss_bytes)
    assert stats_view(report).data["counters"] == report.counters
