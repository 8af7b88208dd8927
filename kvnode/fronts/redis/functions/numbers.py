"""Numbers as Redis reads and prints them.

Promises: a text is accepted exactly when Redis accepts it, and sums of floats are printed with the
same digits. Never: uses a float of this machine for INCRBYFLOAT: Redis computes that with 64 bits of
mantissa, Python's floats have 53. Scores have 53 in both.
"""

from __future__ import annotations

import math
import re
from decimal import Decimal
from fractions import Fraction

from kvnode.core.functions.content import Problem, Refused
from kvnode.core.functions.integers import INT_MAX, INT_MIN

NOT_A_FLOAT = Problem("ERR value is not a valid float")
OVERFLOW = Problem("ERR increment or decrement would overflow")
INFINITE = Problem("ERR increment would produce NaN or Infinity")

BAD_CURSOR = Problem("ERR invalid cursor")

_CURSOR = re.compile(rb"[+-]?[0-9]{1,20}")
_DECIMAL = re.compile(rb"[+-]?(?=\.?[0-9])([0-9]*+)\.?([0-9]*)(?:[eE]([+-]?[0-9]+))?")
_HEX = re.compile(
    rb"[+-]?0[xX](?=\.?[0-9a-fA-F])([0-9a-fA-F]*+)\.?([0-9a-fA-F]*)(?:[pP]([+-]?[0-9]+))?"
)
_INFINITY = re.compile(rb"[+-]?inf(inity)?", re.IGNORECASE)

MANTISSA_BITS = 64
FLOAT_CHARS_MAX = 5119
"""Longest text that Redis reads as a float."""
FLOAT_MAX = ((1 << MANTISSA_BITS) - 1) * Fraction(2) ** (16384 - MANTISSA_BITS)
FLOAT_MIN = Fraction(2) ** -16446
"""Half of the smallest float: what is not above it counts as an underflow."""
EXPONENT_MAX = 40_000
"""Exponents beyond this overflow or underflow whatever the other digits are. It bounds the work."""
DIGITS = 17
"""Digits after the point that Redis prints of a float."""


def cursor_in(text: bytes) -> int:
    """The cursor of a scan: 64 bits without a sign, where -1 is the last one."""
    if not _CURSOR.fullmatch(text) or abs(int(text)) >= 1 << 64:
        raise Refused(BAD_CURSOR)
    return int(text) % (1 << 64)


def added(number: int, amount: int) -> int:
    """The sum, if it has 64 bits."""
    total = number + amount
    if not INT_MIN <= total <= INT_MAX:
        raise Refused(OVERFLOW)
    return total


def real(text: bytes, problem: Problem = NOT_A_FLOAT) -> Fraction | None:
    """The float that Redis reads in a text; None for an infinity."""
    if len(text) > FLOAT_CHARS_MAX:
        raise Refused(problem)
    if _INFINITY.fullmatch(text):
        return None
    if match := _DECIMAL.fullmatch(text):
        whole, part, exponent = match.groups()
        digits, base, shift = int(Decimal((whole + part).decode())), 10, -len(part)
    elif match := _HEX.fullmatch(text):
        whole, part, exponent = match.groups()
        digits, base, shift = int(whole + part, 16), 2, -4 * len(part)
    else:
        raise Refused(problem)
    if digits == 0:
        return Fraction(0)
    power = int(Decimal((exponent or b"0").decode())) + shift
    if abs(power) > EXPONENT_MAX:
        raise Refused(problem)
    number = _rounded(digits * Fraction(base) ** power)
    if not FLOAT_MIN < number <= FLOAT_MAX:
        raise Refused(problem)
    return -number if text.startswith(b"-") else number


def _rounded(exact: Fraction) -> Fraction:
    """The nearest number with a mantissa of 64 bits; of two, the even one."""
    if exact == 0:
        return exact
    power = exact.numerator.bit_length() - exact.denominator.bit_length() - MANTISSA_BITS
    scaled = exact / Fraction(2) ** power
    if abs(scaled) >= 1 << MANTISSA_BITS:
        scaled, power = scaled / 2, power + 1
    return round(scaled) * Fraction(2) ** power


def real_sum(number: Fraction | None, amount: Fraction | None) -> bytes:
    """The sum of two floats as Redis prints it: up to 17 digits after the point, no exponent."""
    if number is None or amount is None:
        raise Refused(INFINITE)
    total = _rounded(number + amount)
    if abs(total) > FLOAT_MAX:
        raise Refused(INFINITE)
    # `str` of an integer refuses more than 4,300 digits; a float may have 4,933.
    digits = str(Decimal(round(abs(total) * 10**DIGITS))).rjust(DIGITS + 1, "0")
    text = f"{digits[:-DIGITS]}.{digits[-DIGITS:]}".rstrip("0").rstrip(".")
    return (f"-{text}" if total < 0 and text != "0" else text).encode()


def double(text: bytes, problem: Problem = NOT_A_FLOAT, *, lax: bool = False) -> float:
    """A score. lax: as the end of a range, which may be empty, follow spaces, or overflow."""
    if lax:
        text = text.lstrip() if text else b"0"
    if _INFINITY.fullmatch(text):
        return float(text)
    if match := _DECIMAL.fullmatch(text):
        number = float(text)
    elif match := _HEX.fullmatch(text):
        try:
            number = float.fromhex(text.decode())
        except OverflowError:
            number = -math.inf if text.startswith(b"-") else math.inf
    else:
        raise Refused(problem)
    if not lax and (math.isinf(number) or (not number and (match[1] + match[2]).strip(b"0"))):
        raise Refused(problem)
    return number


def double_text(number: float) -> bytes:
    """A score as Redis 7.2 prints it: the fewest digits that tell it from all others."""
    if not math.isfinite(number):
        return repr(number).encode()
    if number.is_integer() and abs(number) <= 1 << 62:
        return b"%.0f" % number
    exact = Decimal(repr(number)).normalize()
    _, digits, shift = exact.as_tuple()
    power = abs(exact.adjusted())
    plain = power < len(digits) + 7 if int(shift) >= 0 else int(shift) > -7 or power < 4
    return format(exact, "f" if plain or 1 <= abs(number) < 1e16 else "e").encode()
