"""Lab files: what a teacher may write, and how a mistake is told. No node runs."""

from __future__ import annotations

import json
import re
import tomllib
from pathlib import Path

import pytest

from kvctl import cli, labs
from kvctl.cli.programs.learn import line_problem
from kvctl.client.errors import Invalid
from kvctl.console.keymap import SCREEN_TABS
from kvctl.console.screens import SUBPAGES
from kvctl.labs.facts import FACTS, SIGNATURES
from kvctl.labs.lab import SCREENS
from kvctl.labs.script import ScriptReader
from tests.harness.kvctl.labfuzz import fuzz_lab
from tests.harness.source import ROOT

LAB = """about = "One owner less"
nodes = 3

[[step]]
title = "Hello"
say = "A put."

[[step]]
title = "Kill an owner"
setup = [
  "kvctl put k v",
  "let first = {owner k 1}",
]
screen = "ring"
ask = "Can k be read without {first}?"
do = ["kvctl fault kill {first}", "kvctl get k"]
[[step.choice]]
text = "Yes"
when = "{exit} == 0"
then = "Two more owners have it."
[[step.choice]]
text = "No"
when = "{exit} != 0"
"""
MISTAKES = [
    ("nodes = 3", "node = 3", "line 2: unknown key `node`: did you mean `nodes`?"),
    ("nodes = 3", "nodes = 99", "line 2: nodes must be 1..12, not 99"),
    ("nodes = 3", 'nodes = "3"', "line 2: nodes: Expected `int`, got `str`"),
    ("nodes = 3", "[settings]\ngrace_ms = 1", "line 2, settings: grace_ms must be at least"),
    ('say = "A put."', "", "line 4, step 1: a step needs `say` or `ask`"),
    ("screen =", "scren =", "line 14, step 2: unknown key `scren`: did you mean `screen`?"),
    ('"ring"', '"rings"', "line 14, step 2, screen: there is no screen `rings`: did you mean"),
    ("{owner k 1}", "{owner k}", "line 12, step 2, setup: {owner k} is written {owner KEY NUMBER}"),
    (
        "{first}?",
        "{frist}?",
        "line 15, step 2, ask: {frist} is not a fact, and no earlier `let` defines it",
    ),
    (
        "A put.",
        "{first}",
        "line 6, step 1, say: {first} is not a fact, and no earlier `let` defines it",
    ),
    ("A put.", "a { b", "line 6, step 1, say: a lone {: write {{"),
    ("kvctl put k v", "if {exit} == 0 kvctl get k", "write `if CONDITION then kvctl COMMAND`"),
    ("kvctl put k v", "if {exit} == 0 then kvctl edit k", "cannot run this `kvctl edit`"),
    ("let first", "let exit", "line 12, step 2, setup: `exit` is the name of a fact"),
    ("kvctl put k v", "put k v", "line 11, step 2, setup: `put k v` is not a valid line of a lab"),
    ("put k v", "put k 'v", "line 11, step 2, setup: `put k 'v`: no closing quotation"),
    ("put k v", "put k v --vai n1", "line 11, step 2, setup: No such option"),
    ("fault kill", "fault kil", "line 16, step 2, do: kvctl fault has no command 'kil'"),
    ("kill {first}", "kill {owner k 1}", "step 2, do: a fact with arguments cannot be used in a"),
    ("put k v", "edit k", "cannot run this `kvctl edit`"),
    ("put k v", "put k --file notes.txt", "it opens files"),
    ("put k v", "scenario run notes.toml", "it opens files"),
    ("put k v", "scenario run bridge --html notes.txt", "it opens files"),
    ("put k v", "demo --html notes.txt", "it opens files"),
    ("put k v", "put k v --connect=127.0.0.1:1", "stays on its own cluster"),
    ("kill {first}", "kill n1 --name other", "is named `local`"),
    ("kvctl put k v", "fill k 1000000 v", "with a count of 1..100000"),
    (
        "{exit} != 0",
        "{exit}!=0",
        "line 23, step 2, choice 2, when: `{exit}!=0` is not a comparison",
    ),
    ("{exit} != 0", "exit != 0", "line 23, step 2, choice 2, when: `exit != 0` measures nothing"),
    ("{exit} != 0", "{exit} > 1,000", "> compares plain numbers, and `1,000` is not a number"),
    ('when = "{exit} != 0"', "right = true", "line 23, step 2, choice 2: unknown key `right`"),
    ('screen = "ring"', 'then = "So."', "line 14, step 2: then must go to the choice"),
    ("A put.", "x" * 5_000, "line 6, step 1, say: a text has at most 4000 characters"),
]


@pytest.mark.parametrize(("right", "wrong", "told"), MISTAKES, ids=range(len(MISTAKES)))
def test_a_mistake_is_told_with_its_place(
    right: str, wrong: str, told: str, tmp_path: Path
) -> None:
    """The file, the line, the step and the key; and what to write instead."""
    path = tmp_path / "mine.toml"
    path.write_text(LAB.replace(right, wrong))
    with pytest.raises(Invalid) as raised:
        labs.load(str(path), line_problem)
    assert raised.value.message.startswith(f"{path}: line ")
    assert told in raised.value.message


def test_a_lab_reads_the_same_as_windows_saves_it(tmp_path: Path) -> None:
    """With CRLF, in UTF-16 or with a BOM."""
    read = []
    for encoding, end in (("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n")):
        (tmp_path / "a.toml").write_bytes(LAB.replace("\n", end).encode(encoding))
        read.append(labs.load(str(tmp_path / "a.toml")))
    assert read[0] == read[1] == read[2]
    assert len(read[0].steps[1].choices) == 2


@pytest.mark.parametrize(
    ("condition", "value", "holds"),
    [
        ("{out} < 10", "9", True),
        ("{out} == 1", "1.0", True),
        ("{out} == 'a b'", "a b", True),
        ("{out} == ''", "", True),
        ("{out} has lost 0", "failed 4 lost 0", True),
        ("{out} > 0 and {out} < 5", "5", False),
        ("{out} > 0", "many", False),
        ("{out} != 0", "unknown", False),
        ("{out} == x", "x and 1 == 1", False),
    ],
)
def test_conditions_compare_numbers_as_numbers(condition: str, value: str, holds: bool) -> None:
    """What could not be measured makes no choice come true, and a value is never read as syntax."""
    until = ScriptReader(SIGNATURES).condition(condition)
    assert (until.unmet(lambda _: value, lambda ref: ref.name) == "") == holds


def test_a_damaged_lab_is_refused_in_a_sentence_or_can_be_used(tmp_path: Path) -> None:
    """`make fuzz` tries more seeds."""
    assert {fuzz_lab(seed, tmp_path) for seed in range(200)} == {True, False}


def test_the_shipped_labs_are_listed_and_packaged(capsys: pytest.CaptureFixture[str]) -> None:
    """Each takes five to ten minutes, and has commands that the command line accepts."""
    assert cli.run(["learn", "--list", "-o", "json"]) == 0
    listed = json.loads(capsys.readouterr().out)["labs"]
    assert sorted(lab["name"] for lab in listed) == sorted(p.stem for p in labs.HERE.glob("*.toml"))
    assert all(5 <= labs.load(name, line_problem).minutes <= 10 for name in labs.COURSE)
    setup = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["setuptools"]
    assert "*.toml" in setup["package-data"]["kvctl.labs"]
    assert (*(tab.name for tab in SCREEN_TABS), *SUBPAGES) == SCREENS
    assert cli.run(["learn", "quorum"]) == 5
    assert "did you mean `quorums`" in capsys.readouterr().err


def test_the_manual_has_every_lab_and_fact_and_an_example_that_reads(tmp_path: Path) -> None:
    """A teacher can copy it."""
    manual = (ROOT / "docs/labs.md").read_text() + (ROOT / "docs/lessons.md").read_text()
    assert [name for name in labs.COURSE if f"`{name}`" not in manual] == []
    assert [name for name in FACTS if not re.search(rf"`\{{{name}[ }}]", manual)] == []
    (tmp_path / "a.toml").write_text(manual.split("```toml\n")[1].partition("```")[0])
    assert labs.load(str(tmp_path / "a.toml"), line_problem).steps[0].choices
