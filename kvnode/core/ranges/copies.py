"""Reads of one copy; and `fault lag`, which makes that copy an old one.

Promises: an item is shown only in a version that was committed. Never: promises that it is the latest.
Input: ReadRange with `alone`, ItemsCommitted, ticks, and under `fault lag` each turn's writes.

An owner does not know whether what it has accepted was chosen. But each version of an item has a stamp,
and the owner remembers stamps of which it has learned that: by a strong read, or from the node that wrote
them. For any other version it reads strongly. An index entry needs no proof: it only names an item.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import NamedTuple

from kvnode import config
from kvnode.core.ranges.majority import Ranges, ValuePage, own_page, own_register, value_in
from kvnode.core.state.members import Wait
from kvnode.core.state.outbox import Turn
from kvnode.core.tasks.api import CoreApi, gather, unless_failed
from kvnode.core.tasks.scheduler import NOBODY, Coroutine
from kvnode.core.values.consensus import EXPIRING, LOCKED
from kvnode.core.values.order import KeySpan
from kvnode.core.values.store import HOLE, Unreadable
from kvnode.protocol.dynamodb.messages import EVERY_PARTITION, ItemsCommitted, RangeRead, ReadRange
from kvnode.protocol.types import Millis, NodeId


class Stamping(NamedTuple):
    """The keys of a protocol that may be read from one copy."""

    items: bytes
    """The prefix of those whose values have stamps. They sort first."""
    entries: bytes
    """The prefix of those that need no proof."""
    stamp_of: Callable[[bytes], int]


class SingleCopies:
    """This node's reads of one copy: of its own if it has one, else of the best owner's."""

    def __init__(self, core: CoreApi, ranges: Ranges, stamping: Stamping) -> None:
        self._items, self._entries, self._stamp_of = stamping
        self._core, self._local, self._ranges = core, core.local, ranges
        self._stamps, self._older_stamps = set[int](), set[int]()
        affordable = core.local.settings.cache_bytes // config.CACHE_BYTES_PER_STAMP
        self._stamps_kept = min(max(affordable, config.STAMPS_KEPT_MIN), config.STAMPS_KEPT)
        self._untold: dict[tuple[NodeId, ...], list[int]] = {}
        """Owners -> the stamps that this node has written for them since the last tick."""
        self.lag_ms: Millis = 0
        self._replaced: dict[bytes, deque[bytes]] = {}
        """Key -> the values that it has had within `lag_ms`, the oldest first."""
        self._replacements: deque[tuple[Millis, bytes]] = deque()
        """When each of those was replaced, and its key."""
        self._replaced_bytes = 0

    # ---- reading ---------------------------------------------------------------------------

    def value(
        self, key: bytes, deadline: Millis, *, strong: bool, counts: bool = True
    ) -> Coroutine[bytes | None]:
        """The value of a key, by a majority or by one copy.

        counts: whether a read of one copy is a request in the node's rates. One of a majority always is.
        """
        if strong:
            return (yield from self._core.get(key, deadline)).value
        local = self._local
        partition, began = local.routes.partition(key), local.now
        if not self._has_copy(partition):
            page = yield from self.read(KeySpan(key, key + b"\0"), partition, 1, deadline)
            local.latency.record(int((local.now - began) * 1000), counts)
            return page.values.get(key)
        register = own_register(self._local, key)
        value = self._alone(key, register)
        if value is None:
            value = yield from self._confirmed(key, register, deadline)
        else:
            local.latency.record(0, counts)
        return value

    def read(
        self, span: KeySpan, partition: int, limit: int, deadline: Millis
    ) -> Coroutine[ValuePage]:
        """The first keys of a span. If no single owner can tell, a majority does."""
        local, ranges = self._local, self._ranges
        if page := (yield from self._own(span, partition, limit, deadline)):
            return page
        if partition != EVERY_PARTITION:
            owners = local.routes.other_owners(partition)
            request = ranges.question(span, partition, limit, alone=True)
            told = yield from ranges.poll(
                owners, request, _first_copy, config.TABLE_HEDGE_MS, Wait.ONE_BY_ONE
            )
            if copy := _first_copy(told):
                return ValuePage(copy.rows, copy.end)
        page = yield from ranges.read(span, partition, limit, deadline)
        for key in self._replaced.keys() & page.values.keys():
            if (old := self._lagging(key)) is not None:
                page.values[key] = old
        return page

    def on_read_range(self, sender: NodeId, request: ReadRange) -> None:
        """Read this node's copy for a node that has none."""

        def answer(page: ValuePage | Exception | None) -> None:
            if isinstance(page, ValuePage):
                return self._local.outbox.send(
                    sender, RangeRead(request.rid, page.values, page.end)
                )
            return self._local.outbox.send(sender, RangeRead(request.rid, {}, problem="no copy"))

        span = KeySpan(max(request.low, self._items), request.high, request.reverse)
        deadline = self._local.now + config.TABLE_HEDGE_MS
        self._core.start(
            self._own(span, request.partition, request.limit, deadline), NOBODY, answer
        )

    def _has_copy(self, partition: int) -> bool:
        peers, standing = self._local.routes.peers, self._local.standing
        if partition == EVERY_PARTITION:
            return all(map(self._has_copy, range(len(peers))))
        unfit = (
            standing.refusal or partition in standing.recovering or partition in standing.voteless
        )
        return not unfit and partition < len(peers) and peers[partition] is not None

    def _own(
        self, span: KeySpan, partition: int, limit: int, deadline: Millis
    ) -> Coroutine[ValuePage | None]:
        """A page of this node's own copy; None if it has none, or a damaged one."""
        if not self._has_copy(partition):
            return None
        incomplete = self._local.standing.incomplete
        if partition in incomplete or (incomplete and partition == EVERY_PARTITION):
            return None
        try:
            page = own_page(self._local, span, limit, live=not self._replaced)
        except Unreadable:
            return None
        rows, end = page.registers, page.end
        if unproven := self._unproven_deletions(page.dead_registers):
            rows = dict(sorted((rows | unproven).items(), reverse=span.reverse)[:limit])
            end = next(reversed(rows)) if len(rows) == limit else end
        values, reads = {}, {}
        for key, register in rows.items():
            value = self._alone(key, register)
            if value is None:
                reads[key] = self._core.spawn(self._confirmed(key, register, deadline))
            values[key] = value or b""
        values.update(zip(reads, unless_failed((yield from gather(reads.values()))), strict=True))
        return ValuePage(values, end)

    def _unproven_deletions(self, dead: dict[bytes, bytes]) -> dict[bytes, bytes]:
        """The deleted items that still have their receipts, and are not known to be committed."""
        return {
            key: kept
            for key, kept in dead.items()
            if kept[0] & EXPIRING and not self._is_committed(key, value_in(kept))
        }

    def _alone(self, key: bytes, register: bytes) -> bytes | None:
        """The value that this node can show without asking others, if there is one."""
        if self._replaced and (old := self._lagging(key)) is not None:
            return old
        if register and (register == HOLE or register[0] & LOCKED):
            return None
        value = value_in(register)
        return value if self._is_committed(key, value) else None

    def _confirmed(self, key: bytes, register: bytes, deadline: Millis) -> Coroutine[bytes]:
        """The value by a strong read. Without a majority, a committed one beside an intent will do."""
        try:
            value = (yield from self._core.get(key, deadline)).value or b""
        except self._core.errors.kind:
            if register == HOLE or not self._is_committed(key, value := value_in(register)):
                raise
        if key.startswith(self._items):
            self.learn((self._stamp_of(value),))
        return value

    # ---- what is committed -----------------------------------------------------------------

    def _is_committed(self, key: bytes, value: bytes) -> bool:
        if not value or not key.startswith(self._items):
            return True
        stamp = self._stamp_of(value)
        return stamp in self._stamps or stamp in self._older_stamps

    def learn(self, stamps: Iterable[int]) -> None:
        """Remember that the versions with these stamps are committed."""
        self._stamps.update(stamps)
        if len(self._stamps) >= self._stamps_kept:
            self._stamps, self._older_stamps = set(), self._stamps

    def committed(self, key: bytes, stamps: tuple[int, ...]) -> None:
        """A write of this node is made. The owners are told at the next tick; under lag at once."""
        routes = self._local.routes
        self.learn(stamps)
        self._untold.setdefault(routes.other_owners(routes.partition(key)), []).extend(stamps)
        if self.lag_ms:
            self._tell()

    def _tell(self) -> None:
        untold, self._untold = self._untold, {}
        for owners, stamps in untold.items():
            for owner in owners:
                if owner not in self._local.peers.avoided:
                    self._local.outbox.send(owner, ItemsCommitted(stamps))

    def on_tick(self, now: Millis) -> None:
        """Tell the owners what was committed, and let the lagging copy catch up."""
        if self._untold:
            self._tell()
        while self._replacements and (
            self._replacements[0][0] <= now - self.lag_ms
            or self._replaced_bytes > config.LAG_BYTES_MAX
        ):
            _, key = self._replacements.popleft()
            self._replaced_bytes -= _memory(key, self._replaced[key].popleft())
            if not self._replaced[key]:
                del self._replaced[key]

    # ---- lag -------------------------------------------------------------------------------

    def on_turn(self, turn: Turn) -> None:
        """Under lag: a turn has ended, and the store still shows what its writes replace."""
        for key in turn.aside.registers if turn.aside else ():
            with suppress(Unreadable):
                if (
                    key.startswith((self._items, self._entries))
                    and (old := self._local.store.register(key)) < HOLE
                ):
                    self._replaced.setdefault(key, deque()).append(value := value_in(old))
                    self._replacements.append((self._local.now, key))
                    self._replaced_bytes += _memory(key, value)

    def _lagging(self, key: bytes) -> bytes | None:
        """The oldest committed value that a key has had here within the lag, if it has changed."""
        return next(
            (old for old in self._replaced.get(key, ()) if self._is_committed(key, old)), None
        )

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        kept = sum(map(len, self._replaced.values()))
        assert kept == len(self._replacements), "an old version would be shown for ever"


def _first_copy(pages: dict[NodeId, RangeRead]) -> RangeRead | None:
    return next((page for page in pages.values() if not page.problem), None)


def _memory(key: bytes, value: bytes) -> int:
    """About the bytes that a replaced value takes, with its deque."""
    return len(key) + len(value) + 1_000
