"""Leftovers: copies of partitions that this node does not own any more, or never came to own.

Promises: a leftover is dropped only after a last exchange with every owner that is up, and with at
least a majority: it may have the only copy of a write. A crash in between does no harm, because
leftovers are found again at each start. Never: serves a leftover; drops a partition that this node
owns, or will own. Input: rings, finished exchanges, ticks.

A node with leftovers tells others that it keeps a very old hint. So nobody reaps a tombstone that a
leftover could undo (docs/internals/topology.md "Cleanup").
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice

from msgspec import Struct

from kvnode import config
from kvnode.core.state.budget import Background
from kvnode.core.state.local import Local
from kvnode.core.values.hashtree import span_of
from kvnode.core.values.store import Unreadable
from kvnode.core.values.versions import Held
from kvnode.protocol.ring import Partition, majority
from kvnode.protocol.types import Millis, NodeId


class Leftover(Struct, gc=False):
    """The copy of one partition."""

    partition: Partition
    since: int
    """The epoch in which the partition's owners changed last."""
    exchanged: set[NodeId]
    """Owners that have everything in it. Invariant: a majority, before anything is dropped."""
    due: Millis = 0
    dropping: int = -1
    """The next leaf to be dropped; -1 until its owners have everything in it."""


class Leftovers:
    """The leftovers of one node."""

    def __init__(
        self,
        local: Local,
        *,
        down: Callable[[NodeId], bool],
        exchange: Callable[[Partition, NodeId], bool],
        sending: Callable[[], bool],
    ) -> None:
        """`down`: whether a member is down, by more than one opinion. `exchange` begins an exchange
        of a partition with a member, and returns False where one of that partition is under way.
        `sending`: whether this node is the source of a transfer.
        """
        self._local = local
        self._outbox = local.outbox
        self._left: dict[int, Leftover] = {}
        """Invariant: this node holds none of these partitions, by the present ring."""
        self._down = down
        self._exchange = exchange
        self._leaves = config.LEFTOVER_LEAVES_MIN
        self._sending = sending
        self._intakes = 0
        self._awaits_commit = False
        """Whether the last part that was dropped is not durable yet."""
        self._erased = False
        """Whether that part had any row."""
        self._next_look: Millis = 0.0
        self.look()

    def look(self) -> None:
        """Find partitions that are held and not owned: at the start, when the ring changes, and now
        and then.
        """
        local, routes = self._local, self._local.routes
        tree, q = local.store.tree, routes.ring.q
        for p in [
            p for p, left in self._left.items() if routes.holds(p) or routes.since[p] != left.since
        ]:
            del self._left[p]
        # Partitions of one slot each are many, and few of them are here.
        for p in range(q) if routes.shift else sorted(tree.slots()):
            if p not in self._left and not routes.holds(p) and tree.holds(span_of(Partition(p), q)):
                self._left[p] = Leftover(Partition(p), routes.since[p], set())

    @property
    def count(self) -> int:
        """How many partitions have a leftover here."""
        return len(self._left)

    @property
    def oldest(self) -> int:
        """The age that this node reports for its oldest hint because of leftovers; 0 without any."""
        return config.UNKNOWN_AGE if self._left else 0

    @property
    def timed(self) -> bool:
        """Whether any leftover waits to be dropped."""
        return bool(self._left)

    def on_exchanged(self, partition: int, peer: NodeId) -> None:
        """An owner has everything that was in this leftover. Without clients, go on before the next tick."""
        left = self._left.get(partition)
        if left is None:
            return
        now = self._local.now
        left.exchanged.add(peer)
        left.due = now
        if left.dropping < 0 and not self._local.budget.limited:
            self._step(left, now)
            self._exchange_next(now)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        routes = self._local.routes
        for p, left in self._left.items():
            assert not routes.holds(p), f"partition {p} is to be dropped, and this node holds it"
            if left.dropping >= 0:
                owners = routes.owners[p]
                have = left.exchanged.intersection(owners)
                assert len(have) >= majority(len(owners)), (
                    f"partition {p} is being dropped, and only {have} of {owners} have all of it"
                )

    def on_tick(self, now: Millis) -> None:
        """Begin the next exchange; drop leaves that the owners have."""
        # An intake may have added rows of a move that is cancelled.
        if now >= self._next_look or self._intakes != self._local.intake.finished:
            self._intakes = self._local.intake.finished
            self._next_look = now + config.LEFTOVER_LOOK_MS
            self.look()
        if not self._left:
            return
        self._exchange_next(now)
        self._go_on()

    def _exchange_next(self, now: Millis) -> None:
        asking = (left for left in self._left.values() if left.dropping < 0)
        for left in list(islice(asking, config.LEFTOVERS_ACTIVE_MAX)):
            if now >= left.due:
                self._step(left, now)

    def _go_on(self) -> None:
        dropping = [left for left in self._left.values() if left.dropping >= 0]
        if dropping and not self._awaits_commit and self._has_time():
            self._drop(dropping)

    def _has_time(self) -> bool:
        """A move waits for the cleanup of a member that leaves or has no room. Other cleanup comes last."""
        local = self._local
        if local.store.fullness or local.me in local.routes.ring.leaving:
            return local.budget.admits(Background.MOVE)
        if local.routes.pending and self._sending():
            return False
        return local.budget.admits(Background.CLEANUP)

    def _on_dropped(self, began: Millis) -> None:
        """The last part is dropped durably: choose the size of the next one, and drop it."""
        limited = self._local.budget.limited
        took = self._local.now - began
        times = 1 if limited else config.LEFTOVER_IDLE_TIMES
        if took <= config.LEFTOVER_QUICK_MS * times:
            self._leaves *= 2
        elif took > config.LEFTOVER_SLOW_MS * times:
            self._leaves = max(self._leaves // 2, config.LEFTOVER_LEAVES_MIN)
        most = config.LEFTOVER_LEAVES_MAX if limited else config.LEFTOVER_LEAVES_IDLE
        self._leaves = min(self._leaves, most)
        self._awaits_commit = False
        if self._erased:  # else only damaged leaves are left, which the next tick tries again
            self._go_on()

    def _step(self, left: Leftover, now: Millis) -> None:
        left.due = now + config.LEFTOVER_RETRY_MS
        owners = self._local.routes.owners[left.partition]
        up = [owner for owner in owners if not self._down(owner)]
        missing = [owner for owner in up if owner not in left.exchanged]
        if not missing and len(left.exchanged.intersection(owners)) >= majority(len(owners)):
            left.dropping = span_of(left.partition, self._local.routes.ring.q).start
        elif missing and self._local.routes.is_member:
            self._exchange(left.partition, missing[0])

    def _drop(self, dropping: list[Leftover]) -> None:
        """Drop the next leaves, of several leftovers if they are small: a commit takes its time,
        however little is in it.
        """
        room = self._leaves
        self._erased = False
        for left in dropping:
            room -= self._drop_of(left, room)
            if room <= 0:
                break
        if room < self._leaves:
            self._awaits_commit = True
            self._outbox.when_durable(self._on_dropped, self._local.now)

    def _drop_of(self, left: Leftover, room: int) -> int:
        """Drop up to `room` leaves of a leftover, and return how many. Each counts once for each of
        its keys. Large rows use up the room at once.
        """
        assert not self._local.routes.holds(left.partition)  # these would be the only copy here
        store, outbox = self._local.store, self._outbox
        span = span_of(left.partition, self._local.routes.ring.q)
        end = span.start + span.size
        done = size = 0
        for leaf in store.tree.held_from(left.dropping, end):
            done += 1
            try:
                keys = store.keys_in(leaf)
            except Unreadable:
                self._local.counters["unreadable_leaves"] += 1
                continue
            done += len(keys[1:])
            if not keys:
                self._local.damage.noticed.add(leaf)  # the tree has a row that the index hides
            for key in keys:
                if record_bytes := _bytes_of(store.get, key):
                    outbox.erase(key)
                    self._erased = True
                if register_bytes := _bytes_of(store.register, key):
                    outbox.keep_register(key, b"")
                    self._erased = True
                size += record_bytes + register_bytes
            left.dropping = leaf + 1
            if size >= config.BACKGROUND_BYTES_MAX:
                return max(done, room)
            if done >= room:
                return done
        if not done or not store.tree.holds(span):
            del self._left[left.partition]
            self._local.counters["partitions_dropped"] += 1
        else:
            left.dropping = (
                span.start
            )  # until the tree is empty: what is erased shows there once it is kept
        return done


def _bytes_of(read: Callable[[bytes], Held | bytes | None], key: bytes) -> int:
    """About the size of a key's row; 0 only if it has none, not even a damaged one."""
    try:
        row = read(key)
    except Unreadable:
        return 1
    return 1 + len(row.blob) if isinstance(row, Held) else len(row or b"")
