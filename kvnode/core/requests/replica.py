"""The replica: keeps one copy of each key it owns, merges what it is sent, says what it holds.

Promises: `ReplicaWritten` leaves only after the commit; a merge never loses a version.
Never: applies a write of a key it does not own, or after its deadline.
Input: ReadReplica, WriteReplica, WriteBatch, ScanReplica.
"""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from kvnode.core.requests.pages import part_of
from kvnode.core.state.local import Local
from kvnode.core.state.modes import strong_here
from kvnode.core.state.room import DISK_FULL, record_fits
from kvnode.core.values.store import OVERFULL, Unreadable
from kvnode.core.values.versions import ABSENT, NEVER, merge_held
from kvnode.protocol.messages import (
    BatchAnswer,
    ReadReplica,
    ReplicaRead,
    ReplicaRefused,
    ReplicaSame,
    ScanReplica,
    WriteBatch,
    WriteReplica,
)
from kvnode.protocol.replication import RECOVERING, STRONG_KEY, UNREADABLE
from kvnode.protocol.ring import hash_slot, hash_slots
from kvnode.protocol.types import NodeId


class Replica:
    """This node's copies, as its peers see them."""

    def __init__(
        self,
        local: Local,
        *,
        heal: Callable[[bytes, tuple[NodeId, ...]], None],
        heal_found: Callable[[bytes], None],
    ) -> None:
        """`heal` fetches a damaged copy from all other owners; `heal_found` does so for one that a
        scan met, whoever owns its key.
        """
        self._local = local
        self._outbox = local.outbox
        self._heal = heal
        self._heal_found = heal_found

    def on_read_replica(self, sender: NodeId, ask: ReadReplica) -> None:
        """Compare digests; answer `Same`, or with the record."""
        outbox = self._outbox
        try:
            held = outbox.read(ask.key)
        except Unreadable:
            # One that heals its own copy of the key is not asked back: two would do so for ever.
            return self._damaged(sender, ask.rid, ask.key, heal=ask.digest != NEVER)
        if ask.strict and self._recovering(ask.key):
            return outbox.send(sender, ReplicaRefused(ask.rid, RECOVERING))
        volatile = outbox.volatile
        strong = strong_here(self._local, ask.key)
        if (held.digest if held is not None else ABSENT) == ask.digest and not strong:
            return outbox.reply(sender, ReplicaSame(ask.rid), volatile=volatile)
        if held is not None and self._may_be_too_old():
            return outbox.send(sender, ReplicaRefused(ask.rid, RECOVERING))
        blob = held.blob if held is not None else ABSENT
        return outbox.reply(sender, ReplicaRead(ask.rid, blob, strong), volatile=volatile)

    def on_write_replica(self, sender: NodeId, order: WriteReplica) -> None:
        """Merge a record; acknowledge when it is durable."""
        local, outbox = self._local, self._outbox
        routes = local.routes
        if order.deadline < local.steady:
            local.counters["late_writes"] += 1
            return outbox.send(sender, ReplicaRefused(order.rid, "its deadline has passed"))
        if not routes.holds(hash_slot(order.key) >> routes.shift):
            return outbox.send(
                sender, ReplicaRefused(order.rid, f"not an owner at epoch {routes.epoch}")
            )
        strong = outbox.any_registers and strong_here(local, order.key)
        if strong and order.follow:
            return outbox.send(sender, ReplicaRefused(order.rid, STRONG_KEY))
        try:
            held = outbox.read(order.key)
        except Unreadable:
            # Merging into nothing would make a copy that may lack what the damaged one held, and
            # count toward R without it. Until all other owners have told, this copy counts for
            # nothing.
            return self._damaged(sender, order.rid, order.key)
        try:
            merged = merge_held(held, order.record)
        except msgspec.MsgspecError:
            local.counters["malformed_records"] += 1
            return outbox.send(sender, ReplicaRefused(order.rid, "malformed record"))
        if local.store.fullness and not record_fits(local, order.key, order.record):
            return outbox.send(sender, ReplicaRefused(order.rid, DISK_FULL))
        if merged is not held:
            outbox.write(order.key, merged)
            if strong and merged.live_bytes:
                # Acknowledged somewhere that knew no better: kept, for other modes to read.
                local.counters["versions_beside_registers"] += 1
        if order.rid:
            outbox.confirm(sender, order.rid)
        return None

    def on_write_batch(self, sender: NodeId, order: WriteBatch) -> None:
        """Merge each record. Skip every key of which `on_write_replica` would have more to say."""
        local, outbox, routes = self._local, self._outbox, self._local.routes
        full = local.store.fullness >= OVERFULL
        if order.deadline < local.steady or order.epoch != routes.epoch or full:
            skipped = list(range(len(order.keys)))
            return outbox.send(sender, BatchAnswer(order.rid, len(skipped), skipped))
        local.store.prefetch(order.keys)
        peers, shift, skipped = routes.peers, routes.shift, []
        for place, slot in enumerate(hash_slots(order.keys)):
            key, record = order.keys[place], order.records[place]
            if peers[slot >> shift] is None or (outbox.any_registers and strong_here(local, key)):
                skipped.append(place)
                continue
            try:
                outbox.merge(key, record)
            except (Unreadable, msgspec.MsgspecError):
                skipped.append(place)
        return outbox.ack(sender, BatchAnswer(order.rid, len(order.keys), skipped))

    def _may_be_too_old(self) -> bool:
        """Whether this disk may be a copy with values that were deleted and reaped since."""
        local, standing = self._local, self._local.standing
        return (
            not standing.known and local.steady - standing.heard_at > local.settings.grace_ms // 2
        )

    def _recovering(self, key: bytes) -> bool:
        """Whether this copy may lack what this node once acknowledged."""
        routes, standing = self._local.routes, self._local.standing
        if not standing.recovering and not standing.maybe_flipped:
            return False
        partition = routes.partition(key)
        if partition in routes.taking:
            return partition in standing.maybe_flipped
        return not standing.counts(partition)

    def _damaged(self, sender: NodeId, rid: int, key: bytes, *, heal: bool = True) -> None:
        local = self._local
        local.counters["unreadable"] += 1
        peers = local.routes.peers[local.routes.partition(key)]
        if heal and peers is not None:
            self._heal(key, peers)
        self._outbox.send(sender, ReplicaRefused(rid, UNREADABLE))

    def on_scan_replica(self, sender: NodeId, ask: ScanReplica) -> None:
        """One page of what is held, in byte order."""
        try:
            part = part_of(self._local, ask)
        except Unreadable as error:
            for key in error.args:
                self._heal_found(key)
            return self._outbox.send(sender, ReplicaRefused(ask.rid, UNREADABLE))
        if part is None:
            return self._outbox.send(sender, ReplicaRefused(ask.rid, RECOVERING))
        return self._outbox.reply(sender, part[0], volatile=part[1])
