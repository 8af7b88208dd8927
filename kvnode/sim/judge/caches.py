"""The checker of a cache: a value may vanish at any time, and never comes back.

Promises: it needs each value to be written once. Never: judges other databases, whose checkers take
an eviction for a lost write.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kvnode.sim.judge.history import Fate


class CacheCall(NamedTuple):
    """A read or a write of one key."""

    writes: bool
    value: bytes | None
    """What it wrote or found; None for a delete or a miss."""
    fate: Fate
    invoked: int
    ended: int


def revivals(calls: Sequence[CacheCall]) -> Iterator[str]:
    """The reads of one key that show what was never written, or was gone before they began."""
    written = {call.value for call in calls if call.writes and call.fate is not Fate.FAILED}
    done = [call for call in calls if call.fate is Fate.OK]
    for read in done:
        if read.writes or read.value is None:
            continue
        if read.value not in written:
            yield f"{read.value[:12]!r} was read, and never written"
        stored_by = min(call.ended for call in done if call.value == read.value)
        between = [call for call in done if stored_by < call.invoked and call.ended < read.invoked]
        if any(call.value != read.value for call in between):
            yield f"{read.value[:12]!r} was gone, and is read again at {read.invoked}"
