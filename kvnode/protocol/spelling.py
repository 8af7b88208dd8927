"""How people write times, shares and rates: on the command line, in scenario files and in tests.

Promises: one text means the same wherever it is read, and an error shows how to write it. Never:
guesses a unit.
"""

from __future__ import annotations

import re

UNIT_SECONDS = {"ms": 0.001, "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0}
SECONDS_MAX = 100 * 365 * 86400
_PART = r"(\d+(?:\.\d+)?) ?(ms|s|m|h|d)"
TIME_WITH_UNITS = re.compile(rf"(?:{_PART} ?){{1,5}}")
_THOUSANDS = re.compile(r"^[1-9]\d{0,2}(?:,\d{3})+(?!\d)")


class Misspelt(ValueError):
    """A text is not what was asked for. The message quotes it."""


def without_commas(text: str) -> str:
    """The text without the separators of thousands in its first number."""
    return _THOUSANDS.sub(lambda number: number[0].replace(",", ""), text)


def read_seconds(text: str) -> float:
    """Read a time: `250ms`, `0.5s`, `1m30s`, `3h`, `1d` or plain seconds. Raises `Misspelt`."""
    plain = without_commas(text)
    if re.fullmatch(r"\d+(?:\.\d+)?", plain):
        plain += "s"
    parts = re.findall(_PART, plain) if TIME_WITH_UNITS.fullmatch(plain) else []
    units = [UNIT_SECONDS[unit] for _, unit in parts]
    if not parts or units != sorted(set(units), reverse=True):
        raise Misspelt(f"{text!r} is not a time: write 250ms, 30s, 5m, 3h, 1d or plain seconds")
    found = sum(float(number) * UNIT_SECONDS[unit] for number, unit in parts)
    if found > SECONDS_MAX:
        raise Misspelt(f"{text!r} is more than a hundred years")
    return found


def read_signed_seconds(text: str) -> float:
    """Read a time that may be negative: `5s`, `+5s`, `-5s`. Raises `Misspelt`."""
    if text.startswith("-"):
        return -read_seconds(text[1:])
    return read_seconds(text.removeprefix("+"))


def read_share(text: str) -> float:
    """Read a share: `30%` or `0.3`. Raises `Misspelt`, but not for a share above 1."""
    match = re.fullmatch(r"(\d{1,9}(?:\.\d{1,9})?)(%?)", text)
    if match is None:
        raise Misspelt(f"{text!r} is not a percentage: write 30% or 0.3")
    return float(match[1]) / (100 if match[2] else 1)


def read_rate(text: str) -> float:
    """Read how many things pass in a second: `20` or `20/s`. Raises `Misspelt`."""
    match = re.fullmatch(r"([+-]?\d+(?:_\d+)*(?:\.\d+)?)(?:/s)?", without_commas(text.strip()))
    if match is None:
        raise Misspelt(f"{text!r} is not a rate: write 500 or 500/s")
    return float(match[1])
