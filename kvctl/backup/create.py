"""Taking a backup: a snapshot of every node at one moment, read in key order and merged.

Promises: the entries are what the cluster would hold after a power cut at that moment. Each key is
read from a majority of its owners, or the backup fails. Never: holds more than two pages of each node.

    OpenSnapshot to all ─► all have answered: THE MOMENT ─► ReleaseSnapshot to all ─► pages ...

docs/internals/backups.md says why.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from statistics import median_low

import msgspec

from kvctl.backup.entries import EntryMerger, Rows, entry_bytes
from kvctl.backup.members import MemberAccess, RateLimit, is_silence, reason, reasons
from kvctl.client.errors import KvError, Refused, Unavailable
from kvnode import config
from kvnode.protocol.backup.restores import BackupEntry
from kvnode.protocol.backup.snapshots import (
    OpenSnapshot,
    ReadSnapshot,
    ReleaseSnapshot,
    SnapshotOpened,
    SnapshotPage,
)
from kvnode.protocol.requests import Done
from kvnode.protocol.ring import Ring, majority
from kvnode.protocol.types import NodeId

CLOSE_S = 0.5


class PageBuffer:
    """What has been read of one node's snapshot, and is not merged yet."""

    def __init__(self, lost: Collection[int]) -> None:
        self.lost = frozenset(lost)
        self.records: Rows = {}
        self.registers: Rows = {}
        self.end: bytes | None = b""
        """Up to which key the node has told all; None once it has told everything."""

    def add(self, page: SnapshotPage) -> None:
        """Take in the next page."""
        self.records |= page.records
        self.registers |= page.registers
        self.end = page.end or None

    def take(self, end: bytes | None) -> tuple[Rows, Rows]:
        """Remove and return the records and registers up to a key; all of them for None."""
        taken = []
        for rows in (self.records, self.registers):
            keys = [key for key in rows if end is None or key <= end]
            taken.append({key: rows.pop(key) for key in keys})
        return taken[0], taken[1]


class ClusterSnapshot:
    """The snapshots of a cluster's nodes. Use it as a context: the nodes keep memory for it."""

    def __init__(self, members: MemberAccess) -> None:
        """Open the snapshots. Raises `Unavailable` if too few owners take part, or `Refused`."""
        self._members = members
        self._buffers: dict[NodeId, PageBuffer] = {}
        self._number = 0
        self.absent: dict[NodeId, str] = {}
        """The members that do not take part, or no longer, and why."""
        self.wall_ms = 0
        """The moment, by the cluster's clocks."""
        for attempt in range(config.SNAPSHOT_TRIES):
            self.report = members.look()
            self.ring = self.report.ring
            up = self._open(min(config.FENCE_MS << attempt, config.FENCE_MS_MAX))
            # A member that is up may have the only copy of a write: it is worth some more attempts.
            patient = attempt < config.SNAPSHOT_TRIES // 2 and self._buffers.keys() != up
            if not patient and not self._gap():
                return
            self.close()
            members.sleep(config.FENCE_MS / 1000)
        raise self._failure()

    def _open(self, fence_ms: int) -> set[NodeId]:
        """One attempt. Returns the members that seemed to be up before it."""
        members, ring = self._members, self.ring
        up = {report.id for report in self.report.reports if report is not None}
        # Connections are made now, and not while the fences are up.
        number = self._number = members.draw(62)
        members.ask(lambda rid, _: ReleaseSnapshot(rid, number, close=True), up, CLOSE_S)
        self.absent = {m.id: "it does not answer" for m in ring.members if m.id not in up}
        outcomes = members.ask(
            lambda rid, _: OpenSnapshot(rid, number, fence_ms), up, fence_ms / 2000
        )
        opened = {n: reply for n, reply in outcomes.items() if isinstance(reply, SnapshotOpened)}
        lifted = members.ask(
            lambda rid, _: ReleaseSnapshot(rid, number), opened, config.BACKUP_STEP_S
        )
        for node in up:
            if node not in opened or not isinstance(lifted[node], Done):
                self.absent[node] = reason(lifted.get(node, outcomes[node]))
            elif opened[node].epoch != ring.epoch:
                self.absent[node] = "its ring is another one"
        self._buffers = {n: PageBuffer(o.lost) for n, o in opened.items() if n not in self.absent}
        self.wall_ms = median_low([reply.wall_ms for reply in opened.values()] or [0])
        if up and not opened and not any(map(is_silence, outcomes.values())):
            hint = next((o.hint for o in outcomes.values() if isinstance(o, KvError)), "")
            raise Refused(f"no backup was taken. {reasons(self.absent)}", hint)
        return up

    def _gap(self) -> dict[NodeId, str]:
        """The missing owners of the first partition that has no majority; empty if all have one."""
        for partition, owners in _quorums(self.ring):
            missing = {
                node: self.absent.get(node, "it has just started, or is refilling its disk")
                for node in owners
                if node not in self._buffers or partition in self._buffers[node].lost
            }
            if len(owners) - len(missing) < majority(len(owners)):
                return missing
        return {}

    def _failure(self) -> Unavailable:
        text = f"no backup was taken: some keys have no majority of their owners. {reasons(self._gap())}"
        return Unavailable(text, "kvctl check")

    @property
    def keys(self) -> int:
        """About how many keys there are."""
        counts = [report.keys for report in self.report.reports if report is not None]
        copies = len(self.ring.owners[0])
        return sum(counts) * len(self.ring.members) // (len(counts) * copies)

    def entries(self, bytes_per_s: int = 0) -> Iterator[list[BackupEntry]]:
        """All entries in byte order, some at a time. Raises `Unavailable` if too many nodes drop out."""
        members, merger = self._members, EntryMerger(self.wall_ms)
        limit, heard = RateLimit(members, bytes_per_s), members.now()
        keep_alive_s = config.SNAPSHOT_IDLE_MS / 1000 / 4
        end: bytes | None = b""
        while end is not None:
            self._read()
            end = min((b.end for b in self._buffers.values() if b.end is not None), default=None)
            records, registers = zip(*(b.take(end) for b in self._buffers.values()), strict=True)
            try:
                entries = merger.entries(records, registers)
            except (msgspec.MsgspecError, ValueError) as error:
                raise KvError(
                    f"a node has sent a malformed row ({error})", "kvctl check"
                ) from error
            yield entries
            until = members.now() + limit.pause(sum(map(entry_bytes, entries)))
            while True:
                if members.now() - heard >= keep_alive_s:
                    self._release(config.BACKUP_STEP_S, close=False)
                    heard = members.now()
                if end is None or (left := until - members.now()) <= 0:
                    break
                members.sleep(min(left, keep_alive_s))

    def _read(self) -> None:
        """Read a page of each node that has little left in its buffer, and of the one that is last."""
        ends = {node: b.end for node, b in self._buffers.items() if b.end is not None}
        last = min(ends.values(), default=b"")
        due = [node for node, end in ends.items() if end == last or self._is_low(node)]
        outcomes = self._members.ask(
            lambda rid, node: ReadSnapshot(rid, self._number, ends[node]), due, config.BACKUP_STEP_S
        )
        for node, outcome in outcomes.items():
            if isinstance(outcome, SnapshotPage):
                self._buffers[node].add(outcome)
            else:
                del self._buffers[node]
                self.absent[node] = reason(outcome)
                if self._gap():
                    raise self._failure()

    def _is_low(self, node: NodeId) -> bool:
        rows = [*self._buffers[node].records.values(), *self._buffers[node].registers.values()]
        few = len(rows) < config.SNAPSHOT_PAGE_KEYS
        return few and sum(map(len, rows)) < config.SNAPSHOT_PAGE_BYTES

    def _release(self, seconds: float, *, close: bool, nodes: Collection[NodeId] = ()) -> None:
        self._members.ask(
            lambda rid, _: ReleaseSnapshot(rid, self._number, close),
            nodes or self._buffers,
            seconds,
        )

    def close(self) -> None:
        """Have the nodes drop their snapshots. One that does not hear it does so by itself."""
        up = [report.id for report in self.report.reports if report is not None]
        self._release(CLOSE_S, close=True, nodes=up)

    def __enter__(self) -> ClusterSnapshot:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _quorums(ring: Ring) -> Iterator[tuple[int, tuple[NodeId, ...]]]:
    """Each partition with its owners, and once more with its next owners while it moves."""
    for partition in range(ring.q):
        yield partition, ring.owner_ids(partition)
    for move in ring.moves:
        gained, lost = ring.step(move)
        owners = (*ring.owner_ids(move.partition), gained)
        yield move.partition, tuple(o for o in owners if o is not None and o != lost)
