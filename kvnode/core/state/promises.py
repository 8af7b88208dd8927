"""The promises of an acceptor that are in memory only, and the durable ceiling above them.

Promises: a promise is told before it is in its row only if it lies below a ceiling that is durable. After
a start the node acts as if it had promised that ceiling for every key, until no forgotten promise can
matter. Never: lets a ballot that is far ahead raise the ceiling: after a start it would date every key.

Nearly every promise is replaced by an Accept within milliseconds. So a write needs one row and one sync,
not two. A promise that is not replaced is written to its row after `PROMISE_MS`.

A forgotten promise matters only if another owner has accepted its ballot and this one has not. A partition
is *verified* once all such ballots are dead, and an exchange has since found each other owner to hold the
same registers as this one. See docs/internals/strong.md "Promises in memory".
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from operator import itemgetter

from kvnode import config
from kvnode.core.state.floors import floor_of, highest_floor
from kvnode.core.state.outbox import Outbox
from kvnode.core.state.routes import Routes
from kvnode.core.values.consensus import (
    NOT_ACCEPTED,
    PROMISED,
    VALUED,
    PackedBallot,
    Register,
    decode_register,
    pack_ballot,
    unpack_ballot,
    with_promise,
)
from kvnode.protocol.types import Ballot, Millis, NodeId, Time, WallMillis

CEILING = "ceiling"
"""The fact that names a time above all promises that are in no row."""
HIGHEST_IN_ROW = "highest-promise"
"""The fact that names the time of the highest promise that went to its row at once."""


_promised_in = itemgetter(PROMISED)


class Promises:
    """What one acceptor has promised beyond its rows."""

    def __init__(self, outbox: Outbox, routes: Routes) -> None:
        self._outbox = outbox
        self.ballots: dict[bytes, PackedBallot] = {}
        """Key -> its promise. Invariant: each is below the ceiling that was noted last."""
        self.batches = 0
        """How often promises were added to those."""
        self._noted = self._durable = int(outbox.fact(CEILING) or b"0")
        self._noted_in = 0
        """The turn that noted the ceiling."""
        self._dead = NOT_ACCEPTED
        self._at_start = pack_ballot(Ballot(self._noted, 0))
        shared = [p for p, peers in enumerate(routes.asked) if peers or p in routes.taking]
        self.unverified: dict[int, set[NodeId]] = {p: set() for p in shared if self._noted}
        """Partition in which a promise may be forgotten -> the owners that hold the same."""

    # ---- what is promised ------------------------------------------------------------------

    def of(
        self, keys: Sequence[bytes], registers: Sequence[bytes], routes: Routes
    ) -> list[PackedBallot]:
        """The lowest ballot that each of these registers takes. One without a value has promised the
        floor of its partition, or the highest of all if that outbids no living ballot.
        """
        promised: list[PackedBallot] = list(map(_promised_in, registers))
        if self.ballots and not self.ballots.keys().isdisjoint(keys):
            for place, ballot in enumerate(map(self.ballots.get, keys)):
                if ballot and ballot > promised[place]:
                    promised[place] = ballot
        if self.unverified:
            for place, partition in enumerate(routes.partitions(keys)):
                if partition in self.unverified:
                    promised[place] = max(promised[place], self._at_start)
        if min(registers) < VALUED:
            floor = highest = highest_floor(self._outbox, routes.ring.q)
            for place in [place for place, register in enumerate(registers) if register < VALUED]:
                if highest > self._dead:
                    floor = pack_ballot(floor_of(self._outbox, routes.partition(keys[place])))
                if floor > promised[place]:
                    promised[place] = floor
        return promised

    def register(self, key: bytes, partition: int, kept: bytes) -> Register:
        """A kept register with all that may be promised for it. Raises `Unreadable` for a hole."""
        register = decode_register(kept)
        promised = max(register.promised, self.in_memory(key), self.forgotten(partition))
        return Register(promised, register.accepted, register.value)

    def in_memory(self, key: bytes) -> Ballot:
        """What a key has promised beyond its row since the start."""
        return unpack_ballot(self.ballots.get(key, NOT_ACCEPTED))

    def forgotten(self, partition: int) -> Ballot:
        """A ballot above all promises in a partition that a start may have lost."""
        return unpack_ballot(self._at_start if partition in self.unverified else NOT_ACCEPTED)

    def floor(self, partition: int, routes: Routes) -> Ballot:
        """What another node must take as promised for the keys of a partition that have no row here."""
        kept = [
            unpack_ballot(b) for k, b in self.ballots.items() if routes.partition(k) == partition
        ]
        return max(floor_of(self._outbox, partition), self.forgotten(partition), *kept)

    # ---- promising -------------------------------------------------------------------------

    def keep(self, registers: dict[bytes, bytes], ballot: Ballot, wall: WallMillis) -> bool:
        """Promise a ballot for these registers. True if that may be told before the next commit.

        wall: a time that this node's clock is sure to have reached.
        """
        if not self.fits_in_memory(ballot, wall):
            packed = pack_ballot(ballot)
            self._assert_not_lower(registers, packed)
            self._outbox.keep_registers({k: with_promise(r, packed) for k, r in registers.items()})
            self._note_in_row(ballot)
            return False
        durable = self.cover(ballot)
        self.remember(registers, ballot)
        return durable

    def fits_in_memory(self, ballot: Ballot, wall: WallMillis) -> bool:
        """Whether a promise of this ballot need not be written to its row."""
        far_ahead = ballot.time > _time(wall + config.CEILING_AHEAD_MS_MAX)
        return not far_ahead and len(self.ballots) < config.PROMISES_MAX

    def remember(self, registers: dict[bytes, bytes], ballot: Ballot) -> None:
        """Promise a ballot in memory, after `cover`."""
        assert ballot.time < self._noted, "a start would lose this promise"
        packed = pack_ballot(ballot)
        self._assert_not_lower(registers, packed)
        self.ballots |= dict.fromkeys(registers, packed)
        self.batches += 1

    def _assert_not_lower(self, registers: dict[bytes, bytes], ballot: PackedBallot) -> None:
        in_memory = self.ballots
        for key, register in registers.items():
            assert ballot >= register[PROMISED], f"the stored promise of {key!r} goes down"
            assert key not in in_memory or ballot >= in_memory[key], (
                f"the promise of {key!r} goes down"
            )

    def is_durable(self, ballot: Ballot) -> bool:
        """Whether a promise of this ballot in memory would hold after a start."""
        return ballot.time < self._durable

    def cover(self, ballot: Ballot) -> bool:
        """Keep the ceiling ahead of a ballot. True if a ceiling above it is durable already."""
        if self._outbox.durable >= self._noted_in:
            self._durable = self._noted
        if ballot.time + _time(config.CEILING_STEP_MS // 2) >= self._noted:
            self._note(ballot.time + _time(config.CEILING_STEP_MS))
        return self.is_durable(ballot)

    def _note(self, ceiling: Time) -> None:
        self._outbox.note(CEILING, b"%d" % ceiling if ceiling else b"", vote=True)
        self._noted, self._noted_in = ceiling, self._outbox.number
        self._durable = min(self._durable, ceiling)

    def forget(self, keys: Iterable[bytes]) -> None:
        """The rows of these keys have promised as much by now."""
        for key in keys if self.ballots else ():
            self.ballots.pop(key, None)

    def on_tick(self, wall: WallMillis, routes: Routes) -> None:
        """Write the promises that no Accept has replaced. Remove a ceiling that nothing needs."""
        self._dead = pack_ballot(Ballot(_time(max(0, wall - config.BALLOTS_DEAD_MS)), 0))
        if self.ballots:
            old = pack_ballot(Ballot(_time(max(0, wall - config.PROMISE_MS)), 0))
            far = pack_ballot(Ballot(_time(wall + 2 * config.CEILING_AHEAD_MS_MAX), 0))
            keys = [key for key, ballot in self.ballots.items() if not old < ballot < far]
            for key, kept in zip(keys, self._outbox.registers_of(keys), strict=True):
                ballot = self.ballots.pop(key)
                if kept is not None and routes.holds(routes.partition(key)):
                    self._outbox.keep_register(key, with_promise(kept, ballot))
            return
        idle = self._noted and abs(_time(wall) - self._noted) > _time(config.CEILING_IDLE_MS)
        if idle and not self.unverified:
            self._note(0)

    def _note_in_row(self, ballot: Ballot) -> None:
        if ballot.time > int(self._outbox.fact(HIGHEST_IN_ROW) or b"0"):
            self._outbox.note(HIGHEST_IN_ROW, b"%d" % ballot.time)

    # ---- after damage ----------------------------------------------------------------------

    def above_all(self, wall: WallMillis) -> Ballot:
        """A ballot above all that this node has promised, for a row whose own promise is lost."""
        in_row = int(self._outbox.fact(HIGHEST_IN_ROW) or b"0")
        return Ballot(max(_time(wall), self._noted, in_row + 1), 0)

    def on_rebuilt(self, wall: WallMillis, routes: Routes) -> None:
        """A rebuild cannot tell whether a promise is gone, since no hash has it. Act as after a start."""
        self._note(max(self._noted, _time(wall)))
        self._at_start = pack_ballot(Ballot(self._noted, 0))
        shared = [p for p, peers in enumerate(routes.asked) if peers or p in routes.taking]
        self.unverified = {partition: set() for partition in shared}

    # ---- after a start ---------------------------------------------------------------------

    def on_alike(self, partition: int, peer: NodeId, began: Millis, routes: Routes) -> None:
        """An exchange has found no register that differs. began: how long after the start or rebuild."""
        alike = self.unverified.get(partition)
        if alike is not None and began > config.BALLOTS_DEAD_MS and partition not in routes.pending:
            alike.add(peer)
            if alike.issuperset(routes.other_owners(partition)):
                del self.unverified[partition]

    def on_ring(self, changed: Collection[int], routes: Routes) -> None:
        """Some partitions have other owners now: what the old ones held proves nothing."""
        for partition in self.unverified.keys() & changed:
            self.unverified[partition].clear()
            if not routes.asked[partition] and partition not in routes.taking:
                del self.unverified[partition]

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        ceiling = pack_ballot(Ballot(self._noted, 0))
        assert max(self.ballots.values(), default=b"") < ceiling, "a start would lose a promise"
        assert not self.unverified or self._at_start <= ceiling, "the ceiling has sunk"


def _time(ms: int) -> Time:
    return ms << 16
