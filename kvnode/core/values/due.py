"""Due times: from when a row needs a reaper, as a store's index keeps that.

Promises: a time follows from the row alone, and is not later than the reaper's own. Never: includes
the grace of a tombstone: that is a setting, and may change.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from struct import Struct
from typing import TypeVar

from kvnode import config
from kvnode.core.values.consensus import (
    ACCEPTED,
    DELETED,
    EXPIRING,
    HEAD_BYTES,
    LOCKED,
    PROMISED,
    VALUED,
    expiry_of,
)
from kvnode.core.values.store import HOLE
from kvnode.core.values.versions import Held
from kvnode.protocol.types import WallMillis, decode_stored_record, time_to_wall

Row = TypeVar("Row")
DueTime = tuple[bool, WallMillis]
"""Whether a row is a tombstone, so that the grace is to be added; and its time."""
_time_at = Struct(">Q").unpack_from


def record_due(held: Held) -> DueTime | None:
    """When a value of a record expires, or when its last one died; None if it stays."""
    if held.live_bytes or not held.blob:
        return (False, _bounded(held.expires_at)) if held.expires_at else None
    died = [
        max(time_to_wall(v.time), v.expires_at if v.value is None else 0) for v in held.record()
    ]
    return True, _bounded(max(died, default=0))


def register_due(kept: bytes) -> DueTime | None:
    """When a bare promise or a lock is stale, a value expires, or a register was deleted."""
    if not kept or kept >= HOLE:
        return None
    if kept < VALUED:
        return False, _wall_at(kept, PROMISED) + config.BALLOTS_DEAD_MS
    if kept[0] & LOCKED:
        return False, lock_due(kept)
    if kept[0] & DELETED:
        return True, _wall_at(kept, ACCEPTED)
    return (False, _bounded(expiry_of(kept))) if kept[0] & EXPIRING else None


def lock_due(kept: bytes) -> WallMillis:
    """When the intent in a register is stale. Its transaction's time bounds that of its ballot, which
    a wrong clock may have dated ahead. A very large transaction announces that it takes longer.
    """
    locked_at = _wall_at(kept, ACCEPTED)
    if intent := decode_stored_record(kept[HEAD_BYTES:])[0].intent:
        announced = intent.until - locked_at - config.BALLOTS_DEAD_MS
        locked_at = min(locked_at, time_to_wall(intent.began) + config.BALLOTS_DEAD_MS)
        locked_at += min(max(announced, 0), config.LARGE_INTENT_MS)
    return _bounded(locked_at + config.BALLOTS_DEAD_MS)


def _wall_at(kept: bytes, ballot: slice) -> WallMillis:
    return time_to_wall(_time_at(kept, ballot.start)[0])


def _bounded(wall: int) -> WallMillis:
    return 0 if wall < 0 else wall if wall < config.FOREVER_MS else config.FOREVER_MS


def due_in_memory[Row](
    rows: Mapping[bytes, Row],
    due_of: Callable[[Row], DueTime | None],
    wall: WallMillis,
    grace_ms: int,
) -> Iterator[bytes | WallMillis]:
    """`Store.due_keys` for rows in a dict, which may change meanwhile."""
    keys = list(rows)
    for start in range(0, len(keys), config.SWEEP_MEMORY_ROWS):
        later = config.FOREVER_MS
        for key in keys[start : start + config.SWEEP_MEMORY_ROWS]:
            if (row := rows.get(key)) and (due := due_of(row)):
                at = due[1] + due[0] * grace_ms
                if at <= wall:
                    yield key
                elif at < later:
                    later = at
        yield later
