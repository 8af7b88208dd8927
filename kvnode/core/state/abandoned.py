"""Abandoned writes: the one rule for a node that has stood still.

Promises: after a stall of `FRONT_TIMEOUT_MS`, a request from before whose client has closed begins no further
step that could make a write take effect. That client may have written again through another node, and the old
write would replace the new one. Never: stops a step that settles what has already left.

    a client's request ─► tasks ─► their own requests ─► tasks ...      each task says whom it serves
                                                    └─► the step that lets a write leave asks `presence`

Whatever way a request takes, its write leaves the node as a new version, or as forwarded work. The few places
that do so ask here, in the turn in which it would leave. So a new way of committing needs no check of its own,
and `tests/sim/requests/test_stalled.py` fails for a new such place. The ports look at the sockets
(`fronts/ports/overdue.py`). See docs/internals/stalls.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Protocol, TypeAlias

from kvnode import config
from kvnode.core.metering.activity import Activity
from kvnode.core.metering.counts import DOOR_PREFIX
from kvnode.core.metering.instruments import Presence
from kvnode.protocol.messages import Put
from kvnode.protocol.transactions import COMMIT, ENDINGS
from kvnode.protocol.types import Address, Millis, NodeId

Requests: TypeAlias = Iterable[tuple[Address, int]]
"""Each is named by its sender and its id."""

SETTLING = ENDINGS - {COMMIT}
"""The writes that only end or keep a transaction's intents."""


class Serving(Protocol):
    """A task (`tasks/scheduler.py`)."""

    @property
    def serves(self) -> Callable[[], Requests]:
        """Tells the requests for which it writes."""


class AbandonedWrites:
    """The rule, and the stalls of one node."""

    __slots__ = (
        "_activity",
        "_me",
        "applies",
        "given_up",
        "resumed_at",
        "senders",
        "stood_still_ms",
    )

    def __init__(self, me: NodeId, activity: Activity) -> None:
        self._me = me
        self._activity = activity
        self.applies = False
        """Whether any request from before a stall may be left. The ports set it. Test it first."""
        self.senders: Mapping[int, Serving] = {}
        """The id of an unanswered request of this node -> its task. The scheduler keeps it."""
        self.given_up: set[int] = set()
        """The unanswered transactions of this node whose task waits no longer. The scheduler keeps it."""
        self.resumed_at: Millis = 0
        """When the last stall ended."""
        self.stood_still_ms: Millis = 0
        """The time of all stalls in which the node did no work. It never extends a deadline."""

    def on_stall(self, since: Millis, now: Millis) -> None:
        """No turn has begun in this time. Nothing of the next one has run yet."""
        idle_ms = max(0, now - since - self._activity.instruments.worked_ms(since, now))
        self.resumed_at = now
        self.stood_still_ms += idle_ms
        self._activity.directory.on_stall(now, ends_writes=idle_ms >= config.QUEUE_MS_MAX)

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert 0 <= self.stood_still_ms <= self.resumed_at, "the stalls outlast the node's life"

    def presence(self, requests: Requests) -> Presence:
        """Whether the clients of these requests still wait. The worst among them counts."""
        worst = Presence.WAITING
        for sender, rid in requests:
            if sender == self._me and rid in self.senders:
                worst = max(worst, self.presence(self.senders[rid].serves()))
            elif sender == self._me and rid in self.given_up:
                worst = Presence.GONE
            elif isinstance(sender, bytes) and sender.startswith(DOOR_PREFIX):
                worst = max(worst, self._activity.directory.presence(sender, rid))
        return worst

    def forbids(self, requests: Requests) -> bool:
        """Whether no write may leave for these requests now."""
        return self.presence(requests) is not Presence.WAITING

    def forbids_put(self, sender: Address, put: Put) -> bool:
        """The same for a put of a client or a task."""
        return put.function not in SETTLING and self.forbids([(sender, put.rid)])
