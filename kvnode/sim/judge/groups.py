"""The checker of consumer groups.

Promises: it goes by the replies that clients have got. A delivery whose reply was lost does not count,
so its entries must reach a client in another way. Never: excuses anything by a fault.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from msgspec import Struct


class ReceivedEntry(NamedTuple):
    """An entry in a reply to a consumer."""

    id: bytes
    job: bytes | None
    """None if the reply has no fields for it."""
    is_new: bool
    invoked: int


class GroupHistory(Struct):
    """What the consumers of one group of one stream have seen."""

    received: list[ReceivedEntry] = []
    acknowledged: dict[bytes, int] = {}
    """Id -> when its first XACK was answered."""

    def problems(self, entries: Mapping[bytes, bytes]) -> Iterator[tuple[str, str]]:
        """The broken claims once the group is drained. `entries`: id -> job, for all that were added."""
        as_new = Counter(each.id for each in self.received if each.is_new)
        if twice := [entry_id for entry_id, count in as_new.items() if count > 1]:
            yield "delivered_once", f"{twice} were delivered as new more than once"
        if lost := entries.items() - {(each.id, each.job) for each in self.received}:
            yield "no_lost_element", f"no consumer has got {sorted(lost)}"
        for each in self.received:
            if each.invoked > self.acknowledged.get(each.id, each.invoked):
                yield "delivered_once", f"{each.id!r} was delivered after its acknowledgement"
            if entries.get(each.id, each.job) != each.job:
                yield "no_lost_element", f"{each.id!r} came with {each.job!r}"
