"""What a row counts toward `BACKGROUND_BYTES_MAX` before it has come from another owner.

Promises: rows that fit by this measure take at most `UNSEEN_ROW_SHARE` times the limit, unless they have
siblings. Never: reads anything.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.protocol.redis.databases import TABLES_HEADER


def unseen_bytes(local: Local, key: bytes) -> int:
    """The bytes that are assumed for the row of a stored key."""
    largest = (
        config.ITEM_BYTES_MAX if key.startswith(TABLES_HEADER) else local.caches.pair_limit(key)
    )
    return largest // config.UNSEEN_ROW_SHARE
