"""Between a version, as nodes keep it, and a content, as functions see it.

Promises: what a function has written is what the next one is given. Never: chooses between siblings.
"""

from __future__ import annotations

from kvnode.core.functions.content import Content
from kvnode.protocol.types import Version, pack_meta, unpack_meta


def content_of(version: Version) -> Content:
    """What a function sees of a version."""
    kind, flags, lease = unpack_meta(version.meta)
    return Content(
        value=version.value,
        expires_at=version.expires_at,
        flags=flags,
        kind=kind,
        cas=version.time,
        lease=lease,
    )


def meta_of(content: Content) -> int:
    """What a version keeps of a content beside value and expiry."""
    return pack_meta(content.kind, content.flags, content.lease)
