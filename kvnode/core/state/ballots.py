"""Ballots: the numbers of proposals. A proposer draws a new one, above all that it has heard of.

Promises: no two proposals have the same ballot, in this boot or another
(docs/internals/requests.md "Unique numbers"), even if the clock was set back. Never: carries a ballot
that is far ahead over to other keys: one clock that jumped a year would date every register of the
cluster.
"""

from __future__ import annotations

from kvnode.core.state.local import Local
from kvnode.protocol.types import Ballot, Time


class Ballots:
    """The ballots of one node in one boot."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._by = 0
        """A random number that tells these ballots from those of others. Invariant: the times of
        ballots under one number only grow."""
        self._last: Time = 0
        """The time of the last ballot."""

    def above(self, highest: Ballot) -> Ballot:
        """A new ballot, above `highest`."""
        time = self._local.clock.mint({}, above=highest.time)
        if time <= self._last or not self._by:
            # The clock did not follow a ballot that was far ahead, or was set back. It may give the
            # same time again, so the number must be another one.
            self._by = self._local.rng.getrandbits(63) or 1
        assert time > highest.time, f"{time} does not outbid {highest}"
        self._last = time
        return Ballot(time, self._by)

    def drew(self, ballot: Ballot) -> bool:
        """True only for a ballot that was drawn here."""
        return ballot.by == self._by != 0
