"""The lab file: a cluster, and steps that are predicted, done and explained. Pure.

Promises: what is wrong with a file is one sentence that names the line, the step and the key.
Never: takes from the file which answer is right. Each choice has a condition, and the cluster decides.

    about = "One owner less"
    [[step]]
    title = "Kill an owner"
    setup = ["kvctl put k v", "let first = {owner k 1}"]       # done by the lab, unseen
    ask = "{first} owns k. Can k be read without it?"
    do = ["kvctl fault kill {first}", "kvctl get k"]           # done by the learner
    [[step.choice]]
    text = "Yes"
    when = "{exit} == 0"
    then = "Two more owners have a copy."                      # said if this is what happened
    [[step.choice]]
    text = "No"
    when = "{exit} != 0"
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

from msgspec import Struct

from kvctl.labs.facts import SIGNATURES
from kvctl.labs.script import CommandCheck, LabError, ScriptLine, ScriptReader, Template, Until
from kvctl.scenarios.cues import SCREENS
from kvnode.config import Settings
from kvnode.config.tomlfile import TomlError, convert, nearest, parse_toml

NODES_MAX, STEPS_MAX, LINES_MAX = 12, 50, 50
LETTERS = "abcdef"
"""The names of the choices of a step."""
SCREENS_OF = ("key", "node")
"""The screens that take one more word."""


class ChoiceTable(Struct, frozen=True, kw_only=True):
    """One `[[step.choice]]`."""

    text: str
    when: str
    then: str = ""


class StepTable(Struct, frozen=True, kw_only=True):
    """One `[[step]]`."""

    title: str
    setup: tuple[str, ...] = ()
    screen: str = ""
    say: str = ""
    ask: str = ""
    do: tuple[str, ...] = ()
    hidden: bool = False
    conceal: bool = False
    then: str = ""
    choice: tuple[dict[str, Any], ...] = ()


class LabTable(Struct, frozen=True, kw_only=True):
    """The whole file. `about`, `nodes` and `n` are those of a scenario."""

    about: str
    minutes: int = 5
    nodes: int = 5
    n: int = 3
    partitions: int = 64
    takeaway: str = ""
    settings: dict[str, Any] = {}
    step: tuple[dict[str, Any], ...] = ()


class LabChoice(Struct, frozen=True):
    """A prediction, the condition under which it has come true, and its explanation."""

    text: Template
    when: Until
    then: Template


class LabStep(Struct, frozen=True, kw_only=True):
    """A step, with all its texts read."""

    title: Template
    setup: tuple[ScriptLine, ...]
    screen: Template
    say: Template
    ask: Template
    do: tuple[ScriptLine, ...]
    hidden: bool
    """Whether the learner sees nothing of the setup, and a command only on request."""
    conceal: bool
    """Whether the console leaves out injected faults and the findings of the diagnosis."""
    then: Template
    choices: tuple[LabChoice, ...]


class Lab(Struct, frozen=True, kw_only=True):
    """A lab that can be run."""

    about: str
    minutes: int
    nodes: int
    n: int
    partitions: int
    settings: dict[str, Any]
    steps: tuple[LabStep, ...]
    takeaway: Template


class Location(Struct, frozen=True):
    """A table of the file: its name for people, and its lines if they are known."""

    name: str
    first: int = 0
    lines: Sequence[str] = ()

    def tables(self, header: str, word: str, count: int) -> list[Location]:
        """The places of the `count` tables inside this one that begin with `[[header]]`."""
        pattern = re.compile(rf"\s*\[\[\s*{header}\s*\]\]")
        starts = [at for at, line in enumerate(self.lines) if pattern.match(line)]
        names = [f"{self.name}, {word} {i}".removeprefix(", ") for i in range(1, count + 1)]
        if len(starts) != count:  # inline tables, or a header inside a text
            return [Location(name) for name in names]
        spans = zip(names, starts, [*starts[1:], len(self.lines)], strict=False)
        return [Location(name, self.first + a, self.lines[a:b]) for name, a, b in spans]

    @contextmanager
    def reading(self, key: str = "", text: str = "") -> Iterator[None]:
        """Put this place before an error in the block: at this key, and the line with `text`."""
        try:
            yield
        except (LabError, TomlError) as error:
            named = re.match(r"unknown key `([^`]+)`|([\w-]+)(?:\[\d+\])?(?:: | must )", str(error))
            at = self._find(key or (named[1] or named[2] if named else ""), text)
            line = f"line {self.first + at}" if self.lines and (at or self.name or named) else ""
            place = ", ".join(filter(None, (line, self.name, key)))
            raise LabError(f"{place}: {error}" if place else str(error)) from None

    def _find(self, key: str, text: str) -> int:
        pattern = re.compile(rf"\s*\[*{re.escape(key)}\s*[=\]]")
        start = next((at for at, line in enumerate(self.lines) if key and pattern.match(line)), 0)
        rest = enumerate(self.lines[start:], start)
        return next((at for at, line in rest if text and text in line), start)


def parse(text: str, check: CommandCheck | None = None) -> Lab:
    """The lab in a text. Raises `LabError` or `TomlError`."""
    raw, whole = parse_toml(text), Location("", 1, text.split("\n"))
    with whole.reading():
        table = convert(raw, LabTable)
        _check_bounds(table)
    with whole.reading("settings"):
        for problem in convert(table.settings, Settings).problems():
            raise LabError(problem)
    reader = ScriptReader(SIGNATURES, check)
    places = whole.tables("step", "step", len(table.step))
    steps = tuple(_step(one, at, reader) for one, at in zip(table.step, places, strict=True))
    with whole.reading("takeaway"):
        takeaway = reader.template(table.takeaway)
    return Lab(
        about=table.about.strip(),
        minutes=table.minutes,
        nodes=table.nodes,
        n=table.n,
        partitions=table.partitions,
        settings=table.settings,
        steps=steps,
        takeaway=takeaway,
    )


def _check_bounds(table: LabTable) -> None:
    for name, value, high in (
        ("minutes", table.minutes, 600),
        ("nodes", table.nodes, NODES_MAX),
        ("n", table.n, table.nodes),
    ):
        if not 1 <= value <= high:
            raise LabError(f"{name} must be 1..{high}, not {value}")
    if table.partitions not in [2**power for power in range(4, 11)]:
        raise LabError(f"partitions must be a power of two, 16..1024, not {table.partitions}")
    if not table.about.strip() or "\n" in table.about.strip():
        raise LabError("about must be one line that says what the lab teaches")
    if not 1 <= len(table.step) <= STEPS_MAX:
        raise LabError(f"a lab has 1..{STEPS_MAX} tables [[step]], not {len(table.step)}")


def _step(raw: dict[str, Any], place: Location, reader: ScriptReader) -> LabStep:
    """Read a step in the order in which it runs, so that no name is used before its `let`."""
    with place.reading():
        table = convert(raw, StepTable)
        _check_step(table)

    def text(key: str) -> Template:
        with place.reading(key):
            return reader.template(getattr(table, key))

    def lines(key: str) -> Iterator[ScriptLine]:
        for line in getattr(table, key):
            with place.reading(key, line):
                read = reader.line(line)
            yield read

    title, setup = text("title"), tuple(lines("setup"))
    with place.reading("screen"):
        _check_screen(table.screen)
    screen, say, ask = text("screen"), text("say"), text("ask")
    places = place.tables(r"step\s*\.\s*choice", "choice", len(table.choice))
    offered = []
    for one, at in zip(table.choice, places, strict=True):
        with at.reading():
            choice = convert(one, ChoiceTable)
        with at.reading("text"):
            offered.append((at, choice, reader.template(choice.text)))
    do, choices = tuple(lines("do")), []
    for at, choice, shown in offered:
        with at.reading("when"):
            when = reader.condition(choice.when)
        with at.reading("then"):
            choices.append(LabChoice(shown, when, reader.template(choice.then)))
    return LabStep(
        title=title,
        setup=setup,
        screen=screen,
        say=say,
        ask=ask,
        do=do,
        hidden=table.hidden,
        conceal=table.conceal,
        then=text("then"),
        choices=tuple(choices),
    )


def _check_step(table: StepTable) -> None:
    if bool(table.ask) != bool(table.choice) or len(table.choice) == 1:
        raise LabError("a question needs both: `ask`, and two or more tables [[step.choice]]")
    if len(table.choice) > len(LETTERS):
        raise LabError(f"a question has at most {len(LETTERS)} choices")
    if table.ask and table.then:
        raise LabError("then must go to the choice that it explains: another one may come true")
    if not (table.say or table.ask):
        raise LabError("a step needs `say` or `ask`")
    if max(len(table.setup), len(table.do)) > LINES_MAX:
        raise LabError(f"setup and do have at most {LINES_MAX} lines each")


def _check_screen(text: str) -> None:
    name, *rest = text.split() or [SCREENS[0]]
    if name not in (*SCREENS, *SCREENS_OF):
        raise LabError(f"there is no screen `{name:.40}`: {nearest(name, (*SCREENS, *SCREENS_OF))}")
    if name in SCREENS_OF and not rest:
        raise LabError(f"write `{name} {name.upper()}`")
    if name in SCREENS and rest and not rest[0].startswith("/"):
        raise LabError(f"write `{name}` alone, or `{name} /TEXT` to filter it")
