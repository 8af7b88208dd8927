"""Demos and scenarios on real nodes, in the console and as text. `make test-demos` plays all."""

from __future__ import annotations

import re
import signal
import subprocess
import sys
from contextlib import closing
from importlib.util import find_spec
from pathlib import Path

import psutil
import pytest
from kvctl_demo import STORIES

from tests.conftest import Kvctl
from tests.harness.kvctl.player import Played, play
from tests.harness.kvctl.tmux import Tmux

STORY_S = 840
IN_CI = ("conflict", "hints")
NEEDS = {"dynamodb": "boto3"}
FAULTS = {
    "partition": "each side considers",
    "lock": "the side with two of its three owners",
    "hints": "the others conclude",
}
"""A claim that each of these demos checks in the middle of its fault."""
SCENARIO = """
about = "n2 dies"
nodes = 3
seconds = 6
[[fault]]
at = "1s"
kind = "kill"
node = "n2"
for = "3s"
[[caption]]
at = "3s"
text = "[b]n2[/b] is dead; $(reboot) stays text"
screen = "key k1"
"""
LAB = f"""
about = "A read"
nodes = 3
[[step]]
title = "Read"
setup = ["kvctl put k new -w all"]
say = "{" ".join(f"word{number}." for number in range(60))}"
ask = "What is k?"
do = ["kvctl get k"]
choice = [
  {{ text = "old", when = "{{out}} == old", then = "As expected." }},
  {{ text = "new", when = "{{out}} == new" }},
]
"""

pytestmark = pytest.mark.timeout(STORY_S + 60)


@pytest.fixture(autouse=True)
def own_home(kvctl: Kvctl, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    monkeypatch.setenv("COLUMNS", "80")


def require_packages(name: str) -> None:
    if name in NEEDS and find_spec(NEEDS[name]) is None:
        pytest.skip(f"needs {NEEDS[name]}")


def assert_all_held(code: int, output: str) -> None:
    assert code == 0 and re.search(r"(?m)^([1-9]\d*) of \1 claims held", output), output


def assert_played(played: Played) -> None:
    assert_all_held(played.code, played.transcript)
    assert not played.problems, "\n".join(played.problems)
    claims = [cue.claim for cue, _ in played.frames if cue.claim]
    assert claims == re.findall(r"(?m)^  checked  (.*)", played.transcript)
    last, screen = played.frames[-1]
    assert last.last and re.search(r"(\d) nodes \1 up", screen), screen


@pytest.mark.parametrize(
    "name",
    [n if n in IN_CI else pytest.param(n, marks=pytest.mark.slow) for n in (*STORIES, "tour")],
)
def test_a_demo_plays_in_the_console(name: str) -> None:
    """At 80x24 each caption and claim is shown whole, with its picture. At the end all nodes run."""
    require_packages(name)
    assert_played(play("demo", name))


@pytest.mark.slow
@pytest.mark.parametrize("name", [*STORIES, "tour", "tradeoffs"])
def test_a_demo_keeps_its_claims_as_text(name: str, kvctl: Kvctl) -> None:
    require_packages(name)
    command = [sys.executable, "-m", "kvctl", "demo", name]
    ran = subprocess.run(command, env=kvctl.env, capture_output=True, text=True, timeout=STORY_S)
    assert_all_held(ran.returncode, ran.stdout + ran.stderr)
    assert "cue: " not in ran.stdout and "--for 1d" not in ran.stdout


@pytest.mark.slow
@pytest.mark.parametrize("name", FAULTS)
def test_a_demo_survives_a_long_pause_in_the_middle_of_its_fault(name: str) -> None:
    """The pause is longer than the fault lasts in the text demo, and nobody writes during it."""
    require_packages(name)
    played = play("demo", name, pause_at=FAULTS[name], pause_s=90)
    assert_played(played)
    assert played.new_keys_in_pause == 0


def test_a_scenario_plays_with_its_captions(tmp_path: Path) -> None:
    (file := tmp_path / "mine.toml").write_text(SCENARIO)
    played = play("scenario", "run", str(file), "--dashboard", "-o", "table")
    assert played.code == 0 and re.search(r"verdict +pass", played.transcript), played.transcript
    assert not played.problems, "\n".join(played.problems)
    screen = next(frame for cue, frame in played.frames if "is dead" in cue.caption)
    assert "[b]n2[/b] is dead; $(reboot) stays text" in screen and "Key k1" in screen
    assert "The scenario passed" in played.frames[-1][1] and "3 up" in played.frames[-1][1]


def test_a_lab_plays_like_a_demo(tmp_path: Path) -> None:
    """At 80x24 a long text is shown whole, in parts. The setup stays unseen."""
    (file := tmp_path / "mine.toml").write_text(LAB)
    played = play("learn", str(file), "--dashboard")
    assert played.code == 1, played.transcript
    assert not played.problems, "\n".join(played.problems)
    screens = "\n".join(frame for _, frame in played.frames)
    assert all(f"word{number}." in screens for number in range(60))
    assert "$ kvctl get k" in screens and "put k" not in screens
    question = next(frame for cue, frame in played.frames if cue.choices)
    assert "a) old" in question and "b) new" in question
    claims = [(cue.answer, cue.holds) for cue, _ in played.frames if cue.claim]
    assert claims == [(1, True), (None, False)]  # the file expects a)


def processes_in(folder: Path) -> list[psutil.Process]:
    """Those that have this folder for their temporary files."""
    return [
        process
        for process in psutil.process_iter(["environ", "cmdline"])
        if (process.info["environ"] or {}).get("TMPDIR") == str(folder)
    ]


@pytest.mark.parametrize(
    "end",
    ["ctrl-c", *(pytest.param(end, marks=pytest.mark.slow) for end in ("q", "hangup", "kill"))],
)
def test_a_paused_demo_leaves_no_process_behind(end: str, kvctl: Kvctl, tmp_path: Path) -> None:
    (temporary := tmp_path / "tmp").mkdir()
    command = ["env", f"TMPDIR={temporary}", sys.executable, "-m", "kvctl", "demo", "crash"]
    command += ["--dashboard", "--step"]
    with closing(Tmux(tmp_path / "tmux", command, kvctl.env, (80, 24))) as terminal:
        for caption in ("Crash: SIGKILL", "A client keeps writing"):
            terminal.wait(rf"enter goes on[^$]*{caption}", 90)
            terminal.press("Enter")
        terminal.wait(r"kill n3 +enter goes on", 60)
        started = processes_in(temporary)
        assert len(started) >= 6
        if end == "kill":
            next(p for p in started if "--step" in p.info["cmdline"]).send_signal(signal.SIGKILL)
        elif end == "hangup":
            terminal.close()
        else:
            terminal.press("q" if end == "q" else "C-c")
            terminal.wait(
                "not played to its end[^$]*with 0" if end == "q" else "ended with 130", 60
            )
        _, alive = psutil.wait_procs(started, 60)
        assert not [p for p in alive if p.status() != psutil.STATUS_ZOMBIE]
        assert not processes_in(temporary)
