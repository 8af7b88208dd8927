"""The tour of README.md, line by line, on real nodes: each command runs, and shows what README says.

The commands are read from README.md itself. A command that is new there has no entry in `SHOWN`, and
fails the test until someone says what it must show.
"""

from __future__ import annotations

import json
import re
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from kvctl.console.actions import Action
from tests.conftest import Kvctl, eventually
from tests.harness.live.warm import LIMITS

README = Path(__file__).parents[2] / "README.md"
SECTIONS = ("A cluster of your own", "Break it, and watch it heal", "Add and remove nodes")
NOT_RUN = "make setup && . .venv/bin/activate"
"""It has made the environment in which this test runs."""
LAST = "kvctl down"
"""It stands before the other sections, which use the cluster, too. That a cluster starts again with its
data is tested in tests/kvctl/operate/test_local.py.
"""
SHORTER = {"bench": ("--duration", "500ms", "--keys", "50")}
"""What is added here, so that the test is quick."""
SOONER = {"BALLOT_LIFE_MS": 3_000, "BALLOTS_DEAD_MS": 6_000}
"""The wiped node votes again after six seconds. In `make test-all` it takes its twenty."""
TYPED = {"kvctl shell": b"get cart:1\n"}
"""What is typed into a command."""
SHOWN = {
    "kvctl up": "5 of 5 nodes run",
    "kvctl put cart:1 milk": r"ok +acked [23] of 3",
    "kvctl get cart:1": "^milk$",
    "kvctl get cart:1 -o json": r'"context": "c1\.(.|\n)*"value": "milk"(.|\n)*"node": "n\d"',
    "kvctl explain cart:1": r"owners: n\d > n\d > n\d(.|\n)*n3 +present(.|\n)*milk",
    "kvctl status": "5 of 5 nodes up",
    "kvctl shell": "milk",
    "kvctl bench --op put --in-flight 50": r"OPS/S +P50 MS(.|\n)*\nput",
    "kvctl down": "n1,n2,n3,n4,n5,n6",
    "kvctl fault kill n3": "n3 +kill",
    "kvctl node ls --matrix": r"(n[1245] .*down.*\n(n3 .*\n)?){4}",
    "kvctl put cart:1 bread": r"hint for n3 on n[45]",
    "kvctl hints ls": r"n[45] +n3 +1 ",
    "kvctl fault restart n3": "n3 ",
    "kvctl wait hints-drained": "hints-drained +yes",
    "kvctl fault wipe n2 --yes": "n2 +wipe",
    "kvctl fault restart n2": "n2 ",
    "kvctl repair run --watch": r"exchanges done, .* keys repaired",
    "kvctl wait converged": "converged +yes",
    "kvctl fault partition n1,n2 n3,n4,n5 --dry-run": r"n1,n2 can serve \d+ of 256",
    "kvctl fault partition n1,n2 n3,n4,n5 --for 1m": "partition .* ACTIVE",
    "kvctl events --since 1m": "n1,n2 lost sight of n3,n4,n5",
    "kvctl put note left --via n1": r"ok +acked 2 of 3",
    "KVCTL_HOME=/tmp/bob kvctl put note right --via n4 --connect 127.0.0.1:7001": r"ok +acked",
    "kvctl fault delay 'n1>n2' 100ms --jitter 20ms": r"delay .* ACTIVE +100ms \+-20ms",
    "kvctl fault slow-disk n3 200ms": "slow-disk .* ACTIVE +200ms",
    "kvctl fault ls": r"partition(.|\n)*delay(.|\n)*slow-disk",
    "kvctl fault heal --all": "(.*HEALED.*\n){3}",
    "kvctl get note --siblings": r"^(left\nright|right\nleft)$",
    "kvctl node add": "n6 ",
    "kvctl cluster join n6": "join +n6",
    "kvctl cluster plan": r"\d+ replicas move.*, about .* at the throttle",
    "kvctl cluster commit": r"\n2 +\w{12} +\d+",
    "kvctl status --watch": "epoch [2-9]",
    "kvctl wait ring-ready": "ring-ready +yes",
    # It waits while copies of the last change are yet to be dropped.
    "kvctl autoscale --min 3 --max 9 --high-bytes 1GB": r"(shrink|wait) +6 members, \d+ B each ",
}
"""Each command of the tour, and what it must show: what the comment beside it says."""


def blocks() -> Iterator[str]:
    """The indented blocks of the tour, without their indentation."""
    for section in re.split(r"^## ", README.read_text(), flags=re.MULTILINE):
        if section.startswith(SECTIONS):
            for block in re.findall(r"(?:^    .*\n|^\n(?=    ))+", section, flags=re.MULTILINE):
                yield re.sub("^    ", "", block, flags=re.MULTILINE).strip()


def commands(block: str) -> list[str]:
    """The commands of a block, without the comments beside them."""
    lines = [re.sub(r"\s{2,}#.*", "", line) for line in block.splitlines() if line]
    return [line for line in lines if line != NOT_RUN]


def watched(kvctl: Kvctl, words: list[str]) -> str:
    """Run a command that ends at Ctrl-C, and return its first lines."""
    command = [sys.executable, "-m", "kvctl", *words]
    process = subprocess.Popen(command, env=kvctl.env, stdout=subprocess.PIPE, text=True)
    assert process.stdout is not None
    first = process.stdout.readline()
    process.send_signal(signal.SIGINT)
    rest, _ = process.communicate(timeout=20)
    assert process.returncode == 130, "Ctrl-C ends it"
    return first + rest


def shown(kvctl: Kvctl, line: str) -> str:
    """Run a line, and return all that it prints."""
    home, _, typed = line.partition("kvctl ")
    words, others = shlex.split(typed), dict[str, str]()
    if home:  # another person, who has to be told where the cluster is
        words[-1] = kvctl("status", "-o", "json").json["nodes"][0]["address"]
        others["KVCTL_HOME"] = str(kvctl.home.parent / "bob")
    if words == ["up"]:
        return kvctl.up(5).text
    if words == ["status", "--watch"]:
        return watched(kvctl, words)
    ran = kvctl(*words, *SHORTER.get(words[0], ()), stdin=TYPED.get(line, b""), **others)
    assert ran.code == 0, f"{line}: {ran.errors}"
    return ran.text + ran.errors


def check(kvctl: Kvctl, line: str) -> None:
    """Run a line of the tour, and check what it shows. What only looks may need a moment, such as the
    two seconds after which a node is called down.
    """
    began = time.monotonic()
    text = shown(kvctl, line)
    print(f"{time.monotonic() - began:5.1f} s  {line}")
    if not re.search(SHOWN[line], text, re.MULTILINE):
        looks = Action(tuple(shlex.split(line)[1:])).read_only
        assert looks and eventually(
            lambda: re.search(SHOWN[line], shown(kvctl, line), re.MULTILINE) is not None
        ), f"{line}: no {SHOWN[line]!r} in\n{text}"


def test_every_command_of_the_tour_has_something_to_show() -> None:
    """A command that is new in README.md, or has changed there, needs an entry in `SHOWN`."""
    told = [c for block in blocks() if not block.startswith("from") for c in commands(block)]
    assert set(told) == SHOWN.keys()


@pytest.mark.timeout(300)
def test_the_tour_shows_what_the_readme_says(kvctl: Kvctl, monkeypatch: pytest.MonkeyPatch) -> None:
    """Every command succeeds and shows what stands beside it."""
    kvctl.env |= {"KVCTL_OUTPUT": "table", LIMITS: json.dumps(SOONER)}
    monkeypatch.setenv("KVCTL_HOME", str(kvctl.home))
    for block in blocks():
        if block.startswith("from kvctl"):
            exec(block, {})
            assert kvctl("get", "cart:1").text == "milk,eggs,tea\n"
            continue
        for line in commands(block):
            if line != LAST:
                check(kvctl, line)
    check(kvctl, LAST)
