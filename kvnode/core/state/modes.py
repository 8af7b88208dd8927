"""The mode of a key: whether its register or its versions are what a plain request means.

Promises: every node applies one rule, to its own disk or to what a majority has told. Never: stores
a mode.

    strong     the register has a value or an intent, or a tombstone that no live version is dated after
    eventual   otherwise, if the key has a live version
    none       otherwise: the next write decides

A live version of a strong key is a *stray*. A node acknowledged it that did not know of the register.
It stays readable in mode `eventual`, until `kvctl convert` resolves it. So is a client's delete that has
missed the value of the register: it was acknowledged, and the value is still there.
"""

from __future__ import annotations

from kvnode.core.state.local import Local
from kvnode.core.values.consensus import decode_register
from kvnode.core.values.store import Unreadable
from kvnode.core.values.versions import live
from kvnode.protocol.context import join
from kvnode.protocol.requests import Put
from kvnode.protocol.types import TIME_MAX, Record, Time, decode_record, missed_deletes


def vacant(register: Record) -> bool:
    """Whether a register has neither a value nor an intent."""
    return not register or (register[0].value is None and register[0].intent is None)


def is_eventual(register: Record, newest: Time) -> bool:
    """Whether a key has mode `eventual`. newest: the time of its newest live version; 0 for none."""
    return vacant(register) and newest > (register[0].time if register else 0)


def newest_version(local: Local, key: bytes) -> Time:
    """The time of the newest live version here; 0 for none. A damaged record may have any."""
    try:
        held = local.outbox.read(key)
    except Unreadable:
        return TIME_MAX
    if held is None or not held.live_bytes:
        return 0
    return max((version.time for version in live(held.record(), local.cluster_wall)), default=0)


def strong_value(local: Local, key: bytes) -> Record:
    """What this node has accepted for a key, if that makes the key strong. Raises `Unreadable`."""
    blob = decode_register(local.outbox.register(key)).value
    register = decode_record(blob) if blob else ()
    if register and vacant(register):
        # A tombstone of time 0 is what a transaction leaves of a key that never was.
        unwritten = not register[0].time
        return () if unwritten or is_eventual(register, newest_version(local, key)) else register
    return register


def strong_here(local: Local, key: bytes) -> bool:
    """Whether a key is strong by this node's disk. One with a damaged register may be."""
    try:
        return local.outbox.may_have_register(key) and bool(strong_value(local, key))
    except Unreadable:
        return True


def eventual_here(local: Local, key: bytes) -> bool:
    """Whether a key has mode `eventual` by this node's disk."""
    return newest_version(local, key) > 0 and not strong_here(local, key)


def was_made_in_eventual(local: Local, put: Put) -> bool:
    """Whether a named write is in the history of versions that were converted or deleted.

    The tombstone with which an attempt takes its version back has neither a name nor `meta`, and
    does not count. A damaged record may have any write that was attempted before.
    """
    try:
        held = local.outbox.read(put.key)
    except Unreadable:
        return put.retry
    if held is None:
        return False
    record = tuple(v for v in held.record() if v.value is not None or v.author or v.meta)
    ended = any(version.value is None for version in record)
    return ended and join(record).get(put.author, 0) >= put.number


def has_stray(local: Local, key: bytes) -> bool:
    """Whether this node holds a live version of a strong key, or a delete that has missed it."""
    if newest := newest_version(local, key):
        return newest < TIME_MAX and strong_here(local, key)
    held = local.outbox.read(key)
    try:
        return held is not None and bool(missed_deletes(held.record(), strong_value(local, key)))
    except Unreadable:
        return False
