"""The level of an event on its way from a real node to `kvctl events`."""

from __future__ import annotations

from kvctl.testing import cluster
from tools.live.watching import eventually


def test_a_full_disk_is_a_warning_and_its_end_is_not(kvctl):
    with cluster(1) as running:

        def causes(*flags):
            words = ("--connect", running.endpoints, "--kind", "disk", "-o", "json")
            return [event["cause"] for event in kvctl("events", *words, *flags).json["events"]]

        running.nearly_full_disk("n1")
        assert eventually(lambda: causes("--level", "warning") == ["disk_full"], 30)
        running.heal()
        assert eventually(lambda: causes() == ["disk_full", "disk_has_room"], 30)
        assert causes("--level", "warning", "--since", "5m") == ["disk_full"]
