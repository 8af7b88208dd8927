"""Integers in the arguments of functions.

Promises: a number has 64 bits and one spelling. Never: accepts `+5`, `05` or `-0`.
"""

from __future__ import annotations

import re

from kvnode.core.functions.content import NOT_AN_INTEGER, Problem, Refused

INT_MIN, INT_MAX = -(1 << 63), (1 << 63) - 1
_INTEGER = re.compile(rb"-?[1-9][0-9]{0,18}|0")


def is_integer(text: bytes) -> bool:
    """Whether this is a number of 64 bits in its shortest form: no `+5`, `05` or `-0`."""
    return _INTEGER.fullmatch(text) is not None and INT_MIN <= int(text) <= INT_MAX


def integer(text: bytes, problem: Problem = NOT_AN_INTEGER) -> int:
    """The number in a text, or `Refused` with the problem."""
    if len(text) < 19 and text.isdigit() and text >= b"1":
        return int(text)
    if _INTEGER.fullmatch(text) is None or not INT_MIN <= (number := int(text)) <= INT_MAX:
        raise Refused(problem)
    return number
