"""Rest: the members of an idle cluster send their heartbeats at the same moments.

Promises: heartbeats and gossip are as frequent as ever, whatever the wall clock does. Never: changes a
message, or relies on the others to rest too.

    active    n1 │   │   │        at rest   n1 │   │   │
              n2  │   │   │                 n2 │   │   │
              n3   │   │   │                n3 │   │   │

Most of an idle node's CPU time goes into waking up, and each heartbeat wakes every peer. On multiples
of the wall clock, one wake-up serves them all. A node that becomes active moves its heartbeats apart
again, because background work without a timer advances with each wake-up.
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.protocol.types import Millis


class Rest:
    """Decides whether this node is at rest, and when its heartbeats and gossip are due."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._keys_written = False
        """Whether any key was written since the last heartbeat."""
        self._counts: tuple[int, int] | None = None
        """The numbers of requests and events at the last heartbeat."""
        self._active_at: Millis = 0.0
        self.resting = False

    def on_keys_written(self) -> None:
        """A turn has written keys."""
        self._keys_written = True

    def is_due(self, due: Millis) -> bool:
        """Whether to send now. At rest, a peer whose clock is slightly ahead takes this node along."""
        early = config.SLOW_TICK_MS if self.resting else 0
        return self._local.now + early >= due

    def next_due(self, period: int) -> Millis:
        """When something that was just sent is due again: at most a period and a slow tick from now."""
        local = self._local
        if not self.resting:
            return local.now + period
        early = config.SLOW_TICK_MS
        return local.now + early + period - (local.cluster_wall + early) % period

    def next_beat(self, period: int) -> Millis:
        """`next_due` for a heartbeat. Here the rest begins and ends."""
        local, members = self._local, self._local.routes.members
        counts = local.requests.total, local.events.number
        if self._keys_written or counts != self._counts or local.peers.suspected:
            self._active_at = local.now
        self._keys_written = False
        self._counts = counts
        was_resting = self.resting
        self.resting = local.now - self._active_at >= config.REST_AFTER_MS
        if was_resting and not self.resting:
            return local.now + period * (members.index(local.me) + 1) / len(members)
        return self.next_due(period)
