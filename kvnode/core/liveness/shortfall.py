"""The shortfall of a node with a Sentinel port: whether another node would serve its clients better.

Promises: only this node's disk or links make it sick. Dead peers, and trouble that all nodes share, cost every
node the same partitions. It says so no sooner than `SENTINEL_DOWN_MS` after it began to drop abandoned writes.
Never: looks at this node's queue or processor, because the load would follow the name.

    serves as much as any ─► a contact serves more ─► for `SENTINEL_DOWN_MS`, and the trouble is still there
                             (`exists`)               (`is_sick`)
"""

from __future__ import annotations

from collections.abc import Iterable, Set

from kvnode import config
from kvnode.core.liveness.health import Health
from kvnode.core.state.local import Local
from kvnode.protocol.availability import ReachTable, mask_of_names
from kvnode.protocol.liveness import Fitness, SentinelState
from kvnode.protocol.types import Millis, NodeId


class Shortfall:
    """That of one node, as of the last `update`."""

    def __init__(self, local: Local, health: Health) -> None:
        self._local = local
        self._health = health
        self.unserved = 0
        """The partitions for which this node has no majority of owners that answer it promptly."""
        self._since: Millis | None = None
        """From when a fit contact has had fewer of them."""
        self.is_sick = False
        """Invariant: only while the shortfall `exists`."""
        self._stays_until: Millis = 0
        self._counted: tuple[object, int] = None, 0
        """The ring and the troubled nodes of the last count, and its result."""

    @property
    def exists(self) -> bool:
        """Whether a contact serves more partitions."""
        return self._since is not None

    def on_succeeding(self, now: Millis) -> None:
        """This node is named in place of a sick one. It keeps the name for a while, whatever it finds."""
        self._stays_until = now + config.SENTINEL_STAYS_MS
        self.is_sick = False

    def update(self, now: Millis, contacts: Iterable[SentinelState]) -> None:
        """Compare this node with the contacts that have the port."""
        health = self._health
        unserved = self._count(health.troubled_since(now - config.SICK_FOR_MS))
        self.unserved = max(unserved, self.unserved) if health.is_behind else unserved
        numbers = [state.unserved for state in contacts if state.fitness == Fitness.FIT]
        least = min([number for number in numbers if number is not None], default=unserved)
        if unserved <= least:
            self._since = None
            self.is_sick = False
        elif self._since is None:
            self._since = now
        elif not self.is_sick and now >= max(
            self._since + config.SENTINEL_DOWN_MS, self._stays_until
        ):
            self.is_sick = self._count(health.troubled_since(now - 2 * config.BEAT_MS)) > least

    def _count(self, troubled: Set[NodeId]) -> int:
        """Some of a node's replies wait for its own disk, whoever owns the key."""
        local = self._local
        routes, out = local.routes, troubled | local.peers.suspected
        if local.me in out:
            return len(routes.owners)
        if (routes, out) != self._counted[0]:
            table = ReachTable.among(mask_of_names(routes.ring, set(routes.members) - out))
            lost = sum(state.is_lost for state in table.states(routes.ring.owners))
            self._counted = (routes, out), lost
        return self._counted[1]

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert self.exists or not self.is_sick, "a node that serves as much as any is passed over"
