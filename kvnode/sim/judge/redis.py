"""A small Redis of one key: what each command must answer, and what a reply says of its outcome.

Promises: it knows GET, SET, SET NX, INCR, APPEND, GETDEL and EXPIRE, as Redis documents them. Never:
uses `kvnode/core/functions`: a mistake there would be made twice, and pass.

A time to live ends within a window, because nobody knows when exactly EXPIRE was carried out, and by
which clock. Before the window the value must be there, and after it the value must be gone.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple, TypeAlias

from msgspec import Struct

from kvnode.sim.judge.history import Fate
from kvnode.sim.judge.linear import FOREVER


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
ABOUT_THE_VALUE = ("another mode", "not an integer")
"""An error with these words says something of the value, and is judged as an answer."""
NO_NUMBER = ErrorReply("ERR value is not an integer or out of range")


class RedisOp(Struct, frozen=True, kw_only=True):
    """One command of one client, and its reply. Times are tenths of a millisecond."""

    client: str
    words: Words
    told: Told
    invoked: int
    ended: int
    """When the reply came, or the connection ended."""
    ends: Window = NEVER
    """For EXPIRE: when the time ends that it sets."""

    @property
    def fate(self) -> Fate:
        """What the client knows. An error that nobody expects is an answer, which fits no order."""
        told = self.told
        if not isinstance(told, ErrorReply):
            return Fate.OK
        if told.text.startswith(MAYBE_DONE):
            return Fate.UNKNOWN
        answers = any(words in told.text for words in ABOUT_THE_VALUE)
        return Fate.FAILED if told.text.startswith(NOT_DONE) and not answers else Fate.OK

    @property
    def writes(self) -> bool:
        """Whether it may change its key."""
        return self.words[0] != b"GET"


def carry_out(op: RedisOp, value: bytes | None, ends: Window) -> tuple[Told, bytes | None, Window]:
    """The reply to a command, then the value that it leaves, and when that ends."""
    match op.words:
        case (b"GET", _):
            return value, value, ends
        case (b"GETDEL", _):
            return value, None, NEVER
        case (b"SET", _, _, b"NX") if value is not None:
            return None, value, ends
        case (b"SET", _, new) | (b"SET", _, new, b"NX"):
            return b"OK", new, NEVER
        case (b"APPEND", _, more):
            longer = (value or b"") + more
            return len(longer), longer, ends
        case (b"INCR", _) if value is not None and not value.isdigit():
            return NO_NUMBER, value, ends
        case (b"INCR", _):
            number = int(value or 0) + 1
            return number, b"%d" % number, ends
        case (b"EXPIRE", _, _):
            return (0, None, NEVER) if value is None else (1, value, op.ends)
    raise ValueError(f"the judge does not know {op.words}")


class WrongClock(NamedTuple):
    """A time during which some clock was wrong."""

    since: int
    until: int
    ahead: int
    """By how much; negative if it was behind."""


SECOND, MILLISECOND = 10_000, 10


def window_of(op: RedisOp, clocks: Sequence[WrongClock]) -> Window:
    """When the time of an EXPIRE ends. Any clock may have dated it, and any may find it over."""
    ended = op.ended if op.fate is Fate.OK else FOREVER
    later = [clock for clock in clocks if clock.until >= op.invoked]
    then = [0, *(clock.ahead for clock in later if clock.since <= ended)]
    lives = int(op.words[2]) * SECOND
    # Wall clocks show whole milliseconds.
    first = op.invoked + min(then) + lives - MILLISECOND
    last = ended + max(then) + lives + MILLISECOND
    early = [max(c.since, first - c.ahead) for c in later if c.until + c.ahead >= first]
    late = [min(c.until, last - c.ahead) for c in later if c.since + c.ahead <= last]
    return min([first, *early]), min(FOREVER, max([last, *late]))
