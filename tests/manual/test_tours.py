"""The tours of the console in the manual, key by key, in real terminals of both sizes.

The keys are read from the pages. A step that is new there fails until someone says what it shows.
"""

from __future__ import annotations

import re
import shutil
import sys
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from tests.conftest import Kvctl
from tests.harness.kvctl.tmux import Tmux
from tests.manual.pages import TUTORIAL, examples, read

pytestmark = [
    pytest.mark.skipif(shutil.which("tmux") is None, reason="tmux is not installed"),
    pytest.mark.timeout(600),
]
SIZES = ((80, 24), (120, 36))
STEP_S = 240.0
NAMED = {"esc": "Escape", "enter": "Enter"}
RING = r"[▀▄█]{4}"
NEVER = re.compile(r'"schema"|[A-F]{12}|(?<!commit )\d{12}[\d ]{20}|failed: ')
"""JSON, a line of letters or digits in place of a picture, or a command that has failed. The id of
a plan can be twelve digits."""
Step = tuple[str, Sequence[str]]
"""The keys of a step, and what is on the screen after them: each pattern in its turn."""

TRAFFIC = r"\$ kvctl load  [1-9][\d,]* acknowledged, [\d,]+ read back, 0 lost"
HELP = r"Help[\s\S]*On this screen"
NO_WARNING = r"(nothing is wrong|ENDS.*\n\W*NOTE )"
"""Notes are listed last. A busy machine rightly gets one."""
README: list[Step] = [
    ("H", [r"5 up [\s\S]*no faults[\s\S]*UN +n3 ▇▇", rf"{RING}[\s\S]*{NO_WARNING}"]),
    ("L", [TRAFFIC]),
    ("?", [HELP]),
    ("q", ["ended with 0"]),
]
IN_TUTORIAL: list[Step] = [
    ("L", [TRAFFIC]),
    ("2", [rf"{RING}[\s\S]*an arc is \d+ partitions of 256[\s\S]*\[2 ring\]", "n6 up"]),
    ("?", [HELP]),
    ("q", ["ended with 0"]),
]
CONSOLE: list[Step] = [
    ("`:load --rate 5000 --keys 32000`", [r"\b(3[2-9]|[4-9]\d|\d{3}),\d{3} acknowledged.* 0 lost"]),
    ("`2`", [rf"{RING}[\s\S]*an arc is 1 partition of 16"]),
    ("`V`", [r"hash modulo N +one point a node +virtual nodes +partitions[\s\S]*moves 8\d%"]),
    ("`esc` `L`", [r"an arc is 1 partition[\s\S]*load ended"]),
    ("`:fault kill n2`", [r"Kill n2 \(SIGKILL\)[\s\S]*one failure away[\s\S]*Do it \(y\)"]),
    ("`y`", [rf"{RING}[\s\S]*n2 was killed; H heals", "× n2 down"]),
    ("`:gossip`", [r"Gossip: n2 is down[\s\S]*down, [234] reporters"]),
    ("`esc` `:put cart:1 eggs`", [rf"{RING}[\s\S]*acked 2 of 3", r"hints 1\b"]),
    ("`:hints drop n2`", [r"WRITES MAY BE LOST[\s\S]*Type n2 to confirm"]),
    ("`n2` `enter`", ["the hints for n2 were dropped", r"hints 0\b"]),
    ("`H` `5`", [r"repaired \S+ ago[\s\S]*cart:1[\s\S]*\d+ hashes compared for about \d,\d{3} keys: 1 "]),
    ("`0` `:node add`", ["a new node is running", "n6 ▇▇"]),
    ("`:cluster throttle 200KB/s`", ["the limit for moves is 200KB/s"]),
    ("`:cluster join n6`", [rf"1 in 6 copies moves, all to n6[\s\S]*{RING}[\s\S]*before .* after"]),
    ("`C`", [r"Commit the plan \w+[\s\S]*Do it \(y\)"]),
    ("`y`", [r"\d+% at [\d.]+ .?B/s, .* left, about \w+ to go[\s\S]* now .* after", "change ended"]),
    ("`q`", ["ended with 0"]),
]  # fmt: skip


def keys_beside_dashboard(page: str) -> list[str]:
    """The keys that the comment beside `kvctl dashboard` names."""
    (comment,) = (each.comment for each in examples(page) if each.text == "kvctl dashboard")
    return [part.split()[0] for part in comment.split(", ")]


def follow(terminal: Tmux, steps: Sequence[Step]) -> None:
    """Press the keys of each step, and wait for what it shows."""
    for keys, shown in steps:
        for key in re.findall(r"`([^`]+)`", keys) or [keys]:
            if key.startswith(":"):
                terminal.enter(key)
            else:
                before = terminal.screen()
                terminal.press(NAMED.get(key, key))
                if key == "esc":  # with the next key right behind it, it would read as alt
                    terminal.wait(rf"\A(?![\s\S]*{re.escape(before.splitlines()[2][:20])})")
        for pattern in shown:
            screen = terminal.wait(pattern, STEP_S)
            assert not NEVER.search(screen), screen


def take_tour(
    folder: Path, prepare: Callable[[Kvctl], object], first: str, steps: Sequence[Step]
) -> None:
    """Take a tour at each size, on a cluster of its own. They mostly wait, and so run side by side."""

    def tour(size: tuple[int, int]) -> None:
        command = [sys.executable, "-m", "kvctl", "dashboard"]
        with closing(Tmux(folder / str(size[0]), command, homes[size].env, size)) as terminal:
            assert max(map(len, terminal.wait(first).splitlines())) >= size[0] - 1
            follow(terminal, steps)

    homes = {size: Kvctl(folder / f"home{size[0]}") for size in SIZES}
    try:
        for kvctl in homes.values():
            prepare(kvctl)
        with ThreadPoolExecutor() as pool:
            list(pool.map(tour, SIZES))
    finally:
        for kvctl in homes.values():
            kvctl.end()


def test_the_tour_of_the_readme(tmp_path: Path) -> None:
    """It begins with n3 dead."""
    assert keys_beside_dashboard("README.md") == [key for key, _ in README]

    def prepare(kvctl: Kvctl) -> None:
        kvctl.up(5)
        for line in ("put cart:1 milk", "fault kill n3"):
            assert f"kvctl {line}" in read("README.md") and kvctl(*line.split()).code == 0

    take_tour(tmp_path, prepare, rf"DN +n3 ▇▇[\s\S]*{RING}[\s\S]*n3 is down", README)


def test_the_tour_of_the_tutorial(tmp_path: Path) -> None:
    """The cluster has six nodes by then, and all are in sight."""
    assert keys_beside_dashboard(TUTORIAL) == [key for key, _ in IN_TUTORIAL]
    take_tour(tmp_path, lambda kvctl: kvctl.up(6), r"(UN +n\d ▇▇[\s\S]*){6}", IN_TUTORIAL)


def test_the_tour_of_the_console(tmp_path: Path) -> None:
    """Each row of its table is a step."""
    tour = read("docs/console.md").partition("## A tour")[2].partition("\n## ")[0]
    assert re.findall(r"(?m)^\| (`.*?`) \|", tour) == [keys for keys, _ in CONSOLE]
    assert "`kvctl up -q 16`" in tour
    take_tour(tmp_path, lambda kvctl: kvctl.up(5, "-q", "16"), "5 up ", CONSOLE)
