"""Snapshots: the state of this node at the end of one turn, read page by page while it goes on.

Promises: the pages hold every record, hint and register of that turn, and nothing later. While a fence
is up, no later write is acknowledged or shown. Never: keeps a fence beyond its time, or more than
`snapshot_bytes` for a snapshot; leaves out a key that it cannot read.
Input: OpenSnapshot, ReleaseSnapshot, ReadSnapshot, finished turns, ticks.

    open ─► fence up ─ release ─► pages are read ─ close, idle, too large, damage ─► dropped
               └─ lapses ─► dropped

The fence is a cap on the turn that `core/driver.py` takes for durable: to all mechanisms it is a slow
disk. A key that is overwritten before its page is read has its old row copied first (copy-on-write).
See docs/internals/backups.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from heapq import heapify, heappop, heappush
from itertools import chain

import msgspec
from msgspec.structs import replace

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.state.outbox import Turn
from kvnode.core.values.store import Hint, Store, Unreadable, is_hole
from kvnode.core.values.versions import merge_held
from kvnode.protocol.backup.snapshots import (
    OpenSnapshot,
    ReadSnapshot,
    ReleaseSnapshot,
    SnapshotOpened,
    SnapshotPage,
)
from kvnode.protocol.messages import Done, Error, Failed
from kvnode.protocol.types import ClientId, Millis

HintCopies = Callable[[], list[dict[bytes, Hint]]]
"""Copies of the hints that are kept now, one dict for each owner."""
FIRST_PAGE_KEYS = 8


class Snapshot:
    """One open snapshot: the store, less what has changed since."""

    def __init__(self, store: Store, turn: int, lost: frozenset[int], due: Millis) -> None:
        self._store = store
        self.turn = turn
        self.lost = lost
        self.fenced = True
        self.due = due
        """When its fence lapses; without a fence, when it counts as abandoned."""
        self.bytes = 0
        self.last: tuple[bytes, SnapshotPage] | None = None
        """The page that was read last, and the key after which it began."""
        self.cursor: bytes | None = b""
        """Up to which key it has been read; None at the end."""
        self._records: dict[bytes, bytes] = {}
        self._registers: dict[bytes, bytes] = {}
        """Old rows of keys above the cursor that were written since; empty where there was none."""
        self._hints: list[dict[bytes, Hint]] = []
        self._keys: list[bytes] = []
        """A heap of the keys in these three."""
        self._limit = FIRST_PAGE_KEYS

    def take_hints(self, hints: list[dict[bytes, Hint]]) -> None:
        """Add the hints of the snapshot's turn."""
        self._hints = hints
        self._keys = list(chain.from_iterable(hints))
        heapify(self._keys)

    def preserve(self, turn: Turn) -> None:
        """Copy the rows that a turn is about to replace. Raises `Unreadable`."""
        for key in self._unread(turn.writes, self._records):
            held = self._store.get(key)
            self._keep(self._records, key, held.blob if held is not None else b"")
        for key in self._unread(turn.aside.registers if turn.aside else (), self._registers):
            self._keep(self._registers, key, self._store.register(key))

    def _unread(self, keys: Iterable[bytes], kept: Mapping[bytes, bytes]) -> list[bytes]:
        cursor = self.cursor
        return [] if cursor is None else [key for key in keys if key > cursor and key not in kept]

    def _keep(self, kept: dict[bytes, bytes], key: bytes, row: bytes) -> None:
        kept[key] = row
        heappush(self._keys, key)
        self.bytes += len(key) + len(row) + config.SNAPSHOT_ENTRY_BYTES

    def next_page(self) -> SnapshotPage:
        """The page after the cursor. Raises `Unreadable`, or `MsgspecError` for too many siblings."""
        after, limit = self.cursor, self._limit
        assert after is not None
        stored = ((row.key, row.held.blob) for row in self._store.scan(after, b"", limit))
        records, records_end = _cut(stored, limit)
        registers, registers_end = _cut(self._store.registers(after, b"", limit), limit)
        end = min(filter(None, (records_end, registers_end)), default=b"")
        end = self._put_back(records, registers, end)
        page = SnapshotPage(0, _up_to(records, end), _up_to(registers, end), end)
        for key, register in page.registers.items():
            if is_hole(register):
                raise Unreadable(key)
        size = sum(map(len, chain(records.values(), filter(None, registers.values()))))
        fitting = config.SNAPSHOT_PAGE_BYTES * (len(records) + len(registers)) // (size + 1)
        self._limit = max(2, min(fitting, 4 * limit, config.SNAPSHOT_PAGE_KEYS))
        self.cursor = end or None
        return page

    def _put_back(
        self, records: dict[bytes, bytes], registers: dict[bytes, bytes], end: bytes
    ) -> bytes:
        """Put old rows and hints into a page. Returns its end, which is earlier if they are many."""
        keys, count, size = self._keys, 0, 0
        while keys and (not end or keys[0] <= end):
            key = heappop(keys)
            for kept, page in ((self._records, records), (self._registers, registers)):
                if key in kept:
                    page[key] = kept.pop(key)
                    self.bytes -= len(key) + len(page[key]) + config.SNAPSHOT_ENTRY_BYTES
            for hints in self._hints:
                if (hint := hints.pop(key, None)) is not None:
                    own = records.get(key)
                    records[key] = merge_held(hint.held, own).blob if own else hint.held.blob
            count, size = count + 1, size + len(records.get(key, b"") + registers.get(key, b""))
            if count >= config.SNAPSHOT_PAGE_KEYS or size >= config.SNAPSHOT_PAGE_BYTES:
                end = key
        return end


def _cut(
    rows: Iterable[tuple[bytes, bytes | None]], limit: int
) -> tuple[dict[bytes, bytes], bytes]:
    """The rows that fit a page, and the last key if more may follow. Raises `Unreadable`."""
    page: dict[bytes, bytes] = {}
    size = 0
    for key, row in rows:
        if row is None:
            raise Unreadable(key)
        page[key] = row
        size += len(row)
        if size >= config.SNAPSHOT_PAGE_BYTES or len(page) == limit:
            return page, key
    return page, b""


def _up_to(rows: dict[bytes, bytes], end: bytes) -> dict[bytes, bytes]:
    return {key: row for key, row in rows.items() if row and (not end or key <= end)}


class OpenSnapshots:
    """The open snapshots of one node."""

    def __init__(self, local: Local, hints: HintCopies, heal: Callable[[bytes], None]) -> None:
        """`heal` fetches a damaged record from the other owners."""
        self._local = local
        self._hints = hints
        self._heal = heal
        self.open: dict[int, Snapshot] = {}
        self._dropped: dict[int, str] = {}
        """Why the latest few snapshots were dropped, for whoever asks for them again."""

    @property
    def fence(self) -> int | None:
        """The last turn that may count as durable; None while there is no fence."""
        return min((each.turn for each in self.open.values() if each.fenced), default=None)

    def on_open(self, client: ClientId, ask: OpenSnapshot) -> None:
        """Open a snapshot of the end of this turn."""
        local, standing = self._local, self._local.standing
        if standing.restoring:
            return self._refuse(client, ask.rid, "a restore into this cluster is not finished")
        snapshot = self.open.get(ask.snapshot)
        if snapshot is None:
            if len(self.open) >= config.SNAPSHOTS_MAX:
                text = f"{config.SNAPSHOTS_MAX} backups are being taken"
                return self._refuse(client, ask.rid, text)
            lost = frozenset(standing.recovering | standing.voteless | standing.maybe_flipped)
            snapshot = Snapshot(local.store, local.outbox.number, lost, local.now + ask.fence_ms)
            self.open[ask.snapshot] = snapshot
        lost_here = tuple(sorted(snapshot.lost))
        opened = SnapshotOpened(ask.rid, local.routes.epoch, local.cluster_wall, lost_here)
        return local.outbox.send(client, opened)

    def on_release(self, client: ClientId, ask: ReleaseSnapshot) -> None:
        """Lift a fence, or drop a snapshot."""
        if self._used(client, ask.rid, ask.snapshot) is not None:
            if ask.close:
                del self.open[ask.snapshot]
            self._local.outbox.send(client, Done(ask.rid, 1))

    def on_read(self, client: ClientId, ask: ReadSnapshot) -> None:
        """Send the next page, or the last one again."""
        local, snapshot = self._local, self._used(client, ask.rid, ask.snapshot)
        if snapshot is None:
            return None
        if snapshot.last is None or snapshot.last[0] != ask.after:
            if ask.after != snapshot.cursor or snapshot.turn == local.outbox.number:
                return self._refuse(client, ask.rid, "the pages of a snapshot are read in order")
            try:
                snapshot.last = ask.after, self._without(snapshot.lost, snapshot.next_page())
            except (Unreadable, msgspec.MsgspecError) as error:
                return self._refuse(client, ask.rid, self._drop_damaged(ask.snapshot, error))
            local.counters["snapshot_pages"] += 1
        return local.outbox.send(client, replace(snapshot.last[1], rid=ask.rid))

    def _without(self, lost: frozenset[int], page: SnapshotPage) -> SnapshotPage:
        """A page without these partitions: an old disk may have what was deleted since."""
        if not lost:
            return page
        partition = self._local.routes.partition
        records, registers = (
            {key: row for key, row in rows.items() if partition(key) not in lost}
            for rows in (page.records, page.registers)
        )
        return SnapshotPage(0, records, registers, page.end)

    def _used(self, client: ClientId, rid: int, number: int) -> Snapshot | None:
        """A snapshot that is asked for, without its fence. None: the client is told why not."""
        snapshot = self.open.get(number)
        if snapshot is None:
            self._refuse(client, rid, self._dropped.get(number, "it has restarted"))
        else:
            snapshot.fenced, snapshot.due = False, self._local.now + config.SNAPSHOT_IDLE_MS
        return snapshot

    def on_turn(self, turn: Turn) -> None:
        """A turn has ended, and the store does not show its writes yet."""
        most = self._local.settings.snapshot_bytes
        for number, snapshot in list(self.open.items()):
            if snapshot.turn == turn.number:
                snapshot.take_hints(self._hints())
                continue
            try:
                snapshot.preserve(turn)
            except Unreadable as error:
                self._drop_damaged(number, error)
                continue
            if snapshot.bytes > most:
                why = f"more than {most:,} bytes (snapshot_bytes) were overwritten meanwhile"
                self._drop(number, why)

    def on_lost(self) -> None:
        """This disk has turned out to lack writes."""
        for number in list(self.open):
            self._drop(number, "its disk lacks writes, and is being refilled")

    def on_tick(self, now: Millis) -> None:
        """Drop the snapshots whose fence has lapsed, or that nobody reads."""
        for number, snapshot in list(self.open.items()):
            if snapshot.due <= now:
                self._drop(number, "kvctl was silent for too long")

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert len(self.open) <= config.SNAPSHOTS_MAX, f"{len(self.open)} snapshots are open"
        for snapshot in self.open.values():
            assert snapshot.turn < self._local.outbox.number, "a snapshot is of a turn to come"
            assert snapshot.bytes <= self._local.settings.snapshot_bytes, (
                "a snapshot keeps too much"
            )

    def _drop_damaged(self, number: int, error: Exception) -> str:
        if not isinstance(error, Unreadable):
            return self._drop(number, f"a key has too many siblings ({error})")
        for key in error.args:
            self._heal(key)
        return self._drop(number, "it has met a damaged copy")

    def _drop(self, number: int, why: str) -> str:
        del self.open[number]
        self._dropped = dict([*self._dropped.items(), (number, why)][-config.SNAPSHOT_TRIES :])
        self._local.event("backup", f"a snapshot for a backup is dropped: {why}")
        return why

    def _refuse(self, client: ClientId, rid: int, why: str) -> None:
        local = self._local
        local.outbox.send(client, Failed(rid, local.routes.epoch, Error.REFUSED, why))
