"""The parameters that expressions have replaced, as the terms that expressions are parsed into.

Promises: each follows its own rules in DynamoDB's guide, and is evaluated by `items/documents.py`. A name
is that of one attribute, whatever characters it has. Never: builds the text of an expression.

    Expected, KeyConditions, QueryFilter, ScanFilter, ConditionalOperator    a condition
    AttributeUpdates                                                         an update
    AttributesToGet                                                          a projection
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kvnode import config
from kvnode.fronts.dynamodb import parameters as p
from kvnode.fronts.dynamodb.items.expressions import (
    PATH,
    VALUE,
    DocumentPath,
    Placeholders,
    Term,
    bounds_problem,
)
from kvnode.protocol.dynamodb.errors import bad_value, invalid
from kvnode.protocol.dynamodb.values import (
    ORDER,
    SETS,
    TYPES,
    AttributeValue,
    check_name,
    normalize,
    type_of,
)

LEGACY = (
    "attributes_to_get",
    "attribute_updates",
    "expected",
    "query_filter",
    "scan_filter",
    "conditional_operator",
)
EXPRESSIONS = (
    "projection_expression",
    "update_expression",
    "condition_expression",
    "key_condition_expression",
    "filter_expression",
)
SCALARS = tuple(ORDER)


class LegacyOperator(NamedTuple):
    """The operator of expressions that a `ComparisonOperator` stands for, and the values that it takes."""

    op: str
    values: int | None
    """None for one or more."""
    types: Sequence[str] = SCALARS


OPERATORS = {
    "EQ": LegacyOperator("=", 1, TYPES),
    "NE": LegacyOperator("<>", 1, TYPES),
    "LE": LegacyOperator("<=", 1),
    "LT": LegacyOperator("<", 1),
    "GE": LegacyOperator(">=", 1),
    "GT": LegacyOperator(">", 1),
    "NOT_NULL": LegacyOperator("attribute_exists", 0),
    "NULL": LegacyOperator("attribute_not_exists", 0),
    "CONTAINS": LegacyOperator("contains", 1, (*SCALARS, "BOOL", "NULL")),
    "NOT_CONTAINS": LegacyOperator("contains", 1, (*SCALARS, "BOOL", "NULL")),
    "BEGINS_WITH": LegacyOperator("begins_with", 1, ("S", "B")),
    "IN": LegacyOperator("IN", None),
    "BETWEEN": LegacyOperator("BETWEEN", 2),
}
ON_KEYS = ("EQ", "LE", "LT", "GE", "GT", "BEGINS_WITH", "BETWEEN")


def _given(request: p.Parameters, fields: Sequence[str]) -> str:
    names = [name for name in fields if getattr(request, name, None) is not None]
    return ", ".join(names).title().replace("_", "")


def is_used(request: p.Parameters) -> bool:
    """Whether a request has legacy parameters. Raises `ApiError` if it has expressions, too.

    `KeyConditions` does not count, except beside its own successor.
    """
    legacy = _given(request, LEGACY)
    if isinstance(request, p.QueryInput) and request.key_condition_expression is not None:
        legacy = _given(request, (*LEGACY, "key_conditions"))
    if legacy and (expressions := _given(request, EXPRESSIONS)):
        raise invalid(
            "Can not use both expression and non-expression parameters in the same request: "
            f"Non-expression parameters: {{{legacy}}} Expression parameters: {{{expressions}}}"
        )
    if legacy and (
        unused := _given(request, ("expression_attribute_names", "expression_attribute_values"))
    ):
        raise invalid(f"{unused} can only be specified when using expressions")
    return bool(legacy)


def refuse_in_transaction(part: p.Parameters) -> None:
    """Transactions are newer than expressions. Raises `ApiError`."""
    if legacy := _given(part, LEGACY):
        raise invalid(f"An item of a transaction has no {legacy}")


def projection(names: list[str] | None) -> list[DocumentPath]:
    """The paths of `AttributesToGet`. Raises `ApiError`."""
    p.check_range(names, "attributesToGet", 1, config.LEGACY_PARTS_MAX)
    paths: dict[str, DocumentPath] = {}
    for name in names or ():
        if name in paths:
            raise bad_value(f"Duplicate value in attribute name: {name}")
        paths[name] = _path(name)
    return list(paths.values())


def _path(name: str) -> DocumentPath:
    check_name(name)
    return (name,)


class LegacyTerms:
    """The terms of one request. `values` gets the values that they name. Raises `ApiError`."""

    def __init__(self) -> None:
        self._placeholders = Placeholders(None, None)
        self.values = self._placeholders.values
        self._parts = 0

    def condition(
        self, conditions: Mapping[str, p.LegacyCondition] | None, joined_by: str | None
    ) -> tuple[Term, ...]:
        """`Expected` or a filter, with its `ConditionalOperator`."""
        p.check_choices(conditionalOperator=joined_by)
        if joined_by and not conditions:
            raise invalid("ConditionalOperator cannot be used without a filter or Expected")
        terms: list[Term] = []
        for place, (name, condition) in enumerate((conditions or {}).items()):
            terms += self._comparison(name, *_operator_and_values(name, condition))
            if place:
                terms.append(Term(joined_by or "AND"))
        return tuple(terms)

    def key_condition(self, conditions: Mapping[str, p.LegacyCondition]) -> tuple[Term, ...]:
        """`KeyConditions`."""
        terms = self.condition(conditions, None)
        if not 1 <= len(conditions) <= 2:
            raise invalid("KeyConditions can be of length 1 or 2 only")
        if any(each.comparison_operator not in ON_KEYS for each in conditions.values()):
            raise invalid("Attempted conditional constraint is not an indexable operation")
        return terms

    def update(self, updates: Mapping[str, p.AttributeValueUpdate] | None) -> tuple[Term, ...]:
        """`AttributeUpdates`."""
        return tuple(self._action(name, update) for name, update in (updates or {}).items())

    def _comparison(self, name: str, operator: str, values: list[AttributeValue]) -> list[Term]:
        if operator not in OPERATORS:
            rule = f"satisfy enum value set: [{', '.join(OPERATORS)}]"
            raise p.violation((operator, f"{name}.member.comparisonOperator", rule))
        op, count, types = OPERATORS[operator]
        counted = bool(values) if count is None else len(values) == count
        if not counted:
            raise bad_value(f"Invalid number of argument(s) for the {operator} ComparisonOperator")
        attribute = self._attribute(name)
        term = Term(op, (attribute, *map(self._value, values)))
        for kind in map(type_of, values):
            if kind not in types:
                raise bad_value(
                    f"ComparisonOperator {operator} is not valid for {kind} AttributeValue type"
                )
            if kind not in values[0]:
                raise bad_value("AttributeValues inside AttributeValueList must be of same type")
        if op == "BETWEEN" and (problem := bounds_problem(*values)):
            raise invalid(problem)
        if operator == "NOT_CONTAINS":  # unlike `NOT contains()`, it needs the attribute
            return [term, Term("NOT"), Term("attribute_exists", (attribute,)), Term("AND")]
        return [term]

    def _action(self, name: str, update: p.AttributeValueUpdate) -> Term:
        p.check_choices(f"attributeUpdates.{name}.member.", action=update.action)
        action, attribute = update.action or "PUT", self._attribute(name)
        if update.value is None:
            if action != "DELETE":
                raise bad_value(
                    "Only DELETE action is allowed when no attribute value is specified"
                )
            return Term("REMOVE", (), attribute.path)
        value = self._value(update.value)
        kind = type_of(update.value)
        if action == "PUT":
            return Term("SET", (value,), attribute.path)
        if (action, kind) == ("ADD", "L"):
            old = Term("if_not_exists", (attribute, self._value({"L": []})))
            return Term("SET", (Term("list_append", (old, value)),), attribute.path)
        if kind not in SETS and (action, kind) != ("ADD", "N"):
            raise bad_value(f"{action} action with value is not supported for the type {kind}")
        return Term(action, (value,), attribute.path)

    def _attribute(self, name: str) -> Term:
        self._count(len(name))
        return Term(PATH, path=_path(name))

    def _value(self, value: AttributeValue) -> Term:
        self._count(normalize(value))
        placeholder = str(len(self.values))  # which no expression can name
        self.values[placeholder] = value
        return Term(VALUE, placeholder=placeholder)

    def _count(self, size: int) -> None:
        self._placeholders.use("", size)
        self._parts += 1
        if self._parts > (most := config.LEGACY_PARTS_MAX):
            raise invalid(f"The legacy parameters have more than {most} names and values")


def _operator_and_values(name: str, given: p.LegacyCondition) -> tuple[str, list[AttributeValue]]:
    """An entry of `Expected` may have `Value` and `Exists` in their place."""
    operator, values = given.comparison_operator, given.attribute_value_list
    if not isinstance(given, p.ExpectedAttributeValue):
        return p.required(operator, f"{name}.member.comparisonOperator"), values or []
    if values and given.value is not None:
        problem = "Value and AttributeValueList cannot be used together"
    elif operator is not None:
        if given.exists is None:
            return operator, (values or []) if given.value is None else [given.value]
        problem = "Exists and ComparisonOperator cannot be used together"
    elif values:
        problem = "AttributeValueList can only be used with a ComparisonOperator"
    elif given.exists is False:
        if given.value is None:
            return "NULL", []
        problem = "Value cannot be used when Exists is false"
    elif given.value is not None:
        return "EQ", [given.value]
    else:
        problem = f"Value must be provided when Exists is {'true' if given.exists else 'null'}"
    raise bad_value(f"{problem} for Attribute: {name}")
