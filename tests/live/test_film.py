"""`kvctl demo film` on real nodes."""

from __future__ import annotations

import re
import subprocess
import sys
from contextlib import closing
from pathlib import Path

import pytest

from tests.conftest import Kvctl
from tests.harness.kvctl.tmux import Tmux

FILM = [sys.executable, "-m", "kvctl", "demo", "film"]
FRAMES = (
    r"play:\S+ → slot",
    r"for n\d .*\d+ waiting",
    r"( owner +● milk,\w+ [^\n]*● milk,\w+ [^\n]*siblings.*){3}",
    "join n6",
    "roots differ",
    "256 equal.*repaired 20,000 keys",
)
"""What the console itself must show in each scene."""


@pytest.mark.timeout(300)
def test_a_pipe_gets_six_scenes_with_their_frames(kvctl: Kvctl, tmp_path: Path) -> None:
    """It ends by itself, ignores the user's own cluster, and leaves no file behind."""
    (temporary := tmp_path / "tmp").mkdir()
    env = kvctl.env | {"TMPDIR": str(temporary), "KVCTL_CONNECT": "not an address"}
    ran = subprocess.run(FILM, env=env, input="", capture_output=True, text=True, timeout=280)
    assert ran.returncode == 0 and "11 of 11 claims held" in ran.stdout, ran.stdout + ran.stderr
    assert len(ran.stdout.splitlines()) <= 50 * len(FRAMES) and "\x1b" not in ran.stdout
    for scene, shown in zip(re.split(r"(?m)^\d/6 ", ran.stdout)[1:], FRAMES, strict=True):
        assert re.search(rf"(?s)kvctl local .*{shown}.*q Quit", scene), scene
    assert not list(temporary.iterdir())


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_on_a_terminal_the_viewer_gets_the_controls_of_its_cluster(
    kvctl: Kvctl, tmp_path: Path
) -> None:
    """The claims are printed once the console has closed."""
    with closing(Tmux(tmp_path / "tmux", FILM, kvctl.env, (80, 24))) as terminal:
        terminal.wait("11 of 11 claims held. The controls are yours", 300)
        terminal.press(":")
        terminal.enter("scan play:")
        terminal.wait(r"milk,(eggs,tea|tea,eggs)", 30)
        terminal.press("q")
        terminal.wait(r"11 of 11 claims held[^$]*ended with 0", 60)
