"""Cursors of Redis' SCAN: a number that names the last key of a page, at every node.

Promises: a cursor is above 0 and below 2^53, so that JavaScript holds it exactly. Never: needs state.

A cursor has the key's leaf of the hash tree, and 32 bits of another hash. Whoever holds the key, or its
tombstone, finds it again among the few keys of that leaf.
"""

from __future__ import annotations

from hashlib import blake2b

from kvnode.core.values.hashtree import LEAVES, leaf_of
from kvnode.core.values.store import Store, Unreadable


def cursor_of(key: bytes) -> int:
    """The cursor for the keys after this stored key."""
    return (leaf_of(key) + 1) << 32 | int.from_bytes(blake2b(key, digest_size=4).digest())


def key_at(store: Store, cursor: int) -> bytes:
    """The key that a cursor names; empty if this store has none. Of two keys the lower one, so that a
    scan repeats keys and omits none.
    """
    leaf = (cursor >> 32) - 1
    if not 0 <= leaf < LEAVES:
        return b""
    try:
        keys = [key for key, _ in store.registers_in(leaf)] + [key for key, _ in store.leaf(leaf)]
    except Unreadable:
        return b""
    return min((key for key in keys if cursor_of(key) == cursor), default=b"")
