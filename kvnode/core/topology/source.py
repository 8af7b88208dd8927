"""The source: an owner that sends its copy of a partition to the next owner.

Promises: a batch has everything that is held in its leaves, versions and registers, and leaves once
that is durable. It names registers that cannot be read here, so that the next owner casts no ballots
for them. Never: sends a partition that this node does not own, or may not hold completely.
Input: AskBatch. The other side is `taker.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from heapq import merge
from itertools import groupby

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.values.hashtree import Span, span_of
from kvnode.core.values.store import Unreadable, is_hole
from kvnode.core.values.versions import Held
from kvnode.protocol.messages import AskBatch, Batch, KeptRegister, ReplicaRefused, Row
from kvnode.protocol.replication import RECOVERING, UNREADABLE
from kvnode.protocol.ring import Partition
from kvnode.protocol.types import NodeId


class Source:
    """Sends partitions to their next owners."""

    def __init__(self, local: Local, heal: Callable[[bytes, tuple[NodeId, ...]], None]) -> None:
        self._local = local
        self._outbox = local.outbox
        self._heal = heal
        self.bytes_sent = 0

    def on_ask_batch(self, sender: NodeId, ask: AskBatch) -> None:
        """Send the next leaves of a partition, up to the number of bytes that was asked for."""
        local, q = self._local, self._local.routes.ring.q
        peers = local.routes.peers[ask.partition] if ask.partition < q else None
        span = span_of(Partition(min(ask.partition, q - 1)), q)
        if peers is None or not span.start <= ask.leaf <= span.start + span.size:
            return self._refuse(sender, ask.rid, "not an owner of that partition")
        if not local.standing.counts(ask.partition):
            return self._refuse(sender, ask.rid, RECOVERING)
        if not local.standing.votes(ask.partition):
            return self._refuse(sender, ask.rid, "its registers were lost, and are not here again")
        try:
            batch = self._batch(ask, span, peers)
        except Unreadable:
            return self._refuse(sender, ask.rid, UNREADABLE)
        # An ack, because the records may not be durable yet.
        return self._outbox.ack(sender, batch)

    def _refuse(self, sender: NodeId, rid: int, why: str) -> None:
        self._outbox.send(sender, ReplicaRefused(rid, why))

    def _batch(self, ask: AskBatch, span: Span, peers: tuple[NodeId, ...]) -> Batch:
        store, promises, end = self._local.store, self._local.promises, span.start + span.size
        rows: list[Row] = []
        registers: list[KeptRegister] = []
        damaged: list[bytes] = []
        size, following, last = 0, end, b""
        # A register that has only promised is not in the tree.
        leaves = merge(store.tree.held_from(ask.leaf, end), store.register_leaves(ask.leaf, end))
        for walked, (leaf, _) in enumerate(groupby(leaves)):
            work = max(walked, len(rows) + len(registers))
            if size >= ask.bytes_max or work >= config.TRANSFER_KEYS_MAX:
                following = leaf
                break
            entries, kept_here = store.leaf(leaf), store.registers_in(leaf)
            after = ask.after if leaf == ask.leaf else b""
            last = part_of(entries, kept_here, after)
            for key, held in entries:
                if not after < key <= (last or key):
                    continue
                if held is None:
                    self._heal(key, peers)
                    raise Unreadable
                rows.append(Row(key, held.blob))
                size += len(key) + len(held.blob)
            for key, kept in kept_here:
                if not after < key <= (last or key):
                    continue
                if kept is None or is_hole(kept):
                    damaged.append(key)
                    self._outbox.on_hole(key)
                    continue
                one = promises.register(key, ask.partition, kept)
                registers.append(KeptRegister(key, one.promised, one.accepted, one.value))
                size += len(key) + len(one.value)
            if last:
                following = leaf
                break
        self.bytes_sent += size
        told, left = store.tree.slots_in(ask.leaf, following), store.tree.slots_in(following, end)
        floor = promises.floor(ask.partition, self._local.routes)
        return Batch(
            rid=ask.rid,
            rows=tuple(rows),
            registers=tuple(registers),
            floor=floor,
            leaf=following,
            done=following == end,
            bytes_left=left * size // max(1, told),
            damaged=tuple(damaged),
            after=last,
        )


def part_of(
    entries: Sequence[tuple[bytes, Held | None]],
    registers: Sequence[tuple[bytes, bytes | None]],
    after: bytes,
) -> bytes:
    """The last key that one batch takes of a leaf, from `after` on; empty if it takes the rest.

    Keys of one hash tag share a leaf, and may be gigabytes.
    """
    sizes = [(key, len(key) + (len(held.blob) if held else 0)) for key, held in entries]
    sizes += [(key, len(key) + len(kept or b"")) for key, kept in registers]
    room = config.LEAF_PART_BYTES
    if sum(size for _, size in sizes) <= room:
        return b""
    for key, size in sorted(sizes):
        room -= size if key > after else 0
        if room <= 0:
            return key
    return b""
