"""The acceptor: the owner's side of mode `strong`. It keeps registers, promises and accepts.

Promises: no promise and no acceptance leaves before it is durable, and none is ever taken back; no
ballot is acted on after its deadline. Never: votes while this node may have lost a vote, or with a
damaged register. Input: Prepare, Accept, their batches, ReadRegister, CopyRegisters.

A register is kept apart from the key's versions. A proposer asks the acceptor of its own node like
any other: its vote, too, counts only after its commit (docs/internals/requests.md "Unique numbers").
"""

from __future__ import annotations

from collections.abc import Callable

from kvnode import config
from kvnode.core.registers.waiting import OpenPrepares, Waiters
from kvnode.core.state.floors import floor_of, for_ballots, with_floor
from kvnode.core.state.local import Local
from kvnode.core.state.modes import newest_version, vacant
from kvnode.core.state.room import DISK_FULL, register_fits
from kvnode.core.values.consensus import (
    EMPTY,
    Register,
    accept,
    acceptable,
    decode_register,
    decode_whole_register,
    encode_register,
    promise,
)
from kvnode.core.values.store import EXHAUSTED, OVERFULL, Unreadable, is_hole
from kvnode.protocol.consensus import (
    Accept,
    Accepted,
    CopyRegisters,
    Floor,
    Outbid,
    Prepare,
    Promised,
    ReadRegister,
    RegisterRead,
    RegisterRow,
    RegistersCopied,
)
from kvnode.protocol.replication import (
    RECOVERING,
    UNREADABLE,
    AcceptBatch,
    BatchAnswer,
    PrepareBatch,
    ReplicaRefused,
)
from kvnode.protocol.ring import hash_slots
from kvnode.protocol.types import NO_BALLOT, Ballot, NodeId, Time, decode_record, time_to_wall


class Acceptor:
    """This node's registers, as proposers see them."""

    def __init__(
        self, local: Local, prepares: OpenPrepares, waiters: Waiters, wake: Callable[[bytes], None]
    ) -> None:
        """`wake` is told of each key whose register has accepted a value while there are `waiters`."""
        self._waiters = waiters
        self._prepares = prepares
        self._wake = wake
        self._local = local
        self._outbox = local.outbox

    # ---- votes -----------------------------------------------------------------------------

    def on_prepare(self, sender: NodeId, ask: Prepare) -> None:
        """Promise this ballot, or say which higher one was promised."""
        register = self._register(sender, ask)
        if register is None:
            return None
        if register.value and sender != self._local.me:  # without a value no Accept need follow
            self._prepares.note(ask.key, sender, ask.began)
        promised = promise(register, ask.ballot)
        if promised is None:
            return self._outbox.ack(sender, Outbid(ask.rid, register.promised))
        assert promised.promised >= register.promised, f"a promise for {ask.key!r} is taken back"
        if promised != register:
            self._outbox.keep_register(ask.key, encode_register(promised))
        earlier = 0 if register.value or promised == register else register.promised.time
        newest = self._newest(ask.key, register)
        told = Promised(ask.rid, register.accepted, register.value, earlier, newest)
        return self._outbox.ack(sender, told)

    def on_accept(self, sender: NodeId, ask: Accept) -> None:
        """Accept this value, or say which higher ballot was promised."""
        register = self._register(sender, ask)
        if register is None:
            return None
        if not acceptable(ask.ballot, ask.record):
            self._local.counters["malformed_records"] += 1
            return self._outbox.send(sender, ReplicaRefused(ask.rid, "malformed record"))
        if self._local.store.fullness and not register_fits(
            self._local, register.value, ask.record
        ):
            return self._outbox.send(sender, ReplicaRefused(ask.rid, DISK_FULL))
        accepted = accept(register, ask.ballot, ask.record, ask.next)
        if accepted is None:
            return self._outbox.ack(sender, Outbid(ask.rid, register.promised))
        assert accepted.accepted >= register.accepted, f"{ask.key!r} goes back to an older value"
        if accepted != register:
            self._outbox.keep_register(ask.key, encode_register(accepted))
            self._prepares.close(ask.key, sender)
            self._wake(ask.key)
        return self._outbox.ack(sender, Accepted(ask.rid))

    def on_read_register(self, sender: NodeId, ask: ReadRegister) -> None:
        """Say what was promised and accepted, once that is durable."""
        register = self._readable(sender, ask.rid, ask.key, ballot=ask.floor)
        if register is not None:
            newest = self._newest(ask.key, register)
            told = RegisterRead(
                ask.rid, register.promised, register.accepted, register.value, newest
            )
            self._outbox.ack(sender, told)

    def _newest(self, key: bytes, register: Register) -> Time:
        """What tells a proposer that a key has mode `eventual` (`state/modes.py`)."""
        record = decode_record(register.value) if register.value else ()
        return newest_version(self._local, key) if vacant(record) else 0

    def _register(self, sender: NodeId, ask: Prepare | Accept) -> Register | None:
        """The register of a ballot that may be acted on. None: the sender has been told why not."""
        left = ask.deadline - self._local.steady
        if not 0 <= left <= config.BALLOT_LIFE_MS + config.SKEW_MS:
            # A deadline too far ahead is as bad as one that has passed: a node that lost its votes
            # waits for the longest life of a ballot, and no longer.
            self._local.counters["late_ballots"] += 1
            why = "its deadline has passed" if left < 0 else "its deadline is too far ahead"
            self._outbox.send(sender, ReplicaRefused(ask.rid, why))
            return None
        if self._local.store.fullness == EXHAUSTED:
            self._outbox.send(sender, ReplicaRefused(ask.rid, DISK_FULL))
            return None
        return self._readable(sender, ask.rid, ask.key, ballot=True)

    def _readable(
        self, sender: NodeId, rid: int, key: bytes, *, ballot: bool = False
    ) -> Register | None:
        local = self._local
        partition = local.routes.partition(key)
        why = ""
        if not local.routes.holds(partition):
            why = f"not an owner at epoch {local.routes.epoch}"
        elif not local.standing.votes(partition):
            why = RECOVERING
        elif partition in local.routes.taking and partition in local.standing.maybe_flipped:
            why = "it may have lost a later ring"
        else:
            try:
                if ballot:
                    return for_ballots(self._outbox, partition, key)
                return decode_register(self._outbox.register(key))
            except Unreadable:
                local.counters["unreadable"] += 1
                why = UNREADABLE
        self._outbox.send(sender, ReplicaRefused(rid, why))
        return None

    # ---- votes in batches ------------------------------------------------------------------
    #
    # A key gets the vote that its single message would have got, or is skipped and stays as it was.

    def on_prepare_batch(self, sender: NodeId, ask: PrepareBatch) -> None:
        """Promise the ballot for each key that holds what the sender holds."""
        if self._refuses(sender, ask):
            return
        local, ballot, keys = self._local, ask.ballot, ask.keys
        vacant = {keys[place] for place in ask.vacant} if self._outbox.any_records else set()
        local.store.prefetch(vacant)
        promised, skipped = {}, []
        for place, register in enumerate(self._open_to(keys, [ballot] * len(keys))):
            key = keys[place]
            if (
                register is None
                or register.accepted != ask.accepted[place]
                or (key in vacant and newest_version(local, key))
                # Another round may be half done, which only a round of its own can end.
                or not (register.value or _long_before(register.promised, ballot))
            ):
                skipped.append(place)
            else:
                promised[key] = encode_register(Register(ballot, register.accepted, register.value))
        self._outbox.keep_registers(promised)
        self._outbox.ack(sender, BatchAnswer(ask.rid, len(keys), skipped))

    def on_accept_batch(self, sender: NodeId, ask: AcceptBatch) -> None:
        """Accept each value, unless its key has promised a higher ballot."""
        if self._refuses(sender, ask):
            return
        keys, ballots, records, ahead = ask.keys, ask.ballots, ask.records, set(ask.ahead)
        accepted, skipped = {}, []
        for place, register in enumerate(self._open_to(keys, ballots)):
            ballot, record = ballots[place], records[place]
            if register is None or not acceptable(ballot, record):
                skipped.append(place)
            else:
                promised = max(ballot, ask.next) if place in ahead else ballot
                accepted[keys[place]] = encode_register(Register(promised, ballot, record))
        self._outbox.keep_registers(accepted)
        for key in accepted if self._waiters.count else ():
            self._wake(key)
        self._outbox.ack(sender, BatchAnswer(ask.rid, len(keys), skipped))

    def _refuses(self, sender: NodeId, ask: PrepareBatch | AcceptBatch) -> bool:
        """Whether this node casts no vote on a batch. Then the sender has been told."""
        local, routes = self._local, self._local.routes
        alive = 0 <= ask.deadline - local.steady <= config.BALLOT_LIFE_MS + config.SKEW_MS
        settled = ask.epoch == routes.epoch and not routes.pending
        if alive and settled and not local.standing.voteless and local.store.fullness < OVERFULL:
            return False
        self._outbox.send(sender, BatchAnswer(ask.rid, len(ask.keys), list(range(len(ask.keys)))))
        return True

    def _open_to(self, keys: list[bytes], ballots: list[Ballot]) -> list[Register | None]:
        """The registers that these ballots meet; None for one that is outbid, damaged or not owned."""
        outbox, peers, shift = self._outbox, self._local.routes.peers, self._local.routes.shift
        found: list[Register | None] = []
        columns = zip(hash_slots(keys), outbox.registers_of(keys), ballots, strict=True)
        for slot, kept, ballot in columns:
            partition = slot >> shift
            if kept is None or peers[partition] is None:
                found.append(None)
                continue
            register = decode_whole_register(kept) if kept else EMPTY
            if not register.value:
                register = with_floor(outbox, partition, register)
            found.append(None if ballot < register.promised else register)
        return found

    # ---- for nodes that lost their registers -----------------------------------------------

    def on_copy_registers(self, sender: NodeId, ask: CopyRegisters) -> None:
        """Send a page of the registers that the sender owns as well, once they are durable."""
        local = self._local
        shared = {
            p for p, peers in enumerate(local.routes.peers) if peers is not None and sender in peers
        }
        if not shared.issuperset(ask.partitions):
            # One of the two lacks a ring. To leave them out would say that there is nothing.
            text = f"some of these are not ours together at epoch {local.routes.epoch}"
            return self._outbox.send(sender, ReplicaRefused(ask.rid, text))
        asked = shared.intersection(ask.partitions) if ask.partitions else shared
        standing = local.standing
        if asked & standing.unheard:
            return self._outbox.send(sender, ReplicaRefused(ask.rid, RECOVERING))
        telling = asked - (standing.voteless - standing.telling)
        lost = tuple(sorted(asked - telling))
        try:
            page = self._outbox.registers(ask.after, b"", config.REGISTERS_PAGE) if telling else []
        except Unreadable:
            return self._outbox.send(sender, ReplicaRefused(ask.rid, UNREADABLE))
        rows: list[RegisterRow] = []
        damaged: list[bytes] = []
        size, last = 0, b""
        many = local.routes.ring.n >= config.MANY_OWNERS
        bare: list[Floor] = []
        for key, kept in page:
            last = key
            if local.routes.partition(key) not in telling:
                continue
            if kept is None or is_hole(kept):
                damaged.append(key)
                continue
            register = decode_register(kept)
            if register.accepted != NO_BALLOT:
                promised = register.promised if many else NO_BALLOT
                rows.append(RegisterRow(key, register.accepted, register.value, promised))
                size += len(key) + len(register.value)
                if size >= config.EXCHANGE_BYTES_TARGET:
                    break
            elif many:
                bare.append(Floor(local.routes.partition(key), register.promised))
        done = not page or (last == page[-1][0] and len(page) < config.REGISTERS_PAGE)
        assert done or last > ask.after, f"{sender} would ask for this page for ever"
        floors = [Floor(p, floor_of(self._outbox, p)) for p in sorted(telling) if done or many]
        told = tuple(floor for floor in floors + bare if floor.ballot != NO_BALLOT)
        after = b"" if done else last
        return self._outbox.ack(
            sender,
            RegistersCopied(
                rid=ask.rid,
                rows=tuple(rows),
                after=after,
                floors=told,
                lost=lost,
                damaged=tuple(damaged),
                thinned=tuple(sorted(asked & standing.telling)),
            ),
        )


def _long_before(earlier: Ballot, ballot: Ballot) -> bool:
    """Whether every round under the earlier ballot was over when this one was drawn."""
    return time_to_wall(ballot.time - earlier.time) >= config.BALLOTS_DEAD_MS
