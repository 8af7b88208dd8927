"""What the reply to a Redis command says of its outcome, and when a time to live ends.

A time to live ends within a window, because nobody knows when exactly EXPIRE was carried out, and by
which clock. Before the window the value must be there, and after it the value must be gone.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, TypeAlias

from kvnode.sim.judge.search import FOREVER


class ErrorReply(NamedTuple):
    """An error that a client was told."""

    text: str


Words: TypeAlias = tuple[bytes, ...]
Told: TypeAlias = bytes | int | ErrorReply | None
Window: TypeAlias = tuple[int, int]
"""From when a value may be gone, and after when it must be."""

NEVER: Window = (FOREVER, FOREVER)
NO_REPLY = ErrorReply("SILENCE the connection ended without a reply")
MAYBE_DONE = ("UNSURE", "SILENCE")
NOT_DONE = ("TRYAGAIN", "CLUSTERDOWN", "LOADING", "ERR")
NO_NUMBER = ErrorReply("ERR value is not an integer or out of range")


class WrongClock(NamedTuple):
    """A time during which some clock was wrong."""

    since: int
    until: int
    ahead: int
    """By how much; negative if it was behind."""


SECOND, MILLISECOND = 10_000, 10
TTL_UNITS = {b"EXPIRE": SECOND, b"PEXPIRE": MILLISECOND}


def window_of(words: Words, invoked: int, ended: int, clocks: Sequence[WrongClock]) -> Window:
    """When the time of an EXPIRE ends. Any clock may have dated it, and any may find it over."""
    later = [clock for clock in clocks if clock.until >= invoked]
    then = [0, *(clock.ahead for clock in later if clock.since <= ended)]
    lives = int(words[2]) * TTL_UNITS[words[0]]
    # Wall clocks show whole milliseconds.
    first = invoked + min(then) + lives - MILLISECOND
    last = ended + max(then) + lives + MILLISECOND
    early = [max(c.since, first - c.ahead) for c in later if c.until + c.ahead >= first]
    late = [min(c.until, last - c.ahead) for c in later if c.since + c.ahead <= last]
    return min([first, *early]), min(FOREVER, max([last, *late]))
