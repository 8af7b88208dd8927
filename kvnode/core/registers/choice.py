"""The choice: what a proposer does with a write, once a majority of the owners has promised.

Promises: a write is made once, however often it is sent and by however many proposers. Never: looks
at anything but the write and the register: the same promises give the same choice on every node.

A write has a name, the same in every attempt at it (`protocol/authors.py`). The version that it
makes carries the name, and the version's past has the latest name of each author that wrote the
register in the last two minutes (of `REGISTER_AUTHORS_MAX` authors at most). The promises then show
one of five cases:

    the version has our name      the write was made. Carry the value on, and say "written"
    the past has our name         it was made and overwritten. The same
    there is a later name of      ours may have been made before that one. A blind write counts as
    our author                    made just before it: nobody can tell the difference. A conditional
                                  one, or a function, has an unknown outcome, unless this is its
                                  first attempt and its condition fails
    our name may be forgotten     the outcome is unknown, unless this is a first attempt that was
                                  sent just now
    none of these                 it was not made, and no lower ballot can make it any more: propose
                                  it, if its condition holds

If the condition fails, the value by which it was judged is carried on before the client is told:
otherwise a lower ballot could still undo that value.

A value with a time to live ends in the same way. Clocks differ, so that one node could say that it
is gone, and another one still show it. Whoever finds it expired therefore proposes a deletion, and
tells of it only once that is chosen (`as_of`).
"""

from __future__ import annotations

from msgspec import Struct

from kvnode import config
from kvnode.core.registers.rules import authors_of, strong_condition_problem
from kvnode.protocol.authors import FORGOTTEN
from kvnode.protocol.context import join
from kvnode.protocol.messages import Condition, Error, Put
from kvnode.protocol.types import (
    LINK_BIT,
    Actor,
    Ballot,
    Past,
    Record,
    Version,
    WallMillis,
    expired,
    time_to_wall,
)


class Choice(Struct, frozen=True, gc=False):
    """What to do with a write. Without any field set: propose it."""

    carry_on: bool = False
    """Propose the value that is there again, in place of a new one."""
    error: Error | None = None
    """Propose nothing, and tell the client this."""
    problem: str = ""
    """Why the write is not made, as a sentence."""


PROPOSE = Choice()
NOBODY: Actor = 0
"""The author of a deletion that nobody asked for."""


def as_of(wall: WallMillis, current: Record, ballot: Ballot, since: WallMillis) -> Record:
    """What a register holds at this time: a deletion under this ballot if its value has expired.

    since: when the earliest attempt began that another one may still follow.
    """
    if not current or not expired(current[0], wall):
        return current
    return deletion(ballot, authors_of(current, NOBODY, since))


def deletion(ballot: Ballot, past: Past) -> Record:
    """A deletion that nobody asked for."""
    return (Version(actor=ballot.by & ~LINK_BIT, time=ballot.time, past=past, value=None),)


def _may_be_before(ask: Put, deleted: WallMillis) -> bool:
    """Whether a write may have got its name before this deletion, which another clock has dated."""
    return time_to_wall(ask.number) <= deleted + 2 * config.CLOCK_AHEAD_MAX_MS


def _outdated(ask: Put, current: Record) -> bool:
    """Whether the name of a write was too old to be kept, by the clock that dated this value."""
    kept_ms = config.ATTEMPTS_MS - config.BALLOT_LIFE_MS
    return any(time_to_wall(v.time) - time_to_wall(ask.number) > kept_ms for v in current)


def choose(
    ask: Put, current: Record, *, first: bool, maybe_applied: bool, reaped: WallMillis = 0
) -> Choice:
    """What to do with a write over a register that holds `current`.

    first: no earlier attempt can have been made and forgotten. maybe_applied: this proposer has
    proposed it before. reaped: when the last register was deleted that may have been this one, and
    was dropped with all the names that it knew; 0 if there is none.
    """
    seen = join(current)
    last = seen.get(ask.author, 0)
    blind = ask.condition == Condition.NONE and not ask.function
    if last == ask.number or (last > ask.number and blind):
        return Choice(carry_on=True)
    problem = strong_condition_problem(ask, current)
    if last > ask.number and (maybe_applied or ask.retry or not problem):
        text = "the key was written again meanwhile: this write may have come before that"
        return Choice(error=Error.INDETERMINATE, problem=text)
    if ask.retry and reaped and _may_be_before(ask, reaped):
        text = "a deletion of this key may have followed, so that nobody remembers this write"
        return Choice(error=Error.INDETERMINATE, problem=text)
    if ask.number <= seen.get(FORGOTTEN, 0) and not first:
        text = (
            "so many others wrote the key meanwhile that nobody knows whether this write was made "
            "before"
        )
        return Choice(error=Error.INDETERMINATE, problem=text)
    if maybe_applied and _outdated(ask, current):
        text = "clocks differ so much that the key may have forgotten this write"
        return Choice(error=Error.INDETERMINATE, problem=text)
    if not problem:
        return PROPOSE
    if current:
        return Choice(carry_on=True, problem=problem)
    return Choice(error=Error.CONFLICT, problem=problem)
