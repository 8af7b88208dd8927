"""Transfers with members of release 0.2.0, which know no row files.

Promises: such a member can join, be replaced and get its votes back beside this node, and this node
beside it. Never: stores anything itself. All of this goes with protocol 2.

    it asks      AskBatch ─► `source.py` ─► Batch;  CopyRegisters ─► RegistersCopied
    it is asked  AskFile ─► AskBatch ─► Batch ─► SpanFile ─► `receiver.py`

A member refuses a batch while it does not count or vote. For lost votes it is then asked for its
registers, which tells whether it has lost them too. Those come in the order of their keys, from a pass
over all of its registers, so all pages of a partition become one file.
"""

from __future__ import annotations

from functools import partial

from msgspec import Struct

from kvnode import config
from kvnode.core.state.dispatch import Handled, from_node
from kvnode.core.state.floors import floor_of
from kvnode.core.state.local import Local
from kvnode.core.transfer.receiver import Receiver
from kvnode.core.transfer.source import Source
from kvnode.core.values.consensus import Register, acceptable, decode_register, encode_register
from kvnode.core.values.hashtree import span_of
from kvnode.core.values.rowfile import FileRows, decode_rows, encode_rows
from kvnode.core.values.store import Unreadable, is_hole
from kvnode.protocol.consensus import CopyRegisters, Floor, RegisterRow, RegistersCopied
from kvnode.protocol.replication import RECOVERING, UNREADABLE, ReplicaRefused
from kvnode.protocol.requests import Row
from kvnode.protocol.ring import Partition
from kvnode.protocol.topology import (
    LOST_VOTES,
    AskBatch,
    AskFile,
    Batch,
    KeptRegister,
    Purpose,
    SpanFile,
)
from kvnode.protocol.types import NO_BALLOT, Ballot, NodeId


class Translation(Struct):
    """A request for a file, and what the messages of protocol 2 have brought for it."""

    source: NodeId
    request: AskFile
    rows: FileRows
    damaged: list[bytes] = []
    floor: Ballot = NO_BALLOT
    by_keys: bool = False
    """Whether `CopyRegisters` was sent."""


class Protocol2Copies:
    """Both sides of a transfer in the messages of protocol 2."""

    def __init__(self, local: Local, source: Source, receiver: Receiver) -> None:
        self._local = local
        self._outbox = local.outbox
        self._source = source
        self._receiver = receiver
        self._rids = local.questions.asker(from_node(ReplicaRefused, self._on_refused))
        self._asked: dict[int, Translation] = {}

    def rows(self) -> tuple[Handled, ...]:
        """Which handler acts on which message."""
        return (
            from_node(AskBatch, self._on_ask_batch),
            from_node(Batch, self._on_batch),
            from_node(CopyRegisters, self._on_copy_registers),
            from_node(RegistersCopied, self._on_registers_copied),
        )

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        requests = {asked.request.rid for asked in self._asked.values()}
        assert len(requests) == len(self._asked), "one file is asked for by two messages"

    # ---- asking ----------------------------------------------------------------------------

    def ask(self, source: NodeId, request: AskFile) -> None:
        """Ask for a batch in place of a file."""
        is_open = self._receiver.request_to
        self._asked = {rid: t for rid, t in self._asked.items() if is_open(t.source, t.request.rid)}
        self._asked[rid := self._rids.next()] = Translation(source, request, FileRows({}, {}))
        batch = AskBatch(
            rid=rid,
            epoch=request.epoch,
            partition=request.partition,
            leaf=request.leaf,
            bytes_max=request.bytes_max,
            after=request.after,
        )
        self._outbox.send(source, batch)

    def _answered(self, sender: NodeId, rid: int, what: str) -> Translation | None:
        asked = self._asked.get(rid)
        if asked is None or self._receiver.request_to(sender, asked.request.rid) is None:
            self._local.ignore(what)
            return None
        return self._asked.pop(rid)

    def _on_batch(self, sender: NodeId, batch: Batch) -> None:
        if asked := self._answered(sender, batch.rid, "batch"):
            if asked.request.purpose is not Purpose.VOTES:
                asked.rows.records.update((row.key, row.record) for row in batch.rows)
            self._collect(asked, batch, batch.floor)
            self._deliver(asked, batch.leaf, batch.after, thinned=False)

    def _on_refused(self, sender: NodeId, refusal: ReplicaRefused) -> None:
        if asked := self._answered(sender, refusal.rid, "replica_refused"):
            if asked.request.purpose is Purpose.VOTES and not asked.by_keys:
                self._ask_registers(asked, b"")
            else:
                self._receiver.on_refused(sender, ReplicaRefused(asked.request.rid, refusal.reason))

    def _ask_registers(self, asked: Translation, after: bytes) -> None:
        asked.by_keys = True
        self._asked[rid := self._rids.next()] = asked
        self._receiver.wait_on(asked.request.rid)
        self._outbox.send(asked.source, CopyRegisters(rid, after, (asked.request.partition,)))

    def _on_registers_copied(self, sender: NodeId, page: RegistersCopied) -> None:
        if asked := self._answered(sender, page.rid, "registers_copied"):
            self._collect(asked, page, max((f.ballot for f in page.floors), default=NO_BALLOT))
            if page.lost:
                self._receiver.on_refused(sender, ReplicaRefused(asked.request.rid, LOST_VOTES))
            elif page.after:
                self._ask_registers(asked, page.after)
            else:
                self._deliver(asked, asked.request.end, b"", thinned=bool(page.thinned))

    def _collect(self, asked: Translation, answer: Batch | RegistersCopied, floor: Ballot) -> None:
        asked.floor = max(asked.floor, floor)
        asked.damaged += answer.damaged
        for row in answer.registers if isinstance(answer, Batch) else answer.rows:
            if row.record and not acceptable(row.accepted, row.record):
                self._local.counters["malformed_records"] += 1
            elif asked.request.purpose is not Purpose.RECORDS:
                register = Register(max(row.promised, row.accepted), row.accepted, row.record)
                asked.rows.registers[row.key] = encode_register(register)

    def _deliver(self, asked: Translation, leaf: int, after: bytes, *, thinned: bool) -> None:
        file = SpanFile(
            rid=asked.request.rid,
            data=encode_rows(asked.rows),
            rows=len(asked.rows.records) + len(asked.rows.registers),
            leaf=leaf,
            after=after,
            runs=[(asked.request.leaf, asked.request.end)],
            floor=asked.floor,
            damaged=asked.damaged,
            thinned=thinned,
        )
        self._receiver.on_span_file(asked.source, file)

    # ---- answering -------------------------------------------------------------------------

    def _on_ask_batch(self, sender: NodeId, ask: AskBatch) -> None:
        request = AskFile(
            rid=ask.rid,
            epoch=ask.epoch,
            partition=ask.partition,
            purpose=Purpose.MOVE,
            leaf=ask.leaf,
            after=ask.after,
            end=sum(span_of(Partition(ask.partition), self._local.routes.ring.q)),
            bytes_max=min(ask.bytes_max, config.FILE_BYTES_MIN),
        )
        self._source.export(sender, request, partial(_as_batch, request))

    def _on_copy_registers(self, sender: NodeId, ask: CopyRegisters) -> None:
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
            register = local.promises.register(key, local.routes.partition(key), kept)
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
        floors = [Floor(p, self._floor(p)) for p in sorted(telling) if done or many]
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

    def _floor(self, partition: int) -> Ballot:
        """What a node that lost its registers is to take as promised for those that are not here."""
        return max(floor_of(self._outbox, partition), self._local.promises.forgotten(partition))


def _as_batch(request: AskFile, file: SpanFile) -> Batch:
    rows = decode_rows(file.data)
    registers = {key: decode_register(kept) for key, kept in rows.registers.items()}
    return Batch(
        rid=file.rid,
        rows=tuple(Row(*row) for row in rows.records.items()),
        registers=tuple(
            KeptRegister(k, r.promised, r.accepted, r.value) for k, r in registers.items()
        ),
        floor=file.floor,
        leaf=file.leaf,
        done=file.leaf == request.end,
        bytes_left=len(file.data) * (request.end - file.leaf) // max(1, file.leaf - request.leaf),
        damaged=tuple(file.damaged),
        after=file.after,
    )
