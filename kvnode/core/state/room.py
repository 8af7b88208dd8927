"""Room: which copies a replica with a full disk still takes (`core/admission/diskfull.py` has the levels).

Promises: below OVERFULL it takes all. Never: refuses what makes a key smaller, until nothing is left.
"""

from __future__ import annotations

from kvnode.core.state.local import Local
from kvnode.core.values.store import EXHAUSTED, OVERFULL
from kvnode.core.values.versions import merge_held
from kvnode.protocol.redis.kinds import HEAD_KINDS, PAGE
from kvnode.protocol.redis.pages import kind_of, size_in
from kvnode.protocol.types import Record, decode_record


def payload(register: Record) -> int:
    """The size of a register's value, or of what its intent would write if that is larger."""
    if not register:
        return 0
    version = register[0]
    write = version.intent.write if version.intent else None
    staged = _size(write[0], write[2]) if write else 0
    return max(_size(version.value, version.meta), staged)


def _size(value: bytes | None, meta: int) -> int:
    """A head has the size of all its elements, so that a pop never grows, wherever they move."""
    if value is None:
        return 0
    if kind_of(meta) in HEAD_KINDS:
        return 8 + size_in(value)
    return 1 if kind_of(meta) == PAGE else 1 + len(value)


def record_fits(local: Local, key: bytes, record: bytes) -> bool:
    """Whether a record may be merged into this node's copy. Raises what `Outbox.merge` raises."""
    fullness = local.store.fullness
    if fullness < OVERFULL:
        return True
    held = local.outbox.read(key)
    merged = merge_held(held, record)
    shrinks = merged.live_bytes <= (held.live_bytes if held is not None else 0)
    return merged is held or (shrinks and fullness < EXHAUSTED)


def register_fits(local: Local, accepted: bytes, proposed: bytes) -> bool:
    """Whether a register may take a value in place of the one that it has accepted."""
    fullness = local.store.fullness
    if fullness < OVERFULL or proposed == accepted:
        return True
    before = payload(decode_record(accepted)) if accepted else 0
    return fullness < EXHAUSTED and payload(decode_record(proposed)) <= before
