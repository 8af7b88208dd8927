"""Prepared ballots: a node that has written a register may write it again in one trip.

Promises: a prepared ballot is used for one proposal, within the life of a ballot, and only while the
owners of the key are those that promised it. Never: answers a read.

    first write   Prepare(1) ─► owners ─► Accept(1, next=2)    who accepts also promises ballot 2
    next write                            Accept(2, next=3)    no Prepare: a majority has promised 2
    outbid        somebody else has written the key since: begin with Prepare again

Why this is safe. A promise for ballot 2 that comes with an acceptance under ballot 1 says what any
promise says: nothing below 2 will be accepted, and this was accepted last. So a majority of such
answers is all that a Prepare could have brought, and the value to build on is the one just written.

Why it dies. A node that loses its disk forgets its promises. It votes again after
`BALLOTS_DEAD_MS`, when no ballot can be alive that it may have promised away. So a prepared ballot
lives as long as any other, counted from the moment when owners were asked to promise it.

A version is dated by its ballot, and a tombstone hides only the strays that are dated before it
(`state/modes.py`). So a deletion takes no ballot that was prepared long before it.

A deletion prepares nothing: a deleted register can be dropped only if its owners have promised
nothing since. See Rystsov, "CASPaxos" (2018) §2.2.1.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

from msgspec import Struct

from kvnode import config
from kvnode.core.registers.round import Round
from kvnode.core.values.consensus import PackedBallot, pack_ballot
from kvnode.protocol.types import Ballot, Millis, Record


class PreparedBallot(Struct, frozen=True, gc=False):
    """A ballot that a majority has promised, and what the register holds below it."""

    ballot: Ballot
    accepted: PackedBallot
    """The ballot under which that majority accepted the value."""
    record: Record
    """The value."""
    dies: Millis

    def is_old(self, now: Millis) -> bool:
        """Whether it would date a deletion too early."""
        return now > self.dies - config.BALLOT_LIFE_MS + config.PREPARED_DELETE_MS


def prepared_by(one: Round) -> PreparedBallot:
    """The next ballot of a round whose value is chosen."""
    dies = one.asked + config.BALLOT_LIFE_MS
    return PreparedBallot(one.next, pack_ballot(one.ballot), one.proposed, dies)


def unused_by(one: Round) -> PreparedBallot:
    """The ballot of a round that was promised, and has proposed nothing."""
    return PreparedBallot(one.ballot, one.accepted, one.record, one.asked + config.BALLOT_LIFE_MS)


class PreparedBallots:
    """The prepared ballots of one node, by key."""

    def __init__(self) -> None:
        self._ballots: OrderedDict[bytes, PreparedBallot] = OrderedDict()
        """The oldest first. Invariant: at most `PREPARED_MAX`."""
        self._bytes = 0
        """Invariant: the bytes of all their values."""

    def keep(self, key: bytes, prepared: PreparedBallot) -> None:
        """Remember a ballot for the next write of a key. The oldest ones are forgotten."""
        self._drop(key)
        self._ballots[key] = prepared
        self._bytes += len(prepared.record[0].value or b"")
        while len(self._ballots) > config.PREPARED_MAX or self._bytes > config.PREPARED_BYTES_MAX:
            self._drop(next(iter(self._ballots)))

    def _drop(self, key: bytes) -> PreparedBallot | None:
        dropped = self._ballots.pop(key, None)
        if dropped is not None:
            self._bytes -= len(dropped.record[0].value or b"")
        return dropped

    def take(self, key: bytes, until: Millis) -> PreparedBallot | None:
        """The ballot for a write of this key that may last until then. It is not given again."""
        prepared = self._drop(key) if key in self._ballots else None
        return prepared if prepared is not None and until <= prepared.dies else None

    def forget(self, gone: Callable[[bytes], bool]) -> None:
        """Forget those of some keys: other owners may have to promise there now."""
        for key in list(filter(gone, self._ballots)):
            self._drop(key)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert len(self._ballots) <= config.PREPARED_MAX, len(self._ballots)
        kept = sum(len(one.record[0].value or b"") for one in self._ballots.values())
        assert self._bytes == kept, f"{kept} bytes are kept, and {self._bytes} are counted"
