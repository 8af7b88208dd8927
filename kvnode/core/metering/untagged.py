"""The recent work that commits in one round only because all keys have the same owners.

On more nodes than copies it would take three. `kvctl cluster plan` and the autoscaler judge by this.

Promises: the counts cover between one and two times `UNTAGGED_WINDOW_MS`. Never: keeps a key.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from kvnode import config
from kvnode.core.metering.counts import RequestCounts
from kvnode.protocol.reports import RECENT_PIPELINED, RECENT_REQUESTS, RECENT_UNTAGGED
from kvnode.protocol.ring import hash_slot
from kvnode.protocol.transactions import Transact
from kvnode.protocol.types import Millis


def spans_slots(keys: Iterable[bytes]) -> bool:
    """Whether these keys lack a common hash tag."""
    slots = map(hash_slot, keys)
    first = next(slots, 0)
    return any(map(first.__ne__, slots))


class UntaggedWork:
    """The counts of one node."""

    def __init__(self, requests: RequestCounts) -> None:
        self._requests = requests
        self._totals: Counter[str] = Counter()
        self._snapshots = Counter[str](), Counter[str]()
        """The totals at the beginning of the last window, and of the present one."""
        self._window_ends: Millis = 0.0

    def committed(self, request: Transact) -> None:
        """Count the commands of a transaction or pipeline whose keys are in several slots."""
        self._totals[RECENT_PIPELINED if request.pipelined else RECENT_UNTAGGED] += len(
            request.steps
        )

    def advance(self, now: Millis) -> None:
        """Begin the next window if it is due."""
        if now >= self._window_ends:
            self._window_ends = now + config.UNTAGGED_WINDOW_MS
            self._snapshots = self._snapshots[1], self._current()

    def recent(self) -> dict[str, int]:
        """The counters for a node's report."""
        return dict(self._current() - self._snapshots[0])

    def _current(self) -> Counter[str]:
        return self._totals + Counter({RECENT_REQUESTS: self._requests.total})
