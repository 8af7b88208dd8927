"""The acceptor: the owner's side of mode `strong`. It keeps registers, promises and accepts.

Promises: no acceptance leaves before it is durable, and no promise before it or a ceiling above it is
(`state/promises.py`). None is ever taken back; no ballot is acted on after its deadline. Never: votes while
this node may have lost a vote, or with a damaged register; decodes a value: its proposer has made it, and
a checksum covers its way here. Input: PrepareRegisters, AcceptRegisters, ReadRegister.

A register is kept apart from the key's versions. A proposer asks the acceptor of its own node like
any other: its vote, too, counts only after its commit (docs/internals/requests.md "Unique numbers").
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kvnode import config
from kvnode.core.registers.round import is_recent
from kvnode.core.registers.waiting import OpenPrepares, Waiters
from kvnode.core.state.floors import with_floor
from kvnode.core.state.local import Local
from kvnode.core.state.modes import newest_version
from kvnode.core.state.room import DISK_FULL, register_fits
from kvnode.core.values.consensus import (
    ACCEPTED,
    DELETED,
    HEAD_BYTES,
    LOCKED,
    NO_REGISTER,
    NOT_ACCEPTED,
    VALUED,
    PackedBallot,
    pack_ballot,
    unpack_ballot,
)
from kvnode.core.values.store import EXHAUSTED
from kvnode.protocol.consensus import (
    AcceptRegisters,
    KeyVote,
    PrepareRegisters,
    ReadRegister,
    RegisterRead,
    Verdict,
    Votes,
)
from kvnode.protocol.replication import RECOVERING, UNREADABLE, ReplicaRefused
from kvnode.protocol.types import NO_BALLOT, NodeId, Time


class Acceptor:
    """This node's registers, as proposers see them."""

    def __init__(
        self, local: Local, prepares: OpenPrepares, waiters: Waiters, wake: Callable[[bytes], None]
    ) -> None:
        """`wake` is told of each key whose register has accepted a value while rounds wait."""
        self._waiters = waiters
        self._prepares = prepares
        self._wake = wake
        self._local = local
        self._outbox = local.outbox

    # ---- votes -----------------------------------------------------------------------------

    def on_prepare(self, sender: NodeId, request: PrepareRegisters) -> None:
        """Answer a Prepare: mostly at once."""
        votes, durable = self.promise(sender, request)
        self._outbox.reply(sender, Votes(request.rid, votes), volatile=not durable)

    def on_accept(self, sender: NodeId, request: AcceptRegisters) -> None:
        """Answer an Accept, after its commit."""
        self._outbox.ack(sender, Votes(request.rid, self.accept(sender, request)))

    def promise(self, sender: NodeId, request: PrepareRegisters) -> tuple[list[KeyVote], bool]:
        """Promise a ballot for each key that has promised no higher one. Returns the votes, and whether
        they may be told before the next commit.
        """
        local, keys, ballot = self._local, request.keys, pack_ballot(request.ballot)
        kept, promised, votes = self._registers(request)
        named, vacant, odd = request.accepted, [], DELETED if self._outbox.any_records else 0
        granted = {}
        for place, register in enumerate(kept):
            granted[keys[place]], promise = register, promised[place]
            if register < VALUED:
                vacant.append(keys[place])
                if promise == named[place] == NOT_ACCEPTED and not odd:
                    continue
            elif ballot >= promise and register[ACCEPTED] == named[place] and not register[0] & odd:
                continue
            if place not in votes and (vote := self._promise(request, place, register, promise)):
                votes[place] = vote
        if sender != local.me:
            self._prepares.note(sender, keys, request.ranks)
            self._prepares.close(sender, vacant)  # without a value no Accept need follow
        for place, vote in votes.items():
            if vote.verdict != Verdict.YES:
                del granted[keys[place]]
        durable = not granted or local.promises.keep(granted, request.ballot, local.confirmed_wall)
        return list(votes.values()), durable and not self._outbox.changes_registers(keys)

    def _promise(
        self, request: PrepareRegisters, place: int, kept: bytes, promised: PackedBallot
    ) -> KeyVote | None:
        """The vote for one key; None for a yes that tells the proposer nothing new."""
        earlier = unpack_ballot(promised)
        if request.ballot < earlier:
            return KeyVote(place, Verdict.OUTBID, earlier)
        # Without a value another round may be half done, which the proposer has to end.
        if kept >= VALUED or earlier == request.ballot or not is_recent(earlier, request.ballot):
            earlier = NO_BALLOT
        newest = self._newest(request.keys[place], kept)
        if kept[ACCEPTED] == request.accepted[place] and earlier is NO_BALLOT and not newest:
            return None
        accepted = unpack_ballot(kept[ACCEPTED])
        return KeyVote(place, Verdict.YES, earlier, accepted, kept[HEAD_BYTES:], newest)

    def accept(self, sender: NodeId, request: AcceptRegisters) -> list[KeyVote]:
        """Keep each register as it came, unless its key has promised a higher ballot."""
        local, keys, registers = self._local, request.keys, request.registers
        kept, promised, votes = self._registers(request)
        accepted = {}
        for place, register in enumerate(registers):
            accepted[keys[place]], promise = register, promised[place]
            if register[ACCEPTED] < promise:
                votes.setdefault(place, KeyVote(place, Verdict.OUTBID, unpack_ballot(promise)))
        for place, register in enumerate(registers) if local.store.fullness else ():
            if not register_fits(local, kept[place][HEAD_BYTES:], register[HEAD_BYTES:]):
                votes.setdefault(place, KeyVote(place, Verdict.REFUSED, reason=DISK_FULL))
        for place in votes:
            del accepted[keys[place]]
        self._outbox.keep_registers(accepted)
        local.promises.forget(accepted)
        self._prepares.close(sender, accepted)
        for key in accepted if self._waiters.count else self._prepares.waited_for(accepted):
            self._wake(key)
        return list(votes.values())

    def _registers(
        self, request: PrepareRegisters | AcceptRegisters
    ) -> tuple[list[bytes], list[PackedBallot], dict[int, KeyVote]]:
        """The registers of a batch, the lowest ballot that each takes, and by their places the votes
        for the keys on which this node may not act.
        """
        local, routes, standing = self._local, self._local.routes, self._local.standing
        keys, votes = request.keys, {}
        found, epochs = self._outbox.registers_of(keys), routes.epochs_of(keys)
        refusal, whole = self._refusal(request), all(found)
        usual = epochs == request.epochs and routes.holds_all(keys) and (whole or None not in found)
        if refusal or not usual or standing.voteless or standing.maybe_flipped:
            for place, partition in enumerate(routes.partitions(keys)):
                if epochs[place] != request.epochs[place]:
                    local.counters["stale_messages"] += 1
                    votes[place] = KeyVote(place, Verdict.STALE)
                elif why := refusal or self._abstains(partition, damaged=found[place] is None):
                    votes[place] = KeyVote(place, Verdict.REFUSED, reason=why)
        kept: list[Any] = found if whole else [register or NO_REGISTER for register in found]
        return kept, local.promises.of(keys, kept, routes), votes

    def _refusal(self, request: PrepareRegisters | AcceptRegisters) -> str:
        """Why no key of a batch is acted on; empty if they may be."""
        left = request.deadline - self._local.steady
        if not 0 <= left <= config.BALLOT_LIFE_MS + config.SKEW_MS:
            # A deadline too far ahead is as bad as one that has passed: a node that lost its votes
            # waits for the longest life of a ballot, and no longer.
            self._local.counters["late_ballots"] += 1
            return "its deadline has passed" if left < 0 else "its deadline is too far ahead"
        return DISK_FULL if self._local.store.fullness == EXHAUSTED else ""

    def _abstains(self, partition: int, *, damaged: bool) -> str:
        """Why this node tells nothing of a register; empty if it does."""
        local = self._local
        if not local.routes.holds(partition):
            return f"not an owner at epoch {local.routes.epoch}"
        if not local.standing.votes(partition):
            return RECOVERING
        if partition in local.routes.taking and partition in local.standing.maybe_flipped:
            return "it may have lost a later ring"
        local.counters["unreadable"] += damaged
        return UNREADABLE if damaged else ""

    def on_read_register(self, sender: NodeId, ask: ReadRegister) -> None:
        """Say what was promised and accepted, once that is durable."""
        local, partition = self._local, self._local.routes.partition(ask.key)
        (kept,) = self._outbox.registers_of((ask.key,))
        if (why := self._abstains(partition, damaged=kept is None)) or kept is None:
            return self._outbox.send(sender, ReplicaRefused(ask.rid, why))
        register = local.promises.register(ask.key, partition, kept)
        if ask.floor and not register.value:
            register = with_floor(self._outbox, partition, register)
        newest = self._newest(ask.key, kept)
        told = RegisterRead(ask.rid, register.promised, register.accepted, register.value, newest)
        return self._outbox.ack(sender, told)

    def _newest(self, key: bytes, kept: bytes) -> Time:
        """What tells a proposer that a key has mode `eventual` (`state/modes.py`)."""
        vacant = kept < VALUED or kept[0] & (DELETED | LOCKED) == DELETED
        return newest_version(self._local, key) if vacant and self._outbox.any_records else 0
