"""Which large collections a client may get as one value.

Promises: judges by the head alone. Never: reads a page.
"""

from __future__ import annotations

from kvnode.core.functions.paged.entries import opened
from kvnode.core.functions.paged.reader import PageReader
from kvnode.protocol.redis.kinds import HEAD, STREAM
from kvnode.protocol.redis.pages import head_of, kind_of
from kvnode.protocol.types import Version


def fits_one_value(version: Version, limit: int) -> bool:
    """Whether a version has the head of a collection whose plain value may fit so many bytes."""
    head = head_of(version)
    kind = kind_of(version.meta) ^ HEAD
    if head is None or kind == STREAM:
        return False
    return opened(kind, head, PageReader({})).least_plain_bytes <= limit
