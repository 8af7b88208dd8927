"""`kvctl learn` on real nodes. `make test` takes one short lab, and `make test-labs` all of this."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from kvctl import labs
from kvctl.cli.line.parser import parse_line
from kvctl.labs.cluster import LabCluster, started
from kvctl.labs.lesson import Lesson, LessonState, Score
from tests.conftest import eventually
from tests.harness.kvctl.learners import Scripted
from tests.harness.kvctl.terminal import WAIT_S, Terminal

LEARN = [sys.executable, "-m", "kvctl", "learn"]
OUTCOMES = {
    "cap": "cbaca",
    "diagnosis": "NF",
    "merkle": "cacc",
    "gossip": "bcabc",
    "incident": "*cb",
    "hints": "bcba",
    "hashing": "cbcbac",
    "quorums": "abcca",
    "clocks": "acab",
    "deletes": "cabb",
}
"""What happens at each question, the longest lab first. `*`, `N` and `F` have to be found out."""
EVIDENCE = {
    "diagnosis": r"What was wrong with (n\d)\?[\s\S]*(slow disk|bad link|stalled process): .*\1",
    "gossip": "knew of at least [234] reporters",
    "clocks": r"the delete \S+ had not seen",
    "quorums": r'R=2: .*"15" from',
    "merkle": "roots differ +┃",
}
"""What a command must print, where a lab comments on output that no choice checks."""


def env_in(folder: Path) -> dict[str, str]:
    """An environment whose temporary files are in this folder, and whose cluster is not the lab's."""
    folder.mkdir()
    own = {"TMPDIR": str(folder), "KVCTL_HOME": str(folder.parent / "home")}
    return os.environ | own | {"KVCTL_CONNECT": "not an address", "COLUMNS": "120", "LINES": "36"}


def left_in(folder: Path) -> list[str]:
    """The files in a folder, and the processes that were started with it as `TMPDIR`."""
    found = [path.name for path in folder.iterdir()]
    for process in psutil.process_iter():
        with suppress(psutil.Error):
            if process.environ().get("TMPDIR") == str(folder):
                found.append(" ".join(process.cmdline()))
    return found


@pytest.mark.timeout(240)
def test_a_lab_is_taken_as_text_and_leaves_nothing_behind(tmp_path: Path) -> None:
    """One wrong prediction, one right one, and a command of the learner's own in between."""
    typed = "a\n\n\n\nwhy account\n\na\n\n\n\n\nskip\nskip\n"
    done = subprocess.run(
        [*LEARN, "deletes", "--plain"],
        env=env_in(tmp_path / "tmp"),
        input=typed,
        capture_output=True,
        text=True,
        check=True,
    )
    assert "Not quite: it was c) A new version, without a value" in done.stdout, done.stdout
    assert '"open" from n3' in done.stdout, "why hears the other side of the split"
    assert "Right: a) No: n3 gets the tombstone" in done.stdout, done.stdout
    assert "Right answers: 1 of 2." in done.stdout
    assert left_in(tmp_path / "tmp") == []
    assert not (tmp_path / "home").exists()


def diagnosed(cluster: LabCluster) -> str:
    """The letter of the node that is behind, found in the events as a learner would."""
    events = json.loads(cluster.run(["events", "-o", "json"]).out)["events"]
    (node,) = {event["fields"]["node"] for event in events if event["cause"] == "hints_dropped"}
    return "abcde"[int(node[1:]) - 1]


def injected(cluster: LabCluster) -> dict[str, str]:
    """The letters of the node and of its fault."""
    listed = cluster.run(["events", "--kind", "fault,operator", "-o", "jsonl"]).out
    kinds = {"slow-disk": "a", "delay": "b", "process_paused": "c"}
    for event in map(json.loads, listed.splitlines()):
        if letter := kinds.get(event["fields"].get("fault", event["cause"])):
            node = event["fields"].get("node", event["node"])
            return {"N": "abc"[int(node[1:]) - 1], "F": letter}
    raise AssertionError(listed)


@pytest.mark.slow
@pytest.mark.timeout(240)
@pytest.mark.parametrize("name", OUTCOMES)
def test_each_lab_goes_as_it_teaches(name: str) -> None:
    """Every second prediction is wrong, and is told what happened instead."""
    assert sorted(OUTCOMES) == sorted(labs.COURSE)
    lab, expected, verdicts = labs.load(name), iter(OUTCOMES[name]), []

    def decide(now: LessonState) -> str:
        if now.phase != "ask":
            return ""
        letter = next(expected)
        if letter == "*":
            letter = diagnosed(cluster)
        elif letter in "NF":
            letter = injected(cluster)[letter]
        wrong = len(verdicts) % 2
        verdicts.append(f"Not quite: it was {letter})" if wrong else f"Right: {letter})")
        return ("b" if letter == "a" else "a") if wrong else letter

    learner = Scripted(decide)
    with started(lab, parse_line) as cluster:
        score = Lesson(lab, cluster, learner).run()
    text, count = learner.transcript, len(OUTCOMES[name])
    assert re.findall(r"(?m)^(?:Right:|Not quite: it was) .\)", text) == verdicts, text
    assert score == Score(right=count - count // 2, wrong=count // 2, finished=True), text
    assert not re.search(r"\bunknown\b|did not see", text), text
    assert re.search(EVIDENCE.get(name, ""), text), text


@pytest.mark.parametrize(
    ("flags", "when", "ending"),
    [
        (["--plain"], "Your answer", signal.SIGINT),
        pytest.param(["--plain"], "Starting", signal.SIGINT, marks=pytest.mark.slow),
        pytest.param(["--plain"], "Your answer", signal.SIGKILL, marks=pytest.mark.slow),
        pytest.param([], "Press a", signal.SIGINT, marks=pytest.mark.slow),
        pytest.param([], "Press a", signal.SIGHUP, marks=pytest.mark.slow),
    ],
)
def test_ctrl_c_leaves_nothing_behind(
    flags: list[str], when: str, ending: signal.Signals, tmp_path: Path
) -> None:
    """At a question or while the nodes start, as text or in the console; nor does a kill, or closing
    the terminal.
    """
    folder, lab = tmp_path / "tmp", tmp_path / "one.toml"
    choices = "".join(f'[[step.choice]]\ntext = "{n}"\nwhen = "{{members}} == {n}"\n' for n in "12")
    lab.write_text(f'about = "x"\nnodes = 1\nn = 1\n[[step]]\ntitle = "x"\nask = "?"\n{choices}')
    with Terminal([*LEARN, str(lab), *flags], env_in(folder)) as terminal:
        modes = terminal.modes
        terminal.until(when)
        assert eventually(lambda: any(" kvnode run " in line for line in left_in(folder)))
        if ending == signal.SIGINT:
            terminal.type("\x03")
            assert terminal.ended() == 130
            assert terminal.modes == modes
        elif ending == signal.SIGHUP:
            terminal.hang_up()
            terminal.process.wait(WAIT_S)
        else:
            terminal.process.kill()
    assert eventually(lambda: not left_in(folder)), left_in(folder)


@pytest.mark.slow
def test_a_lab_is_taken_in_the_console(tmp_path: Path) -> None:
    """An answer by its letter; a command by Enter, typed after a colon, or done in another way."""
    with Terminal([*LEARN, "deletes"], env_in(tmp_path / "tmp")) as terminal:
        for shown, keys in (
            ("Press a", "c"),
            ("kvctl fault partition", "\r"),
            ("kvctl delete account", "3:delete account --via n1\r"),
            ("kvctl hints drop", "\r"),
            (r"(?s)Right: c\).*Enter goes on", "\r"),
            ("Press a", "b"),
            ("kvctl fault heal", "H"),
            ("kvctl repair resume", "\r"),
            ("kvctl get account", "\r"),
            (r"Not quite: it was a\)", "q"),
        ):
            terminal.until(shown)
            terminal.type(keys)
        terminal.until("Right answers: 1 of 2.")
        assert terminal.ended() == 0
    assert left_in(tmp_path / "tmp") == []
