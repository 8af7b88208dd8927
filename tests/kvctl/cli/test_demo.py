"""`kvctl demo`: reading a story step by step. No node runs."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
from kvctl_demo.stage import HOME, Stage, own_ports, without_timer
from kvctl_demo.viewer import Viewer

from kvctl.scenarios.abridged import abridged
from kvctl.scenarios.cues import PAUSED, RESUMED


def test_a_step_waits_for_enter_but_never_while_a_fault_is_running_out(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Whoever reads for a minute would otherwise find the network healed in the middle of the story."""
    monkeypatch.setenv(HOME, str(tmp_path))
    stage = Stage(step=True)
    waited: list[str] = []
    for line in (
        "put k v",
        "fault partition n1 n2 --for 60s",
        "get k",
        "fault heal --all",
        "status",
    ):
        monkeypatch.setattr(stage._console, "input", lambda text, line=line: waited.append(line))
        stage._pause(tuple(line.split()))
    assert waited == ["put k v", "fault partition n1 n2 --for 60s", "status"]


@pytest.mark.parametrize("way", ["kvctl", "must"])
def test_a_command_that_does_not_end_in_time_is_named(monkeypatch, tmp_path, way) -> None:
    monkeypatch.setenv(HOME, str(tmp_path))
    monkeypatch.setattr("kvctl.scenarios.sandbox.COMMAND_S", 0.001)
    with pytest.raises(SystemExit, match=r"kvctl .*fault restart n1 did not end within 0\.001 s"):
        getattr(Stage(), way)("fault", "restart", "n1")


def test_two_demos_take_different_ports_though_no_node_listens() -> None:
    """Nodes take a while to start, and stories kill all of them."""
    with own_ports(5) as first, own_ports(5) as second:
        assert abs(first - second) > 5


def test_readers_get_no_ids_timestamps_or_long_contexts() -> None:
    """All else stays, and tables stay aligned."""
    printed = (
        "ID  TARGET  SINCE                     LEFT\n"
        "f1  n3      2030-01-31T14:05:00.000Z  until healed\n"
        "n2  present  digest 0123456789ab\n"
        '    Sx:1  2030-01-31T14:05:00.000Z  "milk"\n'
        f"next: kvctl put k v --context c1.{'A' * 99}\n"
    )
    assert abridged(printed) == [
        "TARGET  LEFT",
        "n3      until healed",
        "n2  present",
        '    Sx:1  "milk"',
        "next: kvctl put k v --context c1.AAAAAA…",
    ]


def test_in_the_console_no_fault_ends_by_a_timer() -> None:
    assert without_timer(("fault", "delay", "n2", "1s", "--for", "60s"))[-2:] == ("--for", "1d")
    assert without_timer(("load", "--for", "60s"))[-1] == "60s"


def test_the_clock_of_a_story_stands_still_during_a_pause(monkeypatch: pytest.MonkeyPatch) -> None:
    """So a wait of the story does not time out while its writers rest."""
    clock = SimpleNamespace(monotonic=lambda: now)
    monkeypatch.setattr("kvctl_demo.viewer.time", clock)
    viewer, seen = Viewer(), []
    for at, message in ((10, PAUSED), (50, PAUSED), (100, RESUMED), (105, RESUMED)):
        now = at
        viewer.hear(message)
        seen.append((viewer.now(), viewer.is_paused))
    assert seen == [(10, True), (10, True), (10, False), (15, False)]
