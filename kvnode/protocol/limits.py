"""What is wrong with the value of a put, judged in the same words by clients and nodes.

Promises: a value that is too large, or is not what its `meta` says, is refused with the same
sentence on both sides. Never: sets a limit: the caller gives it.
"""

from __future__ import annotations

import msgspec

from kvnode.protocol.requests import Put
from kvnode.protocol.types import HASH, LEASE_BITS, STRING, unpack_meta


def pair_problem(ask: Put, limit: int) -> str:
    """What is wrong with a key and its value, as a sentence; empty when they can be stored."""
    size = len(ask.key) + (len(ask.value) if ask.value is not None else 0)
    if size > limit:
        return f"key and value are {size} bytes together, the most is {limit}"
    return meta_problem(ask.value, ask.meta) if ask.meta else ""


def meta_problem(value: bytes | None, meta: int) -> str:
    """Why a value cannot have this `meta`; empty if it can."""
    kind, _, lease = unpack_meta(meta)
    if value is None:
        return "a delete or a function has no kind and no flags"
    if kind not in (STRING, HASH) or lease >> LEASE_BITS:
        return f"meta {meta} is not the kind and flags of any value"
    if kind == HASH and not hash_fields(value):
        return "the value is not a hash: that is a msgpack map of one field or more"
    return ""


def hash_fields(value: bytes) -> dict[bytes, bytes]:
    """The fields packed in the value of a hash; none if it is no such value."""
    try:
        return msgspec.msgpack.decode(value, type=dict[bytes, bytes])
    except msgspec.MsgspecError:
        return {}
