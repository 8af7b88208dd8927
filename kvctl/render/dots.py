"""Short names for the dots of one key, such as `Sx:2` and `Sy:1`. Pure.

A dot is a random actor and a time, 35 digits in all. Actors are named as the servers in the Dynamo
paper, in the order of their first write, and each counts its own writes from 1. A record forgets its
older dots, so names stay the same between outputs only if the `earlier` dots are given.
"""

from __future__ import annotations

from collections.abc import Iterable
from string import ascii_lowercase
from typing import TypeAlias

from kvnode.protocol.types import AUTHOR_BIT, Version

Dot: TypeAlias = tuple[int, int]
"""An actor and a time."""
LEGEND = "Sx is the first node that coordinated a write, Sy the next; numbers count writes"
ACTOR_LETTERS = "xyzwvutsrqponmlkjihgfedcba"


class DotNames:
    """The names of a set of dots."""

    def __init__(self, dots: Iterable[Dot], earlier: Iterable[Dot] = ()) -> None:
        times: dict[int, set[int]] = {}
        for actor, time in (*earlier, *sorted(dots, key=by_time)):
            times.setdefault(actor, set()).add(time)
        self.actors = list(times)
        """In the order of their names."""
        self._names = {
            (actor, time): f"S{_letters(index, ACTOR_LETTERS)}:{counter}"
            for index, actor in enumerate(times)
            for counter, time in enumerate(sorted(times[actor]), 1)
        }

    def __getitem__(self, dot: Dot) -> str:
        return self._names[dot]

    def of(self, version: Version) -> str:
        """The name of a version."""
        return self._names[dot_of(version)]


class BallotNames(DotNames):
    """Ballots have one order, so they share one count: `b:2` is higher than `a:1`."""

    def __init__(self, ballots: Iterable[Dot]) -> None:
        ordered = sorted(set(ballots), key=by_time)
        super().__init__(ordered)
        for number, ballot in enumerate(ordered, 1):
            letter = _letters(self.actors.index(ballot[0]), ascii_lowercase)
            self._names[ballot] = f"{letter}:{number}"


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


def _letters(index: int, alphabet: str) -> str:
    """Each letter, then each pair of them, and so on."""
    more, last = divmod(index, len(alphabet))
    return (_letters(more - 1, alphabet) if more else "") + alphabet[last]
