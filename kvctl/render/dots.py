"""Short names for the dots of one key, such as `a:1` and `b:2`. Pure.

A dot is a random actor and a time, 35 digits in all. Here the actors get letters in the order of
their first write, and the times are counted from 1. An actor is no node, so it has no node's name.
The names hold within one output: a record forgets its older dots, and then the count starts anew.
"""

from __future__ import annotations

from collections.abc import Iterable
from string import ascii_lowercase
from typing import TypeAlias

from kvnode.protocol.types import AUTHOR_BIT, Version

Dot: TypeAlias = tuple[int, int]
"""An actor and a time."""
LEGEND = "a:1 names a write: node a, counter 1. A node may have several letters"


class DotNames:
    """The names of a set of dots."""

    def __init__(self, dots: Iterable[Dot]) -> None:
        letters: dict[int, str] = {}
        self._names: dict[Dot, str] = {}
        for number, (actor, time) in enumerate(sorted(set(dots), key=by_time), 1):
            letter = letters.setdefault(actor, _letters(len(letters)))
            self._names[actor, time] = f"{letter}:{number}"

    def __getitem__(self, dot: Dot) -> str:
        return self._names[dot]

    def of(self, version: Version) -> str:
        """The name of a version."""
        return self._names[dot_of(version)]


def dot_of(version: Version) -> Dot:
    """The dot of a version."""
    return version.actor, version.time


def by_time(dot: Dot) -> tuple[int, int]:
    """Sort key that puts the earliest dot first."""
    return dot[1], dot[0]


def seen_by(version: Version) -> list[Dot]:
    """The latest dot of each actor that the writer of a version had seen, the earliest first."""
    return sorted(((a, time) for a, time in version.past.items() if a < AUTHOR_BIT), key=by_time)


def dots_in(versions: Iterable[Version]) -> list[Dot]:
    """The dots of these versions and of their causal histories."""
    return [dot for version in versions for dot in (dot_of(version), *seen_by(version))]


def _letters(index: int) -> str:
    """a to z, then aa, ab and so on."""
    more, last = divmod(index, len(ascii_lowercase))
    return (_letters(more - 1) if more else "") + ascii_lowercase[last]
