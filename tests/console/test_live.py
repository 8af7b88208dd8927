"""The console in a real terminal (tmux) with real nodes: kill a node, watch the cluster, heal the node.

The tests read everything off the screen, as a person would.
"""

from __future__ import annotations

import os
import re
import shutil
import sys
import threading
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from kvctl import Client, KvError
from tests.conftest import Kvctl, eventually
from tests.harness.kvctl.tmux import Tmux

pytestmark = pytest.mark.skipif(shutil.which("tmux") is None, reason="tmux is not installed")


@pytest.fixture
def loaded(kvctl: Kvctl, monkeypatch: pytest.MonkeyPatch) -> Iterator[Kvctl]:
    """Start five nodes, and write to them during the test."""
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    kvctl.up(5)
    end = threading.Event()

    def write() -> None:
        number = 0
        with Client() as client:
            while not end.wait(0.03):
                number += 1
                try:
                    client.put_many(
                        {f"key:{(number * 7 + i) % 400}": b"%d" % number for i in range(8)}
                    )
                except KvError:
                    pass  # the checker of other tests judges writes; this one needs hints

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield kvctl
    finally:
        end.set()
        thread.join()


HEALTHY = r"5 up [^$]*READ-WRITE +(traffic \d+% ok +)?all 256"
"""The overview when all nodes are up: the status line, and below it the answer."""


def hints(screen: str) -> int:
    """Return the number of hints in the second status line."""
    found = re.search(r"hints ([\d,]+)", screen)
    return int(found[1].replace(",", "")) if found else -1


@pytest.mark.timeout(300)
def test_a_node_is_killed_watched_and_healed_from_the_console(
    loaded: Kvctl, tmp_path: Path
) -> None:
    """A node is killed by the form; hints rise until the node is healed, and fall afterwards."""
    recording = tmp_path / "seen.kvrec"
    command = [sys.executable, "-m", "kvctl", "dashboard", "--record", str(recording)]
    terminal = Tmux(tmp_path / "tmux", command, loaded.env, (120, 36))
    try:
        terminal.wait(HEALTHY)
        terminal.press("6")
        terminal.wait("Active faults")
        terminal.press("n")
        terminal.wait("Inject a fault")
        terminal.press("Tab", "Right", "Right")
        terminal.wait(r"\$ kvctl fault kill n3 --for 30s")
        terminal.press("Tab", "90s")
        terminal.wait("kvctl fault kill n3 --for 90s")
        terminal.press("Enter")
        terminal.wait(r"Kill n3 \(SIGKILL\)")
        terminal.wait("failure away")
        terminal.press("y")
        terminal.wait(r"f1 +kill +n3")
        terminal.press("1")
        terminal.wait(r"DN +n3")
        terminal.wait("n3 is down")
        some = hints(terminal.wait(r"hints [1-9]"))
        terminal.wait("hints for n3")
        assert eventually(lambda: hints(terminal.screen()) > some, 30), "hints rise"
        terminal.press("H")
        terminal.wait(r"UN +n3", 30)
        terminal.wait(HEALTHY)
        terminal.wait(r"hints 0 .*no faults", 40)
        terminal.press("q")
        terminal.wait("ended with 0")
    finally:
        terminal.close()
    replay = [sys.executable, "-m", "kvctl", "dashboard", "--replay", str(recording)]
    terminal = Tmux(tmp_path / "tmux2", replay, loaded.env, (80, 24))
    try:
        terminal.wait(r"REPLAY \d+/")
        terminal.press("]")
        terminal.press("space")
        terminal.wait("f1 kill n3|n3 is")
        terminal.press("q")
        terminal.wait("ended with 0")
    finally:
        terminal.close()


def loads(home: Path) -> list[psutil.Process]:
    """The processes of `kvctl load` that run in this home."""
    return [
        process
        for process in psutil.process_iter(["cmdline", "environ"])
        if "load" in (process.info["cmdline"] or ())
        and (process.info["environ"] or {}).get("KVCTL_HOME") == str(home)
    ]


def test_a_stopped_cluster_is_started_traffic_is_counted_and_a_repair_is_drawn(
    kvctl: Kvctl, tmp_path: Path
) -> None:
    """The way of a new user. The load ends with a console that is killed."""
    kvctl.up(3, "-q", "16")
    assert kvctl("down").code == 0
    command = [sys.executable, "-m", "kvctl", "dashboard"]
    env = os.environ | {"KVCTL_HOME": str(kvctl.home)}
    terminal = Tmux(tmp_path / "tmux", command, env, (120, 36))
    try:
        terminal.wait(r"Cluster local is stopped. Start it \(kvctl up\)\? \[Y/n\]")
        terminal.press("Enter")
        terminal.wait("The cluster is idle. Press L for traffic: kvctl load")
        terminal.press("L")
        terminal.wait(r"\$ kvctl load  [1-9][\d,]+ acknowledged, [1-9][\d,]+ read back, 0 lost")
        terminal.press("L")
        terminal.wait("load ended")
        assert eventually(lambda: not loads(kvctl.home))
        assert kvctl("fault", "kill", "n2", "--yes").code == 0
        terminal.wait("DN +n2")
        assert kvctl("put", "cart:1", "eggs").code == 0
        terminal.wait(r"hints [1-9]")
        assert kvctl("hints", "drop", "n2", "--yes").code == 0
        assert kvctl("fault", "restart", "n2").code == 0
        terminal.press("5")
        screen = terminal.wait("━ cart:1 ━")
        partition = re.findall(r"Merkle trees of partition (\d+)", screen)[0]
        explained = kvctl("explain", "--partition", partition, "-o", "table").text
        assert "roots differ" in explained and "━ cart:1" in explained
        assert kvctl("fault", "wipe", "n2", "--yes").code == 0
        assert kvctl("fault", "restart", "n2").code == 0
        terminal.wait(
            r"n2 lost its disk, so nothing could be skipped: [1-9][\d,]* rows came as files"
        )
        terminal.press("L")
        assert eventually(lambda: bool(loads(kvctl.home)))
        loads(kvctl.home)[0].parent().kill()
        assert eventually(lambda: not loads(kvctl.home))
    finally:
        terminal.close()
