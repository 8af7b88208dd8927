"""The last bits of a staged transaction's ballot, which say who has accepted it.

Promises: copies give the same ballot in whatever order they are merged. Never: counts a copy as a
further witness. See docs/internals/one-round-commit.md "Witnesses".
"""

from __future__ import annotations

from kvnode.protocol.types import Ballot, Intent

WITNESSES = 0b001, 0b010
CONFIRMED, RELEASED = 0b011, 0b111


def with_bits(ballot: Ballot, bits: int) -> Ballot:
    """Another ballot of the same transaction."""
    return Ballot(ballot.time, ballot.by & ~RELEASED | bits)


def same_proposal(one: Ballot, other: Ballot) -> bool:
    """Whether two ballots are equal but for their witnesses. Those of two proposers differ in random bits."""
    return one == other or (one.time == other.time and one.by ^ other.by <= RELEASED < one.by)


def merged(one: Ballot, other: Ballot) -> Ballot:
    """The ballot of a register whose copies have accepted these. Its value is that of the higher one."""
    return Ballot(one.time, one.by | other.by) if same_proposal(one, other) else max(one, other)


def is_confirmed(intent: Intent, accepted: Ballot) -> bool:
    """Whether an intent that is accepted under this ballot is known to have two witnesses."""
    if intent.staged is None:
        return False
    return intent.confirmed or accepted == with_bits(intent.staged, CONFIRMED)
