"""Finds the keys that are due to expire or to be reaped: in the memtables, then in the table's index.

Promises: reads no row of the table that was never due. Never: drops the entry of a row that has a due
time, or cannot be read.

A flush gives each row with a due time an entry, and removes that of a dropped row. It does not look
for the entry of a key that gets a lasting value, which would make every flush dearer. Such an entry is
noticed here when its time comes, and the next flush removes it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from kvnode import config
from kvnode.core.values.due import DueTime, Row, due_in_memory, record_due, register_due
from kvnode.core.values.store import GONE, Unreadable
from kvnode.protocol.types import WallMillis
from kvnode.shell.disk.memtable import DueBlocks
from kvnode.shell.sqlite.layers import Layers


def due_keys(
    layers: Layers, wall: WallMillis, grace_ms: int, *, registers: bool
) -> Iterator[bytes | WallMillis]:
    """`Store.due_keys`. The table comes last, so a row that is flushed meanwhile is not missed."""
    seen: set[bytes | WallMillis] = set()
    for memtable in (layers.memtable, layers.frozen):
        blocks = memtable.due_blocks[registers]
        if registers:
            found = due_in_blocks(memtable.registers, blocks, register_due, wall, grace_ms)
        else:
            found = due_in_blocks(memtable.records, blocks, record_due, wall, grace_ms)
        for key in found:
            seen.add(key)
            yield key
    del memtable, found  # a long pass is not to keep them in memory
    for dead in (False, True):
        for at, key in _entries(layers, registers, dead):
            if at + dead * grace_ms > wall:
                yield at + dead * grace_ms
                break
            yield config.FOREVER_MS if key in seen or _is_stale(layers, registers, key) else key


def _entries(layers: Layers, registers: bool, dead: bool) -> Iterator[tuple[WallMillis, bytes]]:
    after = 0, b""
    while page := layers.table.due(registers, dead, after):
        yield from page
        after = page[-1]


def _is_stale(layers: Layers, registers: bool, key: bytes) -> bool:
    """Whether the key has no due time any more. Then its entry is marked for the next flush."""
    if key in layers.table.hidden or (registers, key) in layers.memtable.undue:
        return True
    try:
        due = (
            register_due(layers.register(key)) if registers else record_due(layers.get(key) or GONE)
        )
    except Unreadable:
        return False
    if due is None:
        layers.memtable.undue.add((registers, key))
        layers.memtable.bytes += len(key) + config.ENTRY_OVERHEAD_BYTES
    return due is None


def due_in_blocks(
    rows: Mapping[bytes, Row],
    blocks: DueBlocks,
    due_of: Callable[[Row], DueTime | None],
    wall: WallMillis,
    grace_ms: int,
) -> Iterator[bytes | WallMillis]:
    """`due_in_memory` for repeated passes: it decodes only blocks that have changed or are due.

    A change shows in the hash, which Python keeps with each bytes object. So writes keep no index.
    """
    keys = list(rows)
    for start in range(0, len(keys), config.SWEEP_BLOCK_ROWS):
        names = keys[start : start + config.SWEEP_BLOCK_ROWS]
        fingerprint = hash((grace_ms, *map(rows.get, names)))
        known, earliest = blocks.get(start, (None, 0))
        if known == fingerprint and earliest > wall:
            yield earliest
            continue
        block = {key: rows[key] for key in names if key in rows}
        earliest = config.FOREVER_MS
        for found in due_in_memory(block, due_of, wall, grace_ms):
            earliest = 0 if isinstance(found, bytes) else min(earliest, found)
            yield found
        blocks[start] = fingerprint, earliest
