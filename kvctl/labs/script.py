"""The small language of a lab: texts with measured facts in them, conditions, and script lines. Pure.

Promises: everything is checked when the file is read. A measured value stays one word of a command.
Never: runs a shell, or lets a lab name a file or another cluster.

    text         {victim} holds {keys victim} keys       {NAME} of a `let`, or {FACT ARGUMENT ...}
    condition    {state n3} == down and {hints n3} > 0
    line         kvctl put k v | let NAME = TEXT | until CONDITION | fill PREFIX COUNT VALUE
                 | sleep SECONDS | mark
"""

from __future__ import annotations

import operator
import re
import shlex
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TypeAlias

from msgspec import Struct

from kvctl.client.errors import KvError
from kvctl.effects import Parser
from kvnode.config.tomlfile import nearest

LINE_CHARS_MAX, TEXT_CHARS_MAX, FILL_MAX, SLEEP_S_MAX = 500, 4_000, 100_000, 30
UNKNOWN = "unknown"
"""The value of a fact that cannot be measured. No comparison with it holds."""
_ORDER = {"<": operator.lt, "<=": operator.le, ">": operator.gt, ">=": operator.ge}
OPERATORS = {
    "==": "is", "!=": "is not", "<": "is below", "<=": "is at most", ">": "is above",
    ">=": "is at least", "has": "has",
}  # fmt: skip
_PIECE = re.compile(r"\{\{|\}\}|\{[^{}]*\}|[{}]|[^{}]+")
_WORD = re.compile(r"(?:\{\{|\{[^{}]*\}|\S)+")
_NUMBER = re.compile(r"-?\d{1,15}(\.\d{1,15})?", re.ASCII)

CommandCheck: TypeAlias = Callable[[Sequence[str]], str]
"""The words of a command -> what is wrong with them; empty if nothing is."""


class LabError(ValueError):
    """Something in a lab file is wrong."""


class Reference(Struct, frozen=True):
    """What stands in braces: a name, or a fact with its arguments."""

    name: str
    args: tuple[str, ...] = ()


Lookup: TypeAlias = Callable[[Reference], str]


class Template(Struct, frozen=True):
    """A text with references in it."""

    parts: tuple[str | Reference, ...] = ()

    def filled(self, lookup: Lookup) -> str:
        """The text with the value of each reference."""
        return "".join(part if isinstance(part, str) else lookup(part) for part in self.parts)

    @property
    def literal(self) -> str | None:
        """The text, if it has no reference."""
        texts = [part for part in self.parts if isinstance(part, str)]
        return "".join(texts) if len(texts) == len(self.parts) else None


class Comparison(Struct, frozen=True):
    """Two values and an operator. Numbers are compared as numbers."""

    left: Template
    operator: str
    right: Template

    def holds(self, lookup: Lookup) -> bool:
        """Whether it is true now."""
        left, right = self.left.filled(lookup), self.right.filled(lookup)
        parts = (*self.left.parts, *self.right.parts)
        if UNKNOWN in (left, right, *(lookup(p) for p in parts if isinstance(p, Reference))):
            return False
        if self.operator == "has":
            return right in left
        numbers = _NUMBER.fullmatch(left) and _NUMBER.fullmatch(right)
        if self.operator in _ORDER:
            return bool(numbers and _ORDER[self.operator](float(left), float(right)))
        return (float(left) == float(right) if numbers else left == right) == (
            self.operator == "=="
        )


class Until(Struct, frozen=True):
    """A condition: comparisons that must all hold. As a line it waits for them."""

    comparisons: tuple[Comparison, ...]

    def unmet(self, lookup: Lookup, phrase: Lookup) -> str:
        """The first comparison that does not hold, in words. Empty if all hold."""
        for one in self.comparisons:
            if not one.holds(lookup):
                wanted = f"{OPERATORS[one.operator]} {one.right.filled(lookup)}"
                return f"{one.left.filled(phrase)} {wanted} (now: {one.left.filled(lookup)})"
        return ""


class Invoke(Struct, frozen=True):
    """`kvctl ...`: the words after `kvctl`."""

    words: tuple[Template, ...]


class Conditional(Struct, frozen=True):
    """`if CONDITION then kvctl ...`: a command that the lab itself runs, if the condition holds."""

    condition: Until
    command: Invoke


class Let(Struct, frozen=True):
    """`let NAME = TEXT`: measure now, and keep the value for the rest of the lab."""

    name: str
    value: Template


class Fill(Struct, frozen=True):
    """`fill PREFIX COUNT VALUE`: write the keys PREFIX0, PREFIX1 and so on."""

    prefix: Template
    count: int
    value: Template


class Sleep(Struct, frozen=True):
    """`sleep SECONDS`: let time pass, to see that something does not happen."""

    seconds: int


class Mark(Struct, frozen=True):
    """`mark`: facts that count changes count from here."""


ScriptLine: TypeAlias = Invoke | Conditional | Let | Until | Fill | Sleep | Mark


def command_problem(words: Sequence[str], parser: Parser) -> str:
    """Why a lab does not run this command. Empty if it does."""
    try:
        call = parser(words)
    except KvError as error:
        return f"{error.message:.300}" + f" (try `{error.hint:.200}`)" * bool(error.hint)
    name = " ".join(call.path)
    if call.leaves("local"):
        return "a lab stays on its own cluster, which is named `local`"
    if call.needs_terminal:
        return f"a lab cannot run this `kvctl {name}`: it is interactive, or does not end"
    if call.uses_host:
        return f"a lab cannot run this `kvctl {name}`: it opens files or starts programs"
    return ""


class ScriptReader:
    """Reads the texts of one lab in their order, and knows the names that `let` has given so far."""

    def __init__(
        self, facts: Mapping[str, Sequence[str]], check: CommandCheck | None = None
    ) -> None:
        """`facts` has the parameters of each fact: `KEY`, `TEXT`, `NODE`, `NUMBER`, or `a|b`."""
        self._facts = facts
        self._check = check
        self._names: set[str] = set()

    def template(self, text: str) -> Template:
        """Read a text. Raises `LabError`."""
        if len(text) > TEXT_CHARS_MAX:
            raise LabError(f"a text has at most {TEXT_CHARS_MAX} characters")
        parts: list[str | Reference] = []
        for piece in _PIECE.findall(text):
            if piece in ("{", "}"):
                raise LabError(f"a lone {piece}: write {piece * 2} for the character itself")
            if piece in ("{{", "}}"):
                parts.append(piece[0])
            else:
                parts.append(self._reference(piece) if piece[0] == "{" else piece)
        return Template(tuple(parts))

    def _reference(self, braced: str) -> Reference:
        name, *args = braced[1:-1].split() or [""]
        if name not in self._names and name not in self._facts:
            known = [*sorted(self._names), *self._facts]
            raise LabError(
                f"{braced:.60} is not a fact, and no earlier `let` defines it: {nearest(name, known)}"
            )
        params = self._facts.get(name, ())
        if len(args) != len(params) or not all(map(self._fits, args, params)):
            raise LabError(f"{braced:.60} is written {{{' '.join((name, *params))}}}")
        return Reference(name, tuple(args))

    def _fits(self, arg: str, param: str) -> bool:
        patterns = {"KEY": ".+", "TEXT": ".+", "NODE": r"n[1-9]\d?", "NUMBER": r"[1-9]\d{0,3}"}
        choices = "|".join(patterns.get(choice, choice) for choice in param.split("|"))
        return arg in self._names or re.fullmatch(choices, arg, re.ASCII) is not None

    def condition(self, text: str) -> Until:
        """Read `A == B and C < D`. Raises `LabError`."""
        _limit(text)
        groups: list[list[str]] = [[]]
        for word in _WORD.findall(text):
            if word == "and":
                groups.append([])
            else:
                groups[-1].append(word)
        return Until(tuple(map(self._comparison, groups)))

    def _comparison(self, words: list[str]) -> Comparison:
        places = [at for at, word in enumerate(words) if word in OPERATORS]
        if len(places) != 1 or not 0 < places[0] < len(words) - 1:
            raise LabError(
                f"`{' '.join(words):.60}` is not a comparison: write two values with one of "
                f"{' '.join(OPERATORS)} between them, and spaces around it"
            )
        (at,) = places
        left, right = (self.template(_unquoted(side)) for side in (words[:at], words[at + 1 :]))
        if left.literal is not None and right.literal is not None:
            raise LabError(f"`{' '.join(words):.60}` measures nothing: a fact goes in braces")
        for literal in (left.literal, right.literal):
            if words[at] in _ORDER and literal is not None and not _NUMBER.fullmatch(literal):
                raise LabError(
                    f"{words[at]} compares plain numbers, and `{literal:.40}` is not a number"
                )
        return Comparison(left, words[at], right)

    def line(self, text: str) -> ScriptLine:
        """Read one line of `setup` or `do`. Raises `LabError`."""
        _limit(text)
        verb, rest = [*text.split(maxsplit=1), "", ""][:2]
        match verb:
            case "kvctl":
                return self._invoke(rest)
            case "if":
                condition, found, command = rest.partition(" then kvctl ")
                if not found:
                    raise LabError("write `if CONDITION then kvctl COMMAND`")
                return Conditional(self.condition(condition), self._invoke(command))
            case "let":
                return self._let(rest)
            case "until":
                return self.condition(rest)
            case "fill":
                return self._fill(rest)
            case "sleep":
                if rest.strip() not in map(str, range(1, SLEEP_S_MAX + 1)):
                    raise LabError(f"write `sleep SECONDS`, with a number of 1..{SLEEP_S_MAX}")
                return Sleep(int(rest))
            case "mark" if not rest:
                return Mark()
        raise LabError(
            f"`{text:.60}` is not a valid line of a lab: write `kvctl COMMAND`, `let NAME = TEXT`, "
            "`if CONDITION then kvctl COMMAND`, "
            f"`until CONDITION`, `fill PREFIX COUNT VALUE`, `sleep SECONDS` or `mark`"
        )

    def _words(self, text: str) -> list[Template]:
        if any(isinstance(part, Reference) and part.args for part in self.template(text).parts):
            raise LabError("a fact with arguments cannot be used in a command: name it with `let`")
        try:
            return [self.template(word) for word in shlex.split(text)]
        except LabError:
            raise
        except ValueError as error:
            raise LabError(f"`{text:.60}`: {error}".replace("No ", "no ")) from None

    def _invoke(self, text: str) -> Invoke:
        words = self._words(text)
        # A value that is measured later stands in as one that most options take.
        sample = [word.filled(lambda _: "1") for word in words]
        problem = self._check(sample) if self._check else ""
        if problem:
            raise LabError(problem)
        return Invoke(tuple(words))

    def _let(self, text: str) -> Let:
        name, equals, value = (part.strip() for part in text.partition("="))
        if not (equals and value and re.fullmatch(r"[A-Za-z][\w-]{0,39}", name)):
            raise LabError(f"`let {text:.60}` is written `let NAME = TEXT`")
        if name in self._facts or _is_word_of(name, self._facts.values()):
            raise LabError(f"`{name}` is the name of a fact or of its argument: take another one")
        let = Let(name, self.template(value))
        self._names.add(name)
        return let

    def _fill(self, text: str) -> Fill:
        words = self._words(text)
        count = (words[1].literal or "") if len(words) == 3 else ""
        if not (re.fullmatch(r"\d{1,9}", count, re.ASCII) and 1 <= int(count) <= FILL_MAX):
            raise LabError(f"write `fill PREFIX COUNT VALUE`, with a count of 1..{FILL_MAX}")
        return Fill(words[0], int(count), words[2])


def _is_word_of(name: str, signatures: Collection[Sequence[str]]) -> bool:
    return any(name in param.split("|") for params in signatures for param in params)


def _limit(text: str) -> None:
    if len(text) > LINE_CHARS_MAX:
        raise LabError(f"a line or condition has at most {LINE_CHARS_MAX} characters")


def _unquoted(words: Sequence[str]) -> str:
    """One side of a comparison. People quote a value, and mean it without the quotes."""
    text = " ".join(words)
    quoted = len(text) > 1 and text[0] == text[-1] and text[0] in "'\""
    return text[1:-1] if quoted else text
