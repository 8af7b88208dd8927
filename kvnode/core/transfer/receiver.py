"""The receiver: asks sources for the row files of partitions, and stores them.

Promises: the cursor of a fetch passes a file only when that and all earlier ones are durable here. Rows
of known keys are merged: versions by their histories, registers by ballot. Never: asks for more than
the pace and the intake allow; tries again by itself: whoever has started a fetch decides that.
Input: SpanFile, ReplicaRefused, lost peers, rings, ticks. The other side is `source.py`.

    AskFile ─► SpanFile ─► floor, damaged keys ─► `state/intake.py` ─► durable ─► the cursor moves
       ▲           │
       └───────────┘ the next file is asked for at once
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Collection
from functools import partial

import msgspec
from msgspec import Struct

from kvnode import config
from kvnode.core.state.dispatch import from_node
from kvnode.core.state.floors import raise_floor
from kvnode.core.state.intake import Delivery
from kvnode.core.state.local import Local
from kvnode.core.state.ports import NO_ANSWER, Fetch
from kvnode.core.transfer.pace import Pace
from kvnode.core.transfer.priority import task_of
from kvnode.core.values.consensus import decode_register, hole_of, learn
from kvnode.core.values.hashtree import SLOT_LEAVES, span_of
from kvnode.core.values.rowfile import NO_ROWS, FileRows
from kvnode.core.values.store import HOLE, Unreadable
from kvnode.protocol.orders import MOVES_THROTTLE
from kvnode.protocol.replication import ReplicaRefused
from kvnode.protocol.topology import AskFile, Purpose, SpanFile
from kvnode.protocol.types import Millis, NodeId

DISK_FULL = "the disk of this node is full"


class Stream(Struct, eq=False):
    """One attempt at a fetch."""

    fetch: Fetch
    cursor: tuple[int, bytes]
    """Where the next file to ask for begins."""
    asking: bool = True
    """Whether more files are to come."""
    void: bool = False
    """Whether those that have come count for nothing."""
    files: int = 0
    """How many are in the intake."""


class Receiver:
    """All fetches of one node."""

    def __init__(
        self,
        local: Local,
        pace: Pace,
        *,
        heal: Callable[[bytes, tuple[NodeId, ...]], None],
    ) -> None:
        """`heal` fetches a damaged copy from all owners."""
        self._local = local
        self._outbox = local.outbox
        self._pace = pace
        self._heal = heal
        self._rids = local.questions.asker(from_node(ReplicaRefused, self.on_refused))
        self.streams: dict[Fetch, Stream] = {}
        """Invariant: each is asking, or has files in the intake."""
        self._partitions: Counter[int] = Counter()
        self._queues: dict[NodeId, deque[Stream]] = {}
        """Source -> the streams that wait for their turn to ask it."""
        self._asked: dict[int, tuple[Stream, AskFile, Millis]] = {}

    # ---- what other mechanisms call --------------------------------------------------------

    def start(self, fetch: Fetch) -> None:
        """Go on with a fetch at its cursor."""
        assert not fetch.active, f"partition {fetch.partition} would be fetched twice"
        fetch.active, fetch.problem = True, ""
        self.streams[fetch] = stream = Stream(fetch, fetch.cursor)
        self._partitions[fetch.partition] += 1
        self._queues.setdefault(fetch.source, deque()).append(stream)
        self._ask_more(fetch.source)

    def cancel(self, fetch: Fetch, why: str = "") -> None:
        """Ask and store no more. It stays active while the engine has one of its files."""
        if (stream := self.streams.get(fetch)) is not None:
            stream.void = True
            self._stop(stream, why)

    def fetching(self, partition: int) -> bool:
        """Whether rows of this partition may still arrive."""
        return self._partitions[partition] > 0

    @property
    def may_undo_deletes(self) -> bool:
        """Whether a file is on its way whose tombstones nothing else keeps from being reaped."""
        return any(
            s.void or f.purpose in (Purpose.REFILL, Purpose.RECORDS)
            for f, s in self.streams.items()
        )

    @property
    def throttled(self) -> bool:
        """Whether the operator's limit holds files back."""
        return self._pace.throttled

    def _stop(self, stream: Stream, why: str = "") -> None:
        fetch = stream.fetch
        if self.streams.get(fetch) is stream:
            stream.asking, fetch.problem = False, fetch.problem or why
            if not stream.files:
                del self.streams[fetch]
                self._partitions[fetch.partition] -= 1
                fetch.active, fetch.ended = False, self._local.now

    # ---- asking ----------------------------------------------------------------------------

    def on_tick(self, now: Millis) -> None:
        """Give up requests that are overdue, and put the next ones."""
        for rid, (stream, _, at) in list(self._asked.items()):
            if now - at >= config.TRANSFER_STEP_MS or not stream.asking:
                self._stop(self._close(rid), NO_ANSWER if stream.asking else "")
        for source in list(self._queues):
            self._ask_more(source)
        if self.throttled:
            self._local.limits.note_held(MOVES_THROTTLE, now)

    def _ask_more(self, source: NodeId) -> None:
        local, queue = self._local, self._queues.get(source)
        asked = sum(stream.fetch.source == source for stream, _, _ in self._asked.values())
        most = 1 if local.budget.limited else config.FILES_ASKED_MAX
        while queue and asked < most and not (local.intake.full or self.throttled):
            stream = queue.popleft()
            if stream.asking:
                request, asked = self._request(stream), asked + 1
                self._asked[request.rid] = stream, request, local.now
                self._queues[source] = self._queues.pop(source)  # the others come first next time
                self._outbox.send(source, request)

    def _request(self, stream: Stream) -> AskFile:
        local, fetch, (leaf, after) = self._local, stream.fetch, stream.cursor
        end, pages = sum(span_of(fetch.partition, local.routes.ring.q)), {}
        if not fetch.purpose.needs_promises(local.routes.ring.n):
            for slot in range(leaf // SLOT_LEAVES, end // SLOT_LEAVES):
                if page := local.store.tree.page(slot):
                    pages[slot] = page
                    if len(pages) == config.FILE_PAGES_MAX:
                        end = (slot + 1) * SLOT_LEAVES
                        break
        return AskFile(
            rid=self._rids.next(),
            epoch=local.routes.since[fetch.partition],
            partition=fetch.partition,
            purpose=fetch.purpose,
            leaf=leaf,
            after=after,
            end=end,
            bytes_max=self._pace.reserve(self._file_bytes_max(fetch)),
            pages=pages,
        )

    def _file_bytes_max(self, fetch: Fetch) -> int:
        if fetch.purpose is Purpose.VOTES:
            return config.FILE_BYTES_MIN  # the loop compares its registers with this node's
        return config.FILE_GENTLE_BYTES if self._local.budget.limited else config.FILE_BYTES_MAX

    def request_to(self, source: NodeId, rid: int) -> AskFile | None:
        """The open request of this id, if it was put to that source."""
        stream, request, _ = self._asked.get(rid, (None, None, 0))
        return request if stream and stream.asking and stream.fetch.source == source else None

    def _close(self, rid: int, size: int = 0) -> Stream:
        stream, request, at = self._asked.pop(rid)
        self._pace.settle(request.bytes_max, size, self._local.now - at)
        return stream

    def on_refused(self, sender: NodeId, refusal: ReplicaRefused) -> None:
        """A source cannot send a file now."""
        if self.request_to(sender, refusal.rid) is None:
            return self._local.ignore("replica_refused")
        self._stop(self._close(refusal.rid), refusal.reason or "it refuses")
        return self._ask_more(sender)

    def on_peer_lost(self, peer: NodeId) -> None:
        """A source cannot be reached."""
        for stream in [s for s in self.streams.values() if s.asking and s.fetch.source == peer]:
            self._stop(stream, NO_ANSWER)

    def on_ring(self, changed: Collection[int]) -> None:
        """Some partitions have other owners or moves now: their files count for nothing."""
        for fetch in [fetch for fetch in self.streams if fetch.partition in changed]:
            self.cancel(fetch, "its owners have changed")

    # ---- storing ---------------------------------------------------------------------------

    def on_span_file(self, sender: NodeId, file: SpanFile) -> None:
        """A source sends a file."""
        local, request, cursor = (
            self._local,
            self.request_to(sender, file.rid),
            (file.leaf, file.after),
        )
        if request is None or not (request.leaf, request.after) < cursor <= (request.end, b""):
            return local.ignore("span_file")
        stream = self._close(file.rid, max(0, len(file.data) - len(NO_ROWS)))
        fetch = stream.fetch
        if file.serving:
            local.budget.on_serving_source(local.now)
        full = DISK_FULL if local.store.fullness and fetch.purpose is not Purpose.VOTES else ""
        if why := full or fetch.admit(request, file):
            return self._stop(stream, why)
        if fetch.purpose in (Purpose.MOVE, Purpose.VOTES):
            raise_floor(self._outbox, fetch.partition, file.floor)
            for key in file.damaged:
                if local.routes.partition(key) == fetch.partition:
                    self._outbox.keep_register(key, hole_of(self._register(key)))
                    self._outbox.on_hole(key)
        start, size = span_of(fetch.partition, local.routes.ring.q)
        stream.cursor, stream.files = cursor, stream.files + 1
        delivery = Delivery(
            data=file.data,
            slots=range(start // SLOT_LEAVES, (start + size) // SLOT_LEAVES),
            merge=self._merge,
            wanted=lambda: not stream.void,
            then=partial(self._on_stored, stream, request, file),
            task=task_of(local, request),
            rows=file.rows,
        )
        local.intake.add(delivery)
        if file.leaf == start + size:
            self._stop(stream)
        else:
            self._queues[sender].appendleft(stream)
        return self._ask_more(sender)

    def _register(self, key: bytes) -> bytes:
        """This node's register; one that is known to be lost in place of a damaged row."""
        try:
            return self._outbox.register(key)
        except Unreadable:
            return HOLE

    def _merge(self, rows: FileRows) -> bool:
        """Merge rows into those that are here. False if a record could not be merged."""
        local, merged = self._local, True
        local.store.prefetch(rows.records)
        for key, record in rows.records.items():
            try:
                self._outbox.merge(key, record)
            except Unreadable:
                self._heal(key, local.routes.other_owners(local.routes.partition(key)))
                local.counters["unreadable"] += 1
                merged = False
            except msgspec.MsgspecError:
                local.counters["malformed_records"] += 1
                merged = False
        for key, register in rows.registers.items():
            theirs, mine = decode_register(register), self._register(key)
            learned = learn(mine, theirs.promised, theirs.accepted, theirs.value)
            if learned != mine:
                self._outbox.keep_register(key, learned)
                self._register(key)  # a lost one is noticed by reading it
        return merged

    def _on_stored(self, stream: Stream, request: AskFile, file: SpanFile, stored: bool) -> None:
        fetch = stream.fetch
        stream.files -= 1
        if not (stored or stream.void):
            self._local.counters["files_not_stored"] += 1
            return self.cancel(
                fetch, "its file is malformed, or meets a damaged row or a full disk"
            )
        if not stream.void:
            fetch.cursor = file.leaf, file.after
            fetch.done = file.leaf == sum(span_of(fetch.partition, self._local.routes.ring.q))
            fetch.stored(request, file)
        return None if stream.asking else self._stop(stream)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        for fetch, stream in self.streams.items():
            assert stream.asking or stream.files, f"the fetch of {fetch.partition} never ends"
            assert fetch.cursor <= stream.cursor, f"more of {fetch.partition} is stored than came"
