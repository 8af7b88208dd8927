"""The one time of a transaction: the wall time at which all its steps are carried out.

Promises: at that time every value that the owners gave is alive, and every value that they have ended
has expired. Never: ends a value itself. Owners decide that, so that no node shows it afterwards.

Each key is read at its own moment, by its own proposer's clock. The tombstone of an expired value keeps
its expiry (`registers/choice.py`), so the keys themselves tell which times fit all of them:

    ended at 100     alive until 130     any time from 100 to 129 fits
    ended at 100     alive until 100     none fits: read again, and the second key is ended, too
"""

from __future__ import annotations

from collections.abc import Iterable

from kvnode import config
from kvnode.core.functions import Content
from kvnode.protocol.types import WallMillis


def moment_of(contents: Iterable[Content], wall: WallMillis) -> WallMillis | None:
    """The time nearest to `wall` at which the keys hold these contents; None if there is none."""
    earliest, latest = 0, config.FOREVER_MS
    for content in contents:
        if not content.expires_at:
            continue
        if content.value is not None:
            latest = latest if latest < content.expires_at else content.expires_at - 1
        elif content.expires_at <= wall + config.SKEW_MS:
            # A later one was ended by a wrong clock, and must not keep transactions waiting.
            earliest = max(earliest, content.expires_at)
    if earliest <= wall <= latest:
        return wall
    return min(max(wall, earliest), latest) if earliest <= latest else None
