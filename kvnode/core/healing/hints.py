"""Hinted handoff: writes that an owner could not take are kept for it here, and delivered later.

Promises: an acknowledged hint stays until its owner, or after hours a majority of the owners, holds
it durably (`__init__.py` names the three exceptions); it is delivered as the merge of all records
that came for its key; hints take a bounded amount of memory and disk. Never: lets a client's write
fail for want of room: the hint is refused, and the partition is noted as differing. Input: KeepHint,
ReadHint, ReplicaWritten and ReplicaRefused of deliveries, orders of operators, ticks.

    coordinator ─ KeepHint ─► fallback ─ commit ─► HintKept      a vote for W, in mode `eventual` only
    fallback ─ WriteReplica ─► owner                             once it can be reached, at a limited rate
    owner ─ ReplicaWritten ─► fallback                           drops the hint, unless it has grown since

See Dynamo §4.6. To a reader, a fallback's record of a key is the merge of its hints for it
(docs/internals/healing.md "Hints").
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Collection

import msgspec

from kvnode import config
from kvnode.core.healing.hintqueue import HintQueue, Sent
from kvnode.core.healing.hintstore import HintStore
from kvnode.core.state.budget import Background
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.dispatch import Handled, from_client, from_node
from kvnode.core.state.local import Local
from kvnode.core.state.ringchange import RingChange, RingStage, ring_hook
from kvnode.core.values.store import Hint, Unreadable
from kvnode.core.values.versions import NO_ACTOR, Held, merge_held
from kvnode.protocol import events, refusals
from kvnode.protocol.messages import (
    DeliverHints,
    Done,
    DropHints,
    HintKept,
    HintsFor,
    KeepHint,
    ReadHint,
    ReplicaRead,
    ReplicaRefused,
    WriteReplica,
)
from kvnode.protocol.orders import HINTS_THROTTLE
from kvnode.protocol.ring import majority
from kvnode.protocol.types import Address, Millis, NodeId


class Hints:
    """The hints that this node keeps for others."""

    def __init__(
        self,
        local: Local,
        *,
        missed: Callable[[int, NodeId], None],
        heal: Callable[[bytes], None],
    ) -> None:
        """`missed` is told of each owner that missed a write of a partition while no node keeps a
        hint for it. `heal` mends this node's own copy of a key, which is damaged.
        """
        self._local = local
        self._missed = missed
        self._heal = heal
        self._outbox = local.outbox
        self.kept = HintStore(local)
        self._rids = local.questions.asker(
            from_node(ReplicaRefused, self._on_refused), written=self._on_written
        )
        self._sent: dict[int, Sent] = {}
        """Request id -> a hint on its way. Invariant: each has a place in `_overdue`."""
        self._overdue: deque[tuple[Millis, int]] = deque()
        """When the hints that were sent are sent again, and their request ids. Those that arrived
        are among them."""
        self._per_s = local.settings.hints_per_s
        self._ticked: Millis = 0.0
        self._pass_on(
            range(local.routes.ring.q)
        )  # a crash may have come between a ring and what follows from it

    def rows_for_clients(self) -> tuple[Handled, ...]:
        """The messages of clients, and their handlers."""
        return (
            from_client(DeliverHints, self.on_deliver),
            from_client(DropHints, self.on_drop),
        )

    def rows_for_nodes(self) -> tuple[Handled, ...]:
        """The messages of members, and their handlers."""
        return (
            from_node(KeepHint, self.on_keep_hint),
            from_node(ReadHint, self.on_read_hint),
        )

    # ---- keeping ---------------------------------------------------------------------------

    def keep(self, owner: NodeId, key: bytes, held: Held, since: int = 0) -> bool:
        """Keep a record for an owner. False if there is no room: the owner has missed the write.

        since: when another node began to keep it. Raises `msgspec.MsgspecError` if the merge is too
        large.
        """
        if self.kept.keep(owner, key, held, since):
            return True
        self.miss(self._local.routes.partition(key), owner)
        return False

    def miss(self, partition: int, owner: NodeId) -> None:
        """An owner missed a write, and no node keeps a hint for it: only an exchange can bring it."""
        self._local.counters["hints_missed"] += 1
        self._missed(partition, owner)

    def on_lost(self) -> None:
        """This disk is a copy from the past: drop the hints that are older than the grace.

        They may have been delivered since, deleted, and their tombstones reaped.
        """
        local = self._local
        last = local.steady - local.settings.grace_ms
        old = [of for of in self.kept if self.kept.of[of[0]].hints[of[1]].since <= last]
        for owner, key in old:
            self.kept.drop(owner, key)
            self.miss(local.routes.partition(key), owner)
        if old:
            local.event(events.HINTS_OUTDATED(hints=len(old)))

    def _tell_of_lost(self) -> None:
        """Report damaged hints. If their writes are anywhere, they are on the other owners, and
        only an exchange can bring them.
        """
        routes, lost = self._local.routes, self.kept.lost
        for owner, key in lost:
            if owner in routes.holders(routes.partition(key)):
                self.miss(routes.partition(key), owner)
        owners = ", ".join(sorted({owner for owner, _ in lost}))
        self._local.event(events.HINTS_DAMAGED(hints=len(lost), owners=owners))
        lost.clear()

    def record(self, key: bytes) -> Held | None:
        """What this node keeps of a key that it does not own: the merge of its hints."""
        routes = self._local.routes
        return self.kept.record(key, routes.holders(routes.partition(key)))

    def forget_actor(self, key: bytes) -> None:
        """A version of this key was minted that no hint has yet. Only the hints that get it may lend
        their actor to the next one: the others may stay longer, and a receipt for what is minted over
        them would cover a version that its writer never saw.
        """
        for kept in self.kept.of.values():
            hint = kept.hints.get(key)
            if hint is not None:
                held = msgspec.structs.replace(hint.held, actor=NO_ACTOR)
                kept.hints[key] = Hint(held, hint.since)

    @ring_hook(RingStage.HINTS)
    def on_ring(self, change: RingChange) -> None:
        """Hints follow their partitions."""
        self._pass_on(change.partitions)

    def _pass_on(self, changed: Collection[int]) -> None:
        """Some partitions have other owners now: hints for an owner that lost its place are kept for
        all present owners instead.

        They are kept even if there is no room, because they were acknowledged.
        """
        routes = self._local.routes
        for owner, key in self.kept:
            partition = routes.partition(key)
            if partition in changed and owner not in routes.holders(partition):
                self.kept.pass_on(owner, key, routes.owners[partition])

    # ---- what arrives ----------------------------------------------------------------------

    def on_keep_hint(self, sender: NodeId, order: KeepHint) -> None:
        """Keep a record for an owner that a coordinator could not reach."""
        local, outbox = self._local, self._outbox
        if order.deadline < local.steady:
            return outbox.send(sender, ReplicaRefused(order.rid, refusals.DEADLINE_PASSED))
        if local.standing.restoring and not order.since:
            return outbox.send(sender, ReplicaRefused(order.rid, refusals.RESTORING))
        outside = local.routes.ring.member(order.owner) is None or local.me in local.routes.leaving
        if order.owner == local.me or outside:
            return outbox.send(sender, ReplicaRefused(order.rid, refusals.HINT_FOR_NOBODY))
        try:
            held, mine = merge_held(None, order.record), self.record(order.key)
            if not held.record():
                raise msgspec.DecodeError("a record without a version")
            if order.since and mine is not None and merge_held(mine, order.record) is mine:
                return outbox.send(sender, ReplicaRefused(order.rid, refusals.HINT_DUPLICATE))
            kept = self.keep(order.owner, order.key, held, order.since)
        except msgspec.MsgspecError:
            local.counters["malformed_records"] += 1
            return outbox.send(sender, ReplicaRefused(order.rid, refusals.MALFORMED))
        if not kept:
            return outbox.send(sender, ReplicaRefused(order.rid, refusals.HINTS_FULL))
        assert order.key in self.kept.of[order.owner].hints, (
            f"{order.key!r} is acknowledged, and gone"
        )
        # A node that hands a hint over treats this answer like a delivery.
        if order.since:
            return outbox.confirm(sender, order.rid)
        return outbox.ack(sender, HintKept(order.rid))

    def on_read_hint(self, sender: NodeId, ask: ReadHint) -> None:
        """Say what is kept of a key for its owners."""
        if self._local.standing.restoring:
            self._outbox.send(sender, ReplicaRefused(ask.rid, refusals.RESTORING))
            return
        held = self.record(ask.key)
        # An ack, because the hint may not be durable yet.
        self._outbox.ack(sender, ReplicaRead(ask.rid, held.blob if held is not None else b""))

    def _on_written(self, sender: NodeId, rid: int) -> None:
        """An owner holds a hint durably, or another node keeps it."""
        sent = self._sent.get(rid)
        if sent is None or sent.to != sender:
            return self._local.ignore("replica_written")
        del self._sent[rid]
        kept = self._landed(sent)
        hint = kept.hints.get(sent.key)
        if hint is None:
            return None
        if hint.held.digest != sent.digest:
            return kept.queue.append(sent.key)  # more came for it while this was on its way
        if sent.handed:
            return self._arrived(sent)
        if sent.to != sent.owner:
            return self._spread(sent.owner, sent.key, sent.to)
        kept.delivered += 1
        kept.window_count += 1
        self._local.counters["hints_delivered"] += 1
        self._arrived(sent)
        if not kept.hints:
            self._local.event(events.HINTS_DELIVERED(node=sent.owner, hints=kept.delivered))
        return None

    def _spread(self, owner: NodeId, key: bytes, other: NodeId) -> None:
        """One more of the other owners holds a hint, whose own owner has been away for too long.

        It is dropped once most owners hold it. Each of them may have had the record already, and
        then it is in no more places than before.
        """
        routes, kept = self._local.routes, self.kept.of[owner]
        partition = routes.partition(key)
        owners = frozenset(routes.sides(partition)[-1])  # others may have owned it before
        have = kept.spread[key] = owners & (kept.spread.get(key, frozenset()) | {other})
        if len(have) >= majority(len(owners)):
            self.kept.drop(owner, key)
            self.miss(partition, owner)
        else:
            kept.queue.append(key)

    def _arrived(self, sent: Sent) -> None:
        """A hint is durable on an owner: drop it.

        But if that owner is about to give its place to another node, keep it for that node: it may
        have copied the partition before this record arrived.
        """
        routes, kept = self._local.routes, self.kept.of[sent.owner]
        partition = routes.partition(sent.key)
        step = routes.pending.get(partition)
        takers = routes.takers(partition) if step is not None and step.lost == sent.to else ()
        self.kept.pass_on(sent.owner, sent.key, takers)
        if sent.key in kept.hints:
            kept.queue.append(sent.key)
            kept.wait_until = self._local.now + config.HINT_RETRY_MS

    def _on_refused(self, sender: NodeId, refused: ReplicaRefused) -> None:
        """An owner would not take a hint."""
        sent = self._sent.get(refused.rid)
        if sent is None or sent.to != sender:
            return self._local.ignore("replica_refused")
        return self._back(refused.rid)

    def _landed(self, sent: Sent) -> HintQueue:
        """A hint is not on its way any more, whether it arrived or not."""
        kept = self.kept.of[sent.owner]
        assert kept.in_flight > 0, f"no hint for {sent.owner} was on its way"
        kept.in_flight -= 1
        return kept

    def _back(self, rid: int) -> None:
        """A hint did not arrive: queue it again."""
        sent = self._sent.pop(rid, None)
        if sent is None:
            return
        kept = self._landed(sent)
        kept.wait_until = self._local.now + config.HINT_RETRY_MS
        if sent.key in kept.hints:
            kept.queue.append(sent.key)

    def on_peer_lost(self, peer: NodeId) -> None:
        """Hints on their way to this peer did not arrive."""
        for rid in [rid for rid, sent in self._sent.items() if sent.to == peer]:
            self._back(rid)

    # ---- delivering ------------------------------------------------------------------------

    @property
    def wake_at(self) -> Millis:
        """At once while a hint is on its way, or may be sent."""
        if self._sent:
            return AT_ONCE
        if not self.kept.of:
            return NO_TIMER
        waits = (k.wait_until for o, k in self.kept.of.items() if k.queue and self._reachable(o))
        return min(waits, default=NO_TIMER)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        self.kept.check_invariants()
        in_flight = sum(kept.in_flight for kept in self.kept.of.values())
        assert in_flight == len(self._sent), f"{len(self._sent)} are on their way, not {in_flight}"
        if self._sent:
            # Both are in the order of sending, so the first ones tell of all.
            first = next(iter(self._sent.values()))
            assert self._overdue and self._overdue[0][1] <= next(iter(self._sent)), (
                f"if {first.to} does not answer, its hint of {first.key!r} is never sent again"
            )

    @property
    def busy(self) -> bool:
        """Nothing here keeps a client waiting."""
        return False

    def _reachable(self, owner: NodeId) -> bool:
        leaves = self._local.me in self._local.routes.leaving  # then its hints go to other nodes
        return self._serves(owner) or leaves or self._aged(owner)

    def _serves(self, owner: NodeId) -> bool:
        """Reads cannot get a value from an owner that is slower than their deadline, so its hints stay here."""
        return self._local.peers.answers_within(owner, config.FRONT_TIMEOUT_MS)

    def _aged(self, owner: NodeId) -> bool:
        """Whether the oldest hint for an owner has waited longer than hints should."""
        kept = self.kept.of[owner]
        return (
            bool(kept.hints) and self._local.steady - kept.oldest > self._local.settings.hint_age_ms
        )

    def on_tick(self, now: Millis) -> None:
        """Send the hints that may be sent, and those again that were not answered."""
        passed, self._ticked = min(now - self._ticked, 1_000.0), now
        if self.kept.lost:
            self._tell_of_lost()
        while self._overdue and self._overdue[0][0] <= now:
            self._back(self._overdue.popleft()[1])
        if not self._local.standing.known:
            return  # this disk may be a copy from the past, with hints that were delivered since
        for owner, kept in self.kept.of.items():
            kept.measure(now)
            if kept.queue and kept.wait_until <= now and self._reachable(owner):
                # A late tick may send more at once, up to what a tenth of a second allows.
                kept.allowance = min(
                    kept.allowance + self._per_s * passed / 1_000, 1 + self._per_s / 10
                )
                if kept.allowance >= 1 and self._local.budget.admits(Background.HINTS):
                    self._deliver(owner, kept, now)
                if kept.queue and kept.allowance < 1:
                    self._local.limits.note_held(HINTS_THROTTLE, now)

    def _deliver(self, owner: NodeId, kept: HintQueue, now: Millis) -> None:
        local = self._local
        under_way = sum(sent.size for sent in self._sent.values() if sent.owner == owner)
        room = config.BACKGROUND_BYTES_MAX - under_way
        while kept.queue and kept.allowance >= 1 and kept.in_flight < config.HINTS_IN_FLIGHT:
            if room <= 0:
                return
            key = kept.queue.popleft()
            hint = kept.hints.get(key)
            if hint is None:
                continue
            size = len(hint.held.blob)
            room -= size
            to, handed = self._target(owner, key, hint), False
            if to is None and local.me in local.routes.leaving:
                to, handed = self._stand_in(key), True
            mine = to == local.me
            if mine and self._take_over(owner, key):
                kept.allowance -= 1  # or one turn would take in all hints of hours
                continue
            if mine or to is None:
                kept.queue.append(key)
                kept.wait_until = now + config.HINT_RETRY_MS
                return
            kept.allowance -= 1
            kept.in_flight += 1
            rid = self._rids.next()
            self._sent[rid] = Sent(
                owner=owner, to=to, key=key, digest=hint.held.digest, size=size, handed=handed
            )
            self._overdue.append((now + config.HINT_RETRY_MS, rid))
            epoch, blob, until = local.routes.epoch_of(key), hint.held.blob, local.until(to)
            if handed:
                self._outbox.send(
                    to,
                    KeepHint(
                        rid=rid,
                        epoch=epoch,
                        owner=owner,
                        key=key,
                        record=blob,
                        deadline=until,
                        since=hint.since,
                    ),
                )
            else:
                self._outbox.send(
                    to, WriteReplica(rid=rid, epoch=epoch, key=key, record=blob, deadline=until)
                )

    def _stand_in(self, key: bytes) -> NodeId | None:
        """Another node that may keep a hint in place of this one, which leaves the cluster."""
        routes, avoided = self._local.routes, self._local.peers.avoided
        others = [f for f in routes.fallbacks(routes.partition(key)) if f not in avoided]
        return self._local.rng.choice(others) if others else None

    def _take_over(self, owner: NodeId, key: bytes) -> bool:
        """This node owns the key as well: merge the hint into its own copy. False if that is
        damaged, and has to be healed first.
        """
        if owner == self._local.me and self.kept.pass_on(owner, key, (owner,)):
            return True
        try:
            self._outbox.merge(key, self.kept.of[owner].hints[key].held.blob)
        except msgspec.ValidationError:
            return False  # too many siblings: some must be resolved first
        except Unreadable:
            self._heal(key)
            return False
        self._spread(owner, key, self._local.me)
        return True

    def _target(self, owner: NodeId, key: bytes, hint: Hint) -> NodeId | None:
        """The node that gets a hint now: its owner, or another one if the owner has been away for
        too long. None: wait.
        """
        local = self._local
        partition = local.routes.partition(key)
        if owner in local.routes.holders(partition):
            if self._serves(owner):
                return owner
            if local.steady - hint.since <= local.settings.hint_age_ms:
                return None
        have = self.kept.of[owner].spread.get(key, ())
        others = [o for o in local.routes.sides(partition)[-1] if o != owner and o not in have]
        if local.me in others:
            return local.me
        ranked = local.peers.ranked(tuple(others))
        return next((o for o in ranked if o not in local.peers.avoided), None)

    @property
    def in_flight(self) -> int:
        """Hints on their way."""
        return len(self._sent)

    # ---- what operators ask ----------------------------------------------------------------

    def views(self) -> tuple[HintsFor, ...]:
        """What is kept for each owner, for a report."""
        kept = sorted(self.kept.of.items())
        return tuple(k.view(owner, reachable=self._serves(owner)) for owner, k in kept if k.hints)

    def on_deliver(self, client: Address, ask: DeliverHints) -> None:
        """An operator orders hints to be delivered now, for one owner or for all."""
        count = 0
        for owner, kept in self.kept.of.items():
            if not ask.owner or ask.owner == owner:
                count += len(kept.hints)
                kept.wait_until = 0
                if owner not in self._local.peers.suspected:
                    self._local.peers.clear(owner)
                    self._local.peers.sick.pop(owner, None)
        self._outbox.send(client, Done(ask.rid, count))

    def on_drop(self, client: Address, ask: DropHints) -> None:
        """An operator drops the hints for an owner."""
        kept = self.kept.of.get(NodeId(ask.owner))
        keys = list(kept.hints) if kept is not None else []
        for key in keys:
            self.kept.drop(NodeId(ask.owner), key)
            self.miss(self._local.routes.partition(key), NodeId(ask.owner))
        if keys:
            self._local.event(events.HINTS_DROPPED(hints=len(keys), node=ask.owner))
        self._outbox.ack(client, Done(ask.rid, len(keys)))

    def set_limit(self, per_s: int) -> None:
        """Set how many hints a second are delivered to each owner."""
        self._per_s = per_s
