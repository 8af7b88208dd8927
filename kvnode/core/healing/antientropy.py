"""Anti-entropy: two owners of a partition compare their hash trees, and send each other what
differs.

Promises: when an exchange is done, both sides durably hold everything that either side held when it
began. Its cost follows the difference, not the data. Never: reads data that is alike; has more than
one message of an exchange under way. Input: TreeCompared, KeysCompared, ReplicaWritten,
ReplicaRefused, lost peers, ticks. The other side is `responder.py`.

Theory. Writes reach every owner that is up, and hints reach the others later. What is left are the
copies that nobody knows to be missing: a coordinator was killed half-way, a hint was lost with its
disk, a file was put back. Two owners find them by comparing the roots of their trees. If the roots
are equal, so is everything below, and 12 bytes have proven it for a million keys.

    step       question                      answer                          then
    root       CompareTree, one hash         TreeCompared, hashes of the     equal: done
    branches   ...of the parts that differ   parts of each part that differs down to single leaves
    keys       CompareKeys, key and digest   KeysCompared: records that I    merge those records
                                             lack, keys that you want
    records    WriteReplica, one a key       ReplicaWritten                  the next leaves, or done
    done       ExchangeDone

Each question has a number (`step` in the messages), and only the answer to the last one counts, once:
an answer that comes twice, late, or before its question must not end an exchange early.

Registers are compared too, but never merged: an exchange reports each one that differs to
`catchup.py`, on the side with the later ballot, and goes on as if it were alike.

Warning. "Both sides hold the same" licenses others to forget: tombstones are reaped and pasts are
pruned because of it. So an exchange that could not take in a record must fail, never end.

`schedule.py` decides when exchanges begin, and with which owner. See Dynamo §4.7.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import accumulate

import msgspec

from kvnode import config
from kvnode.core.healing.agreement import Agreement
from kvnode.core.healing.catchup import CatchUp
from kvnode.core.healing.exchange import PREFIX_BYTES, Exchange, Pair, Totals
from kvnode.core.healing.leaflist import leaf_list, split_leaves
from kvnode.core.healing.throttle import Throttle
from kvnode.core.state.budget import Background
from kvnode.core.state.deadlines import AT_ONCE, NO_TIMER
from kvnode.core.state.dispatch import Handled, from_node
from kvnode.core.state.local import Local
from kvnode.core.state.ringchange import RingChange, RingStage, ring_hook
from kvnode.core.state.room import record_fits
from kvnode.core.values.hashtree import FAN_OUT, Span, span_of
from kvnode.core.values.store import Unreadable
from kvnode.core.values.versions import Held
from kvnode.protocol import events, refusals
from kvnode.protocol.messages import (
    CompareKeys,
    CompareTree,
    ExchangeDone,
    ExchangeView,
    KeysCompared,
    ReplicaRefused,
    Row,
    SpanHash,
    TreeCompared,
    WriteReplica,
)
from kvnode.protocol.orders import REPAIR_THROTTLE
from kvnode.protocol.refusals import BUSY
from kvnode.protocol.repair import CATCH_UP_PROTOCOL
from kvnode.protocol.types import Millis, NodeId, WallMillis

SPARSE = 4
"""If at most this many of sixteen leaves hold anything, their keys are sent at once: they take fewer
bytes than the hashes of the leaves."""


class AntiEntropy:
    """The exchanges that this node began."""

    def __init__(
        self,
        local: Local,
        heal: Callable[[bytes, tuple[NodeId, ...]], None],
        *,
        on_exchanged: Callable[[Pair, Millis, bool], None],
        on_failed: Callable[[Pair, str], None],
        on_busy: Callable[[Pair], None],
        on_register: Callable[[bytes], None],
    ) -> None:
        """`on_exchanged` is told of each finished exchange: when it began, and whether both sides
        hold the same now, registers too. `on_failed` is told of each exchange that was given up,
        and why. `on_busy` is told of each one that was put off, because the other side was
        exchanging the partition with another owner. `on_register` is told of each register that
        differs between the two sides, and needs a round.
        """
        self._local = local
        self._outbox = local.outbox
        self._heal = heal
        self._on_exchanged = on_exchanged
        self._on_failed = on_failed
        self._on_busy = on_busy
        self._on_register = on_register
        self._rids = local.questions.asker(
            from_node(ReplicaRefused, self._on_refused), written=self._on_written
        )
        self._active: dict[int, Exchange] = {}
        """Request id -> exchange. Invariant: never two of one partition."""
        self._writing: dict[int, Exchange] = {}
        """Request id of a record -> the exchange that waits for it. Invariant: it is in `_active`,
        and has the id in `writing`."""
        self._throttle = Throttle(local.settings.repair_bytes_per_s)
        self.catch_up = CatchUp(local, self._throttle, on_register)
        self.finished: dict[Pair, WallMillis] = {}
        """Partition and owner -> when their last finished exchange began, by our wall clock."""
        self.agreement = Agreement(local)
        self.totals = Totals()

    def rows_for_nodes(self) -> tuple[Handled, ...]:
        """The messages of members, and their handlers."""
        return (
            from_node(TreeCompared, self.on_tree_compared),
            from_node(KeysCompared, self.on_keys_compared),
        )

    # ---- beginning -------------------------------------------------------------------------

    def begin(self, pair: Pair) -> None:
        """Begin an exchange of a partition with another owner."""
        local = self._local
        partition, peer = pair
        assert not self.exchanging(partition)  # the second one would send everything once more
        rid = self._rids.next()
        exchange = Exchange(
            rid=rid,
            partition=partition,
            peer=peer,
            began=local.proven_wall,
            due=0.0,
            since=local.now,
        )
        self._active[rid] = exchange
        root = span_of(partition, local.routes.ring.q)
        exchange.nodes_compared += 1
        known = local.store.tree.hash(root)[:PREFIX_BYTES]
        exchange.tracer.begin(root, known)
        self._compare(exchange, (SpanHash(root.start, root.size, known),))

    def _compare(self, exchange: Exchange, spans: tuple[SpanHash, ...]) -> None:
        self._wait(exchange)
        # An ack, because what this turn wrote gets into the tree with its commit.
        exchange.question += 1
        exchange.awaits = TreeCompared
        exchange.compared = {Span(span.start, span.size) for span in spans}
        ask = CompareTree(
            rid=exchange.rid,
            step=exchange.question,
            epoch=self._epoch(exchange),
            partition=exchange.partition,
            spans=spans,
        )
        exchange.bytes_sent += sum(8 + len(span.hash) for span in spans)
        self._outbox.ack(exchange.peer, ask)

    def _epoch(self, exchange: Exchange) -> int:
        return self._local.routes.since[exchange.partition]

    def _wait(self, exchange: Exchange) -> None:
        exchange.due = self._local.now + config.EXCHANGE_STEP_MS

    # ---- the side that began ---------------------------------------------------------------

    def _mine(self, sender: NodeId, told: TreeCompared | KeysCompared) -> Exchange | None:
        """The exchange whose question this answers: each is answered once."""
        exchange = self._active.get(told.rid)
        if (
            exchange is None
            or exchange.peer != sender
            or exchange.question != told.step
            or exchange.awaits is not type(told)
        ):
            self._local.ignore("exchange")
            return None
        exchange.awaits = None
        assert not exchange.writing, (
            f"{exchange.peer} was asked before it had confirmed all records"
        )
        return exchange

    def on_tree_compared(self, sender: NodeId, told: TreeCompared) -> None:
        """The other side says where its tree differs: compare deeper, or compare keys."""
        exchange = self._mine(sender, told)
        if exchange is None:
            return None
        tree = self._local.store.tree
        root = span_of(exchange.partition, self._local.routes.ring.q)
        for branches in told.differing:
            span = Span(branches.start, branches.size)
            # A span that was not asked for, or comes twice, would make this go on for ever.
            parts = span.parts() if span in exchange.compared and span.is_branch_of(root) else []
            exchange.compared.discard(span)
            if not parts or len(branches.hashes) != PREFIX_BYTES * len(parts):
                return self._fail(exchange, "malformed answer")
            exchange.nodes_compared += len(parts)
            exchange.bytes_sent += len(branches.hashes)
            ours = [tree.hash(part)[:PREFIX_BYTES] for part in parts]
            exchange.tracer.compared(span, ours, branches.hashes)
            for i, part in enumerate(parts):
                theirs = branches.hashes[i * PREFIX_BYTES : (i + 1) * PREFIX_BYTES]
                if ours[i] != theirs:
                    few = part.size == 1 or (
                        part.size <= FAN_OUT and len(tree.held_in(part)) <= SPARSE
                    )
                    (exchange.leaves if few else exchange.spans).append(part)
        return self._go_on(exchange)

    def _go_on(self, exchange: Exchange) -> None:
        """Take the next step, as soon as the throttle and the budget allow it."""
        self._throttle.spend(exchange.bytes_sent - exchange.charged)
        exchange.charged = exchange.bytes_sent
        if self._may_step(exchange):
            return self._step(exchange)
        exchange.parked = True
        return self._wait(exchange)

    def _may_step(self, exchange: Exchange) -> bool:
        local = self._local
        if not self._throttle.allows(local.now):
            local.limits.note_held(REPAIR_THROTTLE, local.now)
            return False
        if not (exchange.spans or exchange.leaves or exchange.again or exchange.until):
            return True  # only its end is left
        if exchange.partition in local.standing.recovering:
            return local.budget.admits(Background.REFILL)
        if local.routes.peers[exchange.partition] is None:
            return local.budget.admits(Background.MOVE)
        return local.budget.admits(Background.REPAIR)

    def _step(self, exchange: Exchange) -> None:
        """Choose the next step: keys of leaves first, so that little has to be remembered; then
        deeper branches; then the end.
        """
        exchange.full = exchange.again
        exchange.repeats = exchange.repeats + 1 if exchange.again else 0
        if exchange.repeats > config.EXCHANGE_REPEATS_MAX:
            return self._fail(exchange, f"the same keys differed {exchange.repeats} times")
        if exchange.again or exchange.until:
            if not exchange.again:
                exchange.after = exchange.until
            exchange.again, exchange.until = False, b""
            exchange.leaves[:0] = exchange.asked
            return self._compare_keys(exchange)
        exchange.after = b""
        if len(exchange.leaves) >= config.EXCHANGE_SPANS or (
            exchange.leaves and not exchange.spans
        ):
            return self._compare_keys(exchange)
        if exchange.spans:
            exchange.step = "leaves" if exchange.spans[-1].size <= 16 else "branches"
            deeper, exchange.spans = (
                exchange.spans[-config.EXCHANGE_SPANS :],
                exchange.spans[: -config.EXCHANGE_SPANS],
            )
            return self._compare(
                exchange, tuple(SpanHash(span.start, span.size, b"") for span in deeper)
            )
        return self._done(exchange)

    def _compare_keys(self, exchange: Exchange) -> None:
        """Tell the other side what this node holds in the next leaves."""
        exchange.step = "keys"
        sizes = accumulate(span.size for span in exchange.leaves[: config.EXCHANGE_SPANS])
        leaves = exchange.leaves[: sum(size <= config.EXCHANGE_LEAVES for size in sizes)]
        try:
            listed = leaf_list(self._local.store, leaves, exchange.after)
        except Unreadable:
            return self._fail(exchange, "the keys of a leaf cannot be read here")
        _, exchange.leaves = split_leaves(exchange.leaves, sum(span.size for span in listed.spans))
        exchange.asked, exchange.until = listed.spans, listed.until
        exchange.registers = exchange.registers or bool(listed.registers)
        exchange.keys_compared += len(listed.dots) + len(listed.registers)
        exchange.bytes_sent += listed.size
        self._wait(exchange)
        exchange.question += 1
        exchange.awaits = KeysCompared
        ask = CompareKeys(
            rid=exchange.rid,
            step=exchange.question,
            epoch=self._epoch(exchange),
            partition=exchange.partition,
            spans=exchange.asked,
            dots=tuple(listed.dots),
            full=exchange.full,
            registers=tuple(listed.registers),
            after=exchange.after,
            until=exchange.until,
            catches_up=self._catches_up(exchange.partition),
        )
        return self._outbox.ack(exchange.peer, ask)

    def _catches_up(self, partition: int) -> bool:
        """Whether registers of this partition may be sent and taken without a round."""
        local = self._local
        return local.protocol >= CATCH_UP_PROTOCOL and self.catch_up.is_settled(partition)

    def on_keys_compared(self, sender: NodeId, told: KeysCompared) -> None:
        """The other side says which keys differ: merge what we lack, send what it wants."""
        exchange = self._mine(sender, told)
        if exchange is None:
            return
        exchange.step = "records"
        exchange.again = told.again
        if told.only_leaves and not (exchange.after or exchange.until):
            compared, rest = split_leaves(exchange.asked, told.only_leaves)
            exchange.asked = tuple(compared)
            exchange.leaves[:0] = rest
        wanted = set(told.wanted)
        exchange.keys_compared += sum(
            row.key not in wanted for row in told.rows
        )  # those we did not list
        exchange.bytes_sent += sum(len(row.key) + len(row.record) for row in told.rows)
        received = {}
        for row in told.rows:
            merged = self._take_in(exchange, row)
            if merged is not None:
                received[row.key] = merged.blob == row.record
        exchange.registers = exchange.registers or bool(told.registers)
        if self._local.standing.votes(exchange.partition):
            self._repair_registers(exchange, told.registers[told.offered :])
            for key in told.registers:
                exchange.tracer.differed(key, "register")
        self._ship(exchange, told.wanted, received)
        if not exchange.writing:
            self._outbox.when_durable(self._on_taken_in, exchange.rid)

    def _repair_registers(self, exchange: Exchange, keys: tuple[bytes, ...]) -> None:
        if self._catches_up(exchange.partition):
            self.catch_up.offer((exchange.partition, exchange.peer), keys)
        else:
            for key in keys:
                self._on_register(key)

    def _on_taken_in(self, rid: int) -> None:
        """What an exchange brought is durable here, and in our tree."""
        exchange = self._active.get(rid)
        if exchange is not None:
            self._go_on(exchange)

    def _take_in(self, exchange: Exchange, row: Row) -> Held | None:
        """Merge a record of the other side, and return the result. None if it was skipped."""
        local = self._local
        if local.routes.partition(row.key) != exchange.partition:
            local.ignore("exchange_row")
            return None
        try:
            if not record_fits(local, row.key, row.record):
                exchange.skipped += 1
                return None
            merged = self._outbox.merge(row.key, row.record)
        except msgspec.MsgspecError:
            local.counters["malformed_records"] += 1
            exchange.skipped += 1
            return None
        except Unreadable:
            # This node may be about to own the partition, or may have owned it.
            self._heal(row.key, local.routes.other_owners(exchange.partition))
            exchange.skipped += 1
            return None
        exchange.keys_repaired += 1
        exchange.tracer.differed(row.key, "received")
        return merged

    def _ship(
        self, exchange: Exchange, wanted: tuple[bytes, ...], received: dict[bytes, bool]
    ) -> None:
        """received: key -> whether the other side already holds what its merge here gave."""
        local = self._local
        until = local.until(exchange.peer)
        size = 0
        for key in wanted:
            if received.get(key) or local.routes.partition(key) != exchange.partition:
                continue
            if size >= config.EXCHANGE_BYTES_TARGET:
                exchange.again = True  # the rest will show as a difference once more
                break
            try:
                held = self._outbox.read(key)
            except Unreadable:
                held = None
            if held is None:
                continue
            rid = self._rids.next()
            exchange.writing.add(rid)
            self._writing[rid] = exchange
            size += len(key) + len(held.blob)
            exchange.keys_repaired += key not in received
            exchange.tracer.differed(key, "sent")
            # An ack, because the record may not be durable here yet.
            self._outbox.ack(
                exchange.peer,
                WriteReplica(
                    rid=rid, epoch=self._epoch(exchange), key=key, record=held.blob, deadline=until
                ),
            )
        exchange.bytes_sent += size
        self._wait(exchange)

    def _on_written(self, sender: NodeId, rid: int) -> None:
        """The other side holds a record durably."""
        exchange = self._writing.get(rid)
        if exchange is None or exchange.peer != sender:
            return self._local.ignore("replica_written")
        assert rid in exchange.writing, f"{exchange.peer} confirms what nobody waits for"
        del self._writing[rid]
        exchange.writing.discard(rid)
        self._wait(exchange)
        if not exchange.writing and exchange.rid in self._active:
            return self._go_on(exchange)
        return None

    def _on_refused(self, sender: NodeId, refused: ReplicaRefused) -> None:
        """The other side refused: it is busy, or cannot answer."""
        exchange = self._writing.get(refused.rid) or self._active.get(refused.rid)
        if exchange is None or exchange.peer != sender:
            return self._local.ignore("replica_refused")
        if refused.reason == BUSY and exchange.nodes_compared == 1:
            del self._active[exchange.rid]
            self.totals.bytes_sent += exchange.bytes_sent
            self._on_busy((exchange.partition, exchange.peer))
        else:
            self._fail(exchange, refusals.sentence_of(refused.reason))
        return None

    def _done(self, exchange: Exchange) -> None:
        """Both sides hold the same. The exchange counts once what this node merged is durable."""
        if exchange.skipped:
            return self._fail(exchange, f"{exchange.skipped} of its records could not be stored")
        exchange.step = "done"
        self._wait(exchange)
        over = ExchangeDone(exchange.rid, self._epoch(exchange), exchange.partition)
        self._outbox.when_durable(self._on_done, exchange.rid)
        self._outbox.ack(exchange.peer, over)
        return None

    def _finish(self, exchange: Exchange) -> None:
        # Tombstones are reaped because of this: nothing may be missing on either side.
        assert not exchange.writing and not exchange.skipped
        del self._active[exchange.rid]
        self.totals.add(exchange)
        self.totals.exchanges += 1
        if exchange.keys_repaired:
            self._local.event(
                events.PARTITION_REPAIRED(
                    partition=exchange.partition,
                    node=exchange.peer,
                    repaired=exchange.keys_repaired,
                    compared=exchange.keys_compared,
                    sent=exchange.bytes_sent,
                )
            )
        self._record(exchange, "")
        self.note(
            (exchange.partition, exchange.peer),
            exchange.began,
            exchange.since,
            alike=not exchange.registers,
        )

    def _fail(self, exchange: Exchange, why: str) -> None:
        if self._active.pop(exchange.rid, None) is None:
            return
        for rid in exchange.writing:
            assert self._writing[rid] is exchange, f"record {rid} was sent in another exchange"
            del self._writing[rid]
        self.totals.add(exchange)
        self.totals.failed += 1
        partition, peer = exchange.partition, exchange.peer
        self._local.event(
            events.REPAIR_ABORTED(partition=partition, node=peer, step=exchange.step, reason=why)
        )
        if exchange.tracer.branches:  # else nothing was compared
            self._record(exchange, why)
        self._on_failed((partition, peer), f"an exchange was given up at {exchange.step}: {why}")

    def _record(self, exchange: Exchange, problem: str) -> None:
        local = self._local
        root = span_of(exchange.partition, local.routes.ring.q)
        keys = local.store.tree.keys_in(root) if exchange.tracer.branches else 0
        local.events.add_trace(exchange.trace(local.me, local.now, local.wall, problem, keys))

    # ---- both sides have finished ----------------------------------------------------------

    def _on_done(self, rid: int) -> None:
        """What this node merged is durable: the exchange counts."""
        exchange = self._active.get(rid)
        if exchange is not None:
            self._finish(exchange)

    def note(self, pair: Pair, began: WallMillis, since: Millis, *, alike: bool) -> None:
        """An exchange is over, whichever side began it.

        began, since: when it began, by the wall clock and by the clock of turns.
        """
        self.finished[pair] = began
        self.agreement.note(*pair, began, since)
        self._on_exchanged(pair, since, alike)

    # ---- time ------------------------------------------------------------------------------

    @property
    def active(self) -> int:
        """How many exchanges are under way."""
        return len(self._active)

    @property
    def answered(self) -> int:
        """How many of them heard from their other side a moment ago. A lost message must not keep others
        waiting.
        """
        silent = self._local.now + config.EXCHANGE_STEP_MS - config.EXCHANGE_SILENT_MS
        return sum(exchange.parked or exchange.due > silent for exchange in self._active.values())

    def views(self) -> tuple[ExchangeView, ...]:
        """How far each has come."""
        return tuple(exchange.view() for exchange in self._active.values())

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        self.agreement.check_invariants()
        self.catch_up.check_invariants()
        if not self._active and not self._writing:
            return
        active = self._active.values()
        awaited = sum(len(exchange.writing) for exchange in active)
        assert awaited == len(self._writing), (
            f"exchanges wait for {awaited} records, and {len(self._writing)} are on their way"
        )
        partitions = {exchange.partition for exchange in active}
        assert len(partitions) == len(active), f"one of {partitions} is exchanged twice at once"
        for one in active:
            assert one.parked or self._local.now < one.due + config.SLOW_TICKS_APART_MS, (
                f"partition {one.partition} with {one.peer}: nothing ends it at {one.step}"
            )

    @property
    def wake_at(self) -> Millis:
        """When an exchange is given up, or may go on that the throttle held back."""
        if self.catch_up.waiting:
            return AT_ONCE
        if not self._active:
            return NO_TIMER
        return min(AT_ONCE if one.parked else one.due for one in self._active.values())

    @property
    def busy(self) -> bool:
        """Nothing here keeps a client waiting."""
        return False

    def on_peer_lost(self, peer: NodeId) -> None:
        """This peer cannot be reached: give up the exchanges with it."""
        for exchange in [e for e in self._active.values() if e.peer == peer]:
            self._fail(exchange, f"{peer} was lost")

    @ring_hook(RingStage.EXCHANGES)
    def on_ring(self, change: RingChange) -> None:
        """Some partitions have other owners now: exchanges among the old ones prove
        nothing.
        """
        for exchange in [e for e in self._active.values() if e.partition in change.partitions]:
            self._fail(exchange, "its owners changed")
        for pair in [pair for pair in self.finished if pair[0] in change.partitions]:
            del self.finished[pair]
        self.agreement.on_ring(change.partitions)

    def on_tick(self, now: Millis) -> None:
        """Give up what is overdue, go on with what the throttle held back."""
        if self.catch_up.waiting:
            self.catch_up.go_on()
        for exchange in [e for e in self._active.values() if e.parked]:
            if self._may_step(exchange):
                exchange.parked = False
                self._go_on(exchange)
        for exchange in [e for e in self._active.values() if e.due <= now and not e.parked]:
            self._fail(exchange, "no answer")

    def exchanging(self, partition: int) -> bool:
        """Whether an exchange of this partition that we began is under way."""
        return any(exchange.partition == partition for exchange in self._active.values())
