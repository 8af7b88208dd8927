"""The parser of DynamoDB's expressions: conditions (also of keys and filters), updates and projections.

Promises: any text gives terms or an `ApiError`, in time and memory that are linear in its length, which is
limited. Parentheses need no recursion, and functions nest only as deep as items. Never: looks at an item.

    condition    terms in postfix order       a = :x AND NOT b < :y   ->   =(a, :x)  <(b, :y)  NOT  AND
    update       one term for each action     SET a = b + :x          ->   SET a (+(b, :x))
    projection   paths
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from itertools import pairwise
from typing import TypeAlias, TypeVar

from msgspec import Struct

from kvnode import config
from kvnode.fronts.dynamodb.items.reserved import RESERVED
from kvnode.protocol.dynamodb.errors import ApiError, invalid
from kvnode.protocol.dynamodb.values import (
    ORDER,
    SETS,
    TYPES,
    Attributes,
    AttributeValue,
    check_name,
    normalize_all,
    text_bytes,
    type_of,
)

T = TypeVar("T")
DocumentPath: TypeAlias = tuple[str | int, ...]
PATH, VALUE, EOF = "path", "value", "<EOF>"
COMPARATORS = ("=", "<>", "<", "<=", ">", ">=")
BINDING = {"(": 0, "OR": 1, "AND": 2, "NOT": 3}
CLAUSES = ("SET", "REMOVE", "ADD", "DELETE")
PREDICATES = {
    **dict.fromkeys(("attribute_exists", "attribute_not_exists"), 1),
    **dict.fromkeys(("attribute_type", "begins_with", "contains"), 2),
}
IN_CONDITIONS, IN_UPDATES = {"size": 1}, {"if_not_exists": 2, "list_append": 2}
"""Function -> the number of its operands."""
NEED_A_PATH = ("attribute_exists", "attribute_not_exists", "if_not_exists")
OPERAND_TYPES: dict[str, Sequence[str]] = {
    **dict.fromkeys(("<", "<=", ">", ">=", "BETWEEN"), tuple(ORDER)),
    "+": ["N"],
    "-": ["N"],
    "ADD": ["N", *SETS],
    "DELETE": SETS,
    "list_append": ["L"],
    "begins_with": ["S", "B"],
    "attribute_type": ["S"],
    "size": ["S", "B", "L", "M", *SETS],
}
NEED_DISTINCT = (*COMPARATORS, "contains", "begins_with", "attribute_type")
MISUSED = "The function is not allowed to be used this way in an expression"
_TOKEN = re.compile(r"[#:]?\w+|<>|<=|>=|\S", re.ASCII)


class Term(Struct, frozen=True, array_like=True):
    """An operator or function with its operands, a `PATH`, or the placeholder of a `VALUE`."""

    op: str
    operands: tuple[Term, ...] = ()
    path: DocumentPath = ()
    placeholder: str = ""


def bounds_problem(low: AttributeValue, high: AttributeValue) -> str:
    """Why nothing can be between two scalars; empty if something can."""
    kind = type_of(high)
    if kind not in low:
        return "The BETWEEN operator requires same data type for lower and upper bounds"
    if ORDER[kind](low[kind]) > ORDER[kind](high[kind]):
        return (
            "The BETWEEN operator requires upper bound to be greater than or equal to lower bound"
        )
    return ""


class Placeholders:
    """The names and values that the expressions of one request share. Raises `ApiError`."""

    def __init__(self, names: dict[str, str] | None, values: Attributes | None) -> None:
        self.names, self.values = names or {}, values or {}
        self._given = ("ExpressionAttributeNames", names), ("ExpressionAttributeValues", values)
        self._used: set[str] = set()
        self._texts: dict[str, str | None] = {}
        self.bytes = 0
        self.use("", normalize_all(self.values))

    def use(self, placeholder: str, size: int) -> None:
        """Note that a placeholder is used, and that the expressions grow by so many bytes."""
        self._used.add(placeholder)
        self.bytes += size
        if self.bytes > (most := config.PLACEHOLDER_BYTES_MAX):
            raise invalid(f"The names and values of the expressions exceed {most} bytes")

    def condition(self, label: str, text: str | None) -> tuple[Term, ...]:
        """The condition in the parameter `label`; empty if that is not given."""
        self._texts[label] = text
        return () if text is None else ExpressionParser(label, text, self).condition()

    def update(self, text: str | None) -> tuple[Term, ...]:
        """The same for the actions of an update."""
        self._texts[label := "UpdateExpression"] = text
        return () if text is None else ExpressionParser(label, text, self).update()

    def projection(self, text: str | None) -> list[DocumentPath]:
        """The same for the paths of a projection."""
        self._texts[label := "ProjectionExpression"] = text
        return [] if text is None else ExpressionParser(label, text, self).projection()

    def check_used(self) -> None:
        """Refuse the names and values that no expression has used."""
        expressions = self._texts
        for label, given in self._given:
            if given is None:
                continue
            if not any(expressions.values()):
                null = " and ".join(expressions) + (" are" if len(expressions) > 1 else " is")
                raise invalid(f"{label} can only be specified when using expressions: {null} null")
            if not given:
                raise invalid(f"{label} must not be empty")
            if unused := ", ".join(key for key in given if key not in self._used):
                raise invalid(
                    f"Value provided in {label} unused in expressions: keys: {{{unused}}}"
                )


class ExpressionParser:
    """Reads one expression. `label` is its parameter, for errors. Raises `ApiError`."""

    def __init__(self, label: str, text: str, placeholders: Placeholders) -> None:
        self._label, self._text, self._placeholders = label, text, placeholders
        if (size := text_bytes(text)) > config.EXPRESSION_BYTES_MAX:
            why = "Expression size has exceeded the maximum allowed size"
            raise self._error(f"{why} of {config.EXPRESSION_BYTES_MAX}; expression size: {size}")
        self._tokens: list[str] = [*_TOKEN.findall(text), EOF, EOF]
        self._at = self._operators = 0
        if self._next == EOF:
            raise self._error("The expression can not be empty;")

    def condition(self) -> tuple[Term, ...]:
        """The text as a condition, by the shunting-yard algorithm."""
        output: list[Term] = []
        stack: list[str] = []

        def unwind(binding: int) -> None:
            while stack and BINDING[stack[-1]] >= binding:
                output.append(self._term(stack.pop()))

        while True:
            while word := self._take("(", "NOT"):
                stack.append(word)
            output.append(self._predicate(stack))
            while self._next == ")":
                unwind(1)
                if not stack:
                    raise self._unexpected()
                stack.pop()
                self._at += 1
                if self._next == ")" and stack[-1:] == ["("]:
                    raise self._error("The expression has redundant parentheses;")
            word = self._take("AND", "OR")
            unwind(BINDING.get(word, 1))
            if not word:
                self._expect(")" if stack else EOF)
                return tuple(output)
            stack.append(word)

    def update(self) -> tuple[Term, ...]:
        """The text as an update."""
        actions: list[Term] = []
        while self._next != EOF:
            clause = self._expect(*CLAUSES)
            if any(action.op == clause for action in actions):
                once = "section can only be used once in an update expression;"
                raise self._error(f'The "{clause}" {once}')
            actions += self._list(self._action, clause)
        self._check_apart([action.path for action in actions])
        return tuple(actions)

    def projection(self) -> list[DocumentPath]:
        """The text as a projection."""
        paths = self._list(self._path)
        self._expect(EOF)
        self._check_apart(paths)
        return paths

    # ---- parts -----------------------------------------------------------------------------

    def _predicate(self, stack: list[str]) -> Term:
        """Parentheses on top of the `stack` may turn out to enclose the first operand alone."""
        if self._next in PREDICATES and self._tokens[self._at + 1] == "(":
            return self._call(PREDICATES, IN_CONDITIONS, 0)
        operands = [self._operand(IN_CONDITIONS)]
        if stack[-1:] == ["("] and self._take(")"):
            stack.pop()
            if self._next == ")" and stack[-1:] == ["("]:
                raise self._error("The expression has redundant parentheses;")
        op = self._expect(*COMPARATORS, "BETWEEN", "IN")
        if op == "IN":
            self._expect("(")
            operands += self._list(self._operand, IN_CONDITIONS)
            self._expect(")")
            if (count := len(operands) - 1) > config.EXPRESSION_CHOICES_MAX:
                why = "The IN operator is provided with too many operands"
                raise self._error(f"{why}; number of operands: {count}")
        else:
            operands.append(self._operand(IN_CONDITIONS))
        if op == "BETWEEN":
            self._expect("AND")
            operands.append(self._operand(IN_CONDITIONS))
        return self._term(op, *operands)

    def _action(self, clause: str) -> Term:
        path = self._path()
        if clause == "REMOVE":
            return Term(clause, (), path)
        if clause == "SET":
            self._expect("=")
            return Term(clause, (self._sum(0),), path)
        operands = (self._value(),)
        self._check_values(clause, operands)
        return Term(clause, operands, path)

    def _sum(self, depth: int) -> Term:
        left = self._operand(IN_UPDATES, depth)
        sign = self._take("+", "-")
        return self._term(sign, left, self._operand(IN_UPDATES, depth)) if sign else left

    def _operand(self, functions: dict[str, int], depth: int = 0) -> Term:
        if depth > config.ITEM_DEPTH_MAX:
            raise self._error(f"Operands are nested more than {config.ITEM_DEPTH_MAX} deep")
        if self._next[0] == ":":
            return self._value()
        if self._take("("):
            updates = functions is IN_UPDATES
            inner = self._sum(depth + 1) if updates else self._operand(functions, depth + 1)
            self._expect(")")
            return inner
        if self._tokens[self._at + 1] == "(":
            return self._call(functions, functions, depth)
        return Term(PATH, (), self._path())

    def _call(self, functions: dict[str, int], inner: dict[str, int], depth: int) -> Term:
        name = self._next
        if name not in functions:
            known = name in PREDICATES | IN_CONDITIONS | IN_UPDATES
            raise self._error(f"{MISUSED if known else 'Invalid function name'}; function: {name}")
        self._at += 2
        operands = self._list(self._operand, inner, depth + 1)
        self._expect(")")
        which = f"operator or function: {name}"
        if len(operands) != functions[name]:
            why = "Incorrect number of operands for operator or function"
            raise self._error(f"{why}; {which}, number of operands: {len(operands)}")
        if name in NEED_A_PATH and operands[0].op != PATH:
            raise self._error(f"Operator or function requires a document path; {which}")
        if name == "list_append" and any(operand.op == name for operand in operands):
            raise self._error(f"{MISUSED}; function: {name}")
        return self._term(name, *operands)

    def _value(self) -> Term:
        word = self._next
        if word[0] != ":" or word == ":":
            raise self._unexpected()
        if word not in self._placeholders.values:
            why = "An expression attribute value used in expression is not defined"
            raise self._error(f"{why}; attribute value: {word}")
        self._placeholders.use(word, 0)
        self._at += 1
        return Term(VALUE, placeholder=word)

    def _path(self) -> DocumentPath:
        path: list[str | int] = [self._name()]
        while mark := self._take(".", "["):
            if mark == ".":
                path.append(self._name())
                continue
            if not re.fullmatch("[0-9]{1,10}", self._next):
                raise self._unexpected()
            path.append(int(self._expect(self._next)))
            self._expect("]")
        if len(path) > config.ITEM_DEPTH_MAX:
            why = "The document path has too many nesting levels"
            raise self._error(f"{why}; nesting levels: {len(path)}")
        return tuple(path)

    def _name(self) -> str:
        name = word = self._next
        if word[0] == "#" and word != "#":
            if not (name := self._placeholders.names.get(word, "")):
                why = "An expression attribute name used in the document path is not defined"
                raise self._error(f"{why}; attribute name: {word}")
            check_name(name)
            self._placeholders.use(word, len(name))
        elif not (word.isascii() and word[0].isalpha()):
            raise self._unexpected()
        elif word.upper() in RESERVED:
            raise self._error(f"Attribute name is a reserved keyword; reserved keyword: {word}")
        self._at += 1
        return name

    # ---- checks ----------------------------------------------------------------------------

    def _term(self, op: str, *operands: Term) -> Term:
        self._operators += 1
        if self._operators > (most := config.EXPRESSION_OPERATORS_MAX):
            raise self._error(f"The expression contains too many operators; the limit is {most}")
        if op in NEED_DISTINCT and operands[0].op == PATH and operands[0] == operands[1]:
            why = "The first operand must be distinct from the remaining operands for this operator"
            path = ", ".join(map(str, operands[0].path))
            raise self._error(f"{why} or function; operator: {op}, first operand: [{path}]")
        self._check_values(op, operands)
        return Term(op, operands)

    def _check_values(self, op: str, operands: Sequence[Term]) -> None:
        """Refuse values with which an operator can never work."""
        if op == "attribute_type":
            operands = operands[1:]
            if operands[0].op == PATH:
                raise self._error(
                    "The type in attribute_type must be an expression attribute value"
                )
        values = [self._placeholders.values[o.placeholder] for o in operands if o.op == VALUE]
        sizes = ["N" for operand in operands if operand.op == "size"]
        for kind in (*map(type_of, values), *sizes):
            if kind not in OPERAND_TYPES.get(op, TYPES):
                why = "Incorrect operand type for operator or function"
                raise self._error(f"{why}; operator or function: {op}, operand type: {kind}")
        if op == "attribute_type" and values and values[0]["S"] not in TYPES:
            raise self._error(f"Invalid attribute type name found; type: {values[0]['S']}")
        bounded = op == "BETWEEN" and operands[1].op == operands[2].op == VALUE
        if bounded and (problem := bounds_problem(*values[-2:])):
            raise self._error(problem)

    def _check_apart(self, paths: list[DocumentPath]) -> None:
        """Refuse paths of which one is inside another, or that take one value for a list and a map."""
        ordered = sorted(paths, key=lambda path: [(type(step) is int, step) for step in path])
        for first, second in pairwise(ordered):
            forks = [(a, b) for a, b in zip(first, second, strict=False) if a != b]
            if not forks or type(forks[0][0]) is not type(forks[0][1]):
                one, two = (", ".join(map(str, path)) for path in (first, second))
                raise self._error(
                    f"Two document paths {'conflict' if forks else 'overlap'} with each other; must "
                    f"remove or rewrite one of these paths; path one: [{one}], path two: [{two}]"
                )

    # ---- tokens ----------------------------------------------------------------------------

    @property
    def _next(self) -> str:
        return self._tokens[self._at]

    def _take(self, *words: str) -> str:
        """Pass the next token if it is one of these, in any case, and return that one."""
        word = self._tokens[self._at].upper()
        if word not in words:
            return ""
        self._at += 1
        return word

    def _expect(self, *words: str) -> str:
        if word := self._take(*words):
            return word
        raise self._unexpected()

    def _list(self, part: Callable[..., T], *args: object) -> list[T]:
        parts = [part(*args)]
        while self._take(","):
            parts.append(part(*args))
        return parts

    def _unexpected(self) -> ApiError:
        around = list(_TOKEN.finditer(self._text))[max(0, self._at - 1) : self._at + 2]
        near = self._text[around[0].start() : around[-1].end()]
        return self._error(f'Syntax error; token: "{self._next}", near: "{near}"')

    def _error(self, why: str) -> ApiError:
        return invalid(f"Invalid {self._label}: {why}")
