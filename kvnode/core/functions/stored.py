"""Between a version, as nodes keep it, and a content, as functions see it.

Promises: what a function has written is what the next one is given. Never: chooses between siblings.
"""

from __future__ import annotations

from kvnode.core.functions.content import Content
from kvnode.protocol.types import Version

KIND_BITS, FLAG_BITS = 8, 32
"""A version's `meta` has the kind of its value in the lowest bits, then a client's flags, then its
lease."""


def content_of(version: Version) -> Content:
    """What a function sees of a version."""
    return Content(
        value=version.value,
        expires_at=version.expires_at,
        flags=(version.meta >> KIND_BITS) % (1 << FLAG_BITS),
        kind=version.meta % (1 << KIND_BITS),
        cas=version.time,
        lease=version.meta >> KIND_BITS + FLAG_BITS,
    )


def meta_of(content: Content) -> int:
    """What a version keeps of a content beside value and expiry."""
    return (content.lease << FLAG_BITS | content.flags) << KIND_BITS | content.kind
