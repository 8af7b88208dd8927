"""Attribute values, in DynamoDB's JSON: `{"N": "1.5"}`, `{"L": [{"S": "a"}]}`.

Promises: after `normalize`, two values are equal in Python exactly if they are equal in DynamoDB: numbers
and base64 have one spelling, and sets are sorted. Never: rounds a number, or recurses deeper than an
item may be nested.
"""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from collections.abc import Callable
from decimal import Context, Decimal
from typing import Any, TypeAlias

from kvnode import config
from kvnode.protocol.dynamodb.errors import SERIALIZATION, ApiError, bad_value, invalid

AttributeValue: TypeAlias = dict[str, Any]
Attributes: TypeAlias = dict[str, Any]
"""Name -> attribute value."""

DIGITS_MAX, EXPONENT_MIN, EXPONENT_MAX = 38, -130, 125
EXACT = Context(prec=400)
"""Wide enough for the sum of any two numbers."""
SETS = ("SS", "NS", "BS")
TYPES = ("S", "N", "B", *SETS, "BOOL", "NULL", "L", "M")
ORDER: dict[str, Callable[[str], Any]] = {"S": str, "N": Decimal, "B": b64decode}
"""Scalar type -> what its text is compared as."""

_is_integer = re.compile(r"0|-?[1-9][0-9]{0,37}").fullmatch
_is_number = re.compile(r"[+-]?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]{1,9})?").fullmatch
_EMPTY_SET = {
    "SS": "An string set  may not be empty",
    "NS": "An number set  may not be empty",
    "BS": "Binary sets should not be empty",
}


def text_bytes(text: str) -> int:
    """The length of a text in UTF-8."""
    return len(text) if text.isascii() else len(text.encode())


def check_name(name: str) -> None:
    """Refuse the name of an attribute that a request writes or asks for. Raises `ApiError`."""
    if not name:
        raise bad_value("Empty attribute name")
    if text_bytes(name) > (most := config.ATTRIBUTE_NAME_BYTES_MAX):
        raise bad_value(f"Attribute name is too large, must be less than {most + 1} bytes")


def number_text(text: str) -> str:
    """The canonical spelling of a number. Raises `ApiError`."""
    if _is_integer(text):
        return text
    if not _is_number(text):
        raise invalid(f"The parameter cannot be converted to a numeric value: {text[:80]}")
    digits = text.lower().partition("e")[0].replace(".", "").strip("+-0")
    if not digits:
        return "0"
    if len(digits) > DIGITS_MAX:
        raise invalid(f"Attempting to store more than {DIGITS_MAX} significant digits in a Number")
    number = Decimal(text)
    if not EXPONENT_MIN <= number.adjusted() <= EXPONENT_MAX:
        flow, how = ("over", "larger") if number.adjusted() > 0 else ("under", "smaller")
        raise invalid(
            f"Number {flow}flow. Attempting to store a number with magnitude {how} than "
            "supported range"
        )
    return format(number.normalize(EXACT), "f")


def _scalar(kind: str, text: object) -> tuple[str, int]:
    """The canonical text of a string, number or binary, and its size."""
    if type(text) is not str:
        raise ApiError(SERIALIZATION, f"A value of type {kind} must be a JSON string")
    if kind == "S":
        return text, text_bytes(text)
    if kind == "N":
        text = number_text(text)
        return text, (len(text.replace(".", "").strip("-0")) + 3) // 2
    try:
        raw = b64decode(text, validate=True)
    except ValueError:
        raise ApiError(SERIALIZATION, "A value of type B must be base64") from None
    return b64encode(raw).decode(), len(raw)


def _drop_null_types(value: Any) -> None:
    """Some clients send all types, with null for all but one. Raises `ApiError` unless one is left."""
    given = {k: v for k, v in value.items() if v is not None} if type(value) is dict else {}
    if len(given) != 1:
        how = "has more than one datatypes set" if given else "is empty"
        raise invalid(
            f"Supplied AttributeValue {how}, must contain exactly one of the supported datatypes"
        )
    value.clear()
    value.update(given)


def normalize(value: Any, depth: int = 1) -> int:
    """Check a value, give it its canonical form in place, and return its size. Raises `ApiError`."""
    if type(value) is not dict or len(value) != 1:
        _drop_null_types(value)
    if depth > config.ITEM_DEPTH_MAX:
        raise invalid(f"Nesting Levels have exceeded supported limits ({config.ITEM_DEPTH_MAX})")
    ((kind, inner),) = value.items()
    if kind == "S" and type(inner) is str and inner.isascii():
        return len(inner)
    if kind in ORDER:
        value[kind], size = _scalar(kind, inner)
        return size
    if kind == "M" and type(inner) is dict:
        return 3 + len(inner) + normalize_all(inner, depth + 1)
    if kind == "L" and type(inner) is list:
        return 3 + len(inner) + sum([normalize(element, depth + 1) for element in inner])
    if kind in SETS and type(inner) is list:
        if not inner:
            raise bad_value(_EMPTY_SET[kind])
        members = dict(_scalar(kind[0], member) for member in inner)
        if len(members) < len(inner):
            raise bad_value(f"Input collection [{', '.join(inner)[:200]}] contains duplicates.")
        value[kind] = sorted(members, key=ORDER[kind[0]])
        return sum(members.values())
    if kind == "NULL" and inner is False:
        raise bad_value("Null attribute value types must have the value of true")
    if kind in ("BOOL", "NULL") and type(inner) is bool:
        return 1
    raise ApiError(SERIALIZATION, f"This is no attribute value of a type {kind[:80]}")


def normalize_all(attributes: Attributes, depth: int = 1) -> int:
    """`normalize` for an item or a map. The names count towards the size."""
    if "" in attributes:
        raise bad_value("Empty attribute name")
    size = text_bytes("".join(attributes))
    for value in attributes.values():
        size += normalize(value, depth)
    return size


def type_of(value: AttributeValue) -> str:
    """The type of a value: one of `TYPES`."""
    return next(iter(value))
