"""The keys of the first screen kill and heal a real node, in a real terminal (tmux)."""

from __future__ import annotations

import shutil
import sys
from pathlib import Path

import pytest

from kvctl import Client
from tests.conftest import Kvctl
from tests.harness.kvctl.tmux import Tmux

pytestmark = pytest.mark.skipif(shutil.which("tmux") is None, reason="tmux is not installed")


def test_a_killed_node_is_healed_and_gets_its_hint(kvctl: Kvctl, tmp_path: Path) -> None:
    endpoints = kvctl.up(3, "-q", "16", "-o", "json").json["connect"]
    command = [sys.executable, "-m", "kvctl", "dashboard"]
    terminal = Tmux(tmp_path / "tmux", command, kvctl.env, (120, 36))
    try:
        terminal.wait(r"3 up [^$]*READ-WRITE +all 16")
        terminal.press("K")
        terminal.wait(r"Kill n1 \(SIGKILL\)[\s\S]*failure away")
        terminal.press("y")
        terminal.wait(r"DN +n1")
        with Client(endpoints, 30, key="") as client:
            client.put("cart", b"milk")
        terminal.wait(r"hints [1-9]")
        terminal.press("H")
        terminal.wait(r"UN +n1")
        terminal.wait(r"hints 0 .*no faults")
        terminal.press("q")
        terminal.wait("ended with 0")
    finally:
        terminal.close()
    replicas = kvctl("explain", "cart", "--timeout", "30s", "-o", "json").json["replicas"]
    assert [replica["siblings"][0]["value"] for replica in replicas] == ["milk"] * 3
