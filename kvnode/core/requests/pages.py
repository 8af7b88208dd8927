"""A page of what a node holds, records and registers, in byte order. Values only.

Promises: whatever is held up to the end of the page is in it. Never: merges the two.
"""

from __future__ import annotations

from typing import NamedTuple

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.state.modes import has_stray
from kvnode.core.state.outbox import Outbox
from kvnode.core.values.consensus import decode_register
from kvnode.core.values.cursors import key_at
from kvnode.core.values.store import is_hole
from kvnode.protocol.consensus import RegisterRow
from kvnode.protocol.replication import ReplicaScanned, ScanReplica
from kvnode.protocol.requests import Row
from kvnode.protocol.types import NO_BALLOT


def part_of(local: Local, ask: ScanReplica) -> tuple[ReplicaScanned, bool] | None:
    """What this node tells of a page, and whether it shows what is not durable yet.

    Nothing of partitions in which it may lack what it once acknowledged, or hold what the others
    buried; None where those are all. Raises `Unreadable` where a damaged record would come.
    """
    if ask.cursor:
        return ReplicaScanned(ask.rid, (), more=False, end=key_at(local.store, ask.cursor)), False
    standing = local.standing
    lost = standing.recovering | standing.voteless
    if lost and lost.issuperset(
        p for p, peers in enumerate(local.routes.peers) if peers is not None
    ):
        return None
    if ask.strays:
        return _strays(local, ask), False
    page = page_of(local.outbox, ask.after, ask.prefix, ask.limit)
    rows, registers = page.rows, page.registers
    if lost:
        partition = local.routes.partition
        rows = tuple(row for row in rows if partition(row.key) not in lost)
        registers = tuple(row for row in registers if partition(row.key) not in lost)
    told = ReplicaScanned(
        rid=ask.rid,
        rows=rows,
        more=bool(page.end),
        registers=registers,
        end=page.end,
        lost=tuple(sorted(lost)),
        damaged=page.damaged,
    )
    return told, page.volatile


def _strays(local: Local, ask: ScanReplica) -> ReplicaScanned:
    """The strong keys with strays, among one page of registers. Raises `Unreadable`."""
    outbox = local.outbox
    rows = outbox.scan(ask.after, ask.prefix, 1)[0] if outbox.any_registers else ()
    # Registers before the next record have none beside them. Mostly that skips nearly all.
    page = (
        outbox.scan_registers(max(ask.after, rows[0].key[:-1]), ask.prefix, ask.limit)
        if rows
        else ()
    )
    keys, size, end = [], 0, b""
    for key, register in page:
        keys.append(key)
        size += len(register or b"")
        if len(keys) == ask.limit or size > config.SCAN_PAGE_BYTES_MAX:
            end = key
            break
    strays = tuple(key for key in keys if has_stray(local, key))
    return ReplicaScanned(rid=ask.rid, rows=(), more=bool(end), end=end, strays=strays)


class Page(NamedTuple):
    """What is held of some keys in a row."""

    rows: tuple[Row, ...]
    registers: tuple[RegisterRow, ...]
    """Those that accepted something."""
    end: bytes
    """Its last key, shown or not; empty where there is nothing after it."""
    volatile: bool
    """Whether it shows what is not durable yet."""
    damaged: tuple[bytes, ...] = ()
    """Keys whose registers cannot be read."""


def page_of(outbox: Outbox, after: bytes, prefix: bytes, limit: int) -> Page:
    """A page. Raises `Unreadable` where a damaged record would come."""
    rows, more = outbox.scan(after, prefix, limit)
    volatile = outbox.volatile
    if not outbox.any_registers:
        return Page(rows, (), rows[-1].key if more else b"", volatile)
    kept: list[tuple[bytes, RegisterRow | None]] = []
    damaged: list[bytes] = []
    size, cut = 0, False
    for key, register in outbox.scan_registers(after, prefix, limit):
        if register is None or is_hole(register):
            damaged.append(key)
            kept.append((key, None))
            continue
        known = decode_register(register)
        size += len(known.value)
        if cut := bool(kept) and size > config.SCAN_PAGE_BYTES_MAX:
            break
        row = RegisterRow(key, known.accepted, known.value)
        kept.append((key, row if known.accepted != NO_BALLOT else None))
    more_registers = cut or len(kept) == limit
    ends = [rows[-1].key] if more else []
    ends += [kept[-1][0]] if more_registers else []
    end = min(ends, default=b"")
    return Page(
        rows=tuple(row for row in rows if not end or row.key <= end),
        registers=tuple(row for key, row in kept if row is not None and (not end or key <= end)),
        end=end,
        volatile=volatile or bool(kept),
        damaged=tuple(key for key in damaged if not end or key <= end),
    )
