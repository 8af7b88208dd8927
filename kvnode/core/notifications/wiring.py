"""The wiring of notifications.

Promises: a node without interests and grants sends nothing and sets no timer. Never: decides.

    publisher, changes ─► grants ─ Notices ─► leases ─► subscribers, waiters, watches
"""

from __future__ import annotations

from kvnode import config
from kvnode.core.notifications.changes import ChangedKeys
from kvnode.core.notifications.grants import Grants
from kvnode.core.notifications.leases import Leases
from kvnode.core.notifications.publisher import Publisher
from kvnode.core.notifications.subscribers import Subscribers
from kvnode.core.notifications.waiters import PopWaiters
from kvnode.core.notifications.watches import Watches
from kvnode.core.state.deadlines import NO_TIMER
from kvnode.core.state.dispatch import Handled, from_client, from_node
from kvnode.core.state.local import Local
from kvnode.core.state.ringchange import RingChange, RingStage, ring_hook
from kvnode.protocol import notifications as n
from kvnode.protocol.queues import AskQueues
from kvnode.protocol.types import Address, Millis, NodeId


class Notifications:
    """The mechanisms of notifications in one node."""

    def __init__(self, local: Local) -> None:
        self._local = local
        self._grants = Grants(local, self._on_key_topics)
        self.changes = ChangedKeys(local, self._grants)
        self.publisher = Publisher(local, self._grants)
        self._leases = Leases(local, self)
        self._subscribers = Subscribers(local, self._leases)
        self._waiters = PopWaiters(local, self._leases)
        self._watches = Watches(local, self._leases)
        self._next_period: Millis = 0

    def rows_for_clients(self) -> tuple[Handled, ...]:
        """What a client or a front door may say, and who acts on it."""
        per_node = self._local.settings.pubsub_counts == "node"
        counter = self._subscribers if per_node else self.publisher
        return (
            from_client(n.WatchKeys, self._watches.on_watch),
            from_client(n.Subscribe, self._subscribers.on_subscribe),
            from_client(n.Unsubscribe, self._subscribers.on_unsubscribe),
            from_client(n.Publish, self.publisher.on_publish),
            from_client(n.ListTopics, self.publisher.on_list_topics),
            from_client(n.CountSubscribers, counter.on_count_subscribers),
            from_client(n.AwaitKeys, self._waiters.on_await_keys),
            from_client(n.EndWait, self._waiters.on_end_wait),
            from_client(AskQueues, self._waiters.on_ask_queues),
            from_client(n.Disconnected, self._on_disconnected),
        )

    def rows_for_nodes(self) -> tuple[Handled, ...]:
        """What a member may say, and who acts on it."""
        return (
            from_node(n.RenewLease, self._on_lease),
            from_node(n.Notices, self._leases.on_notices),
            from_node(n.AskLease, self._on_ask_lease),
        )

    def counts(self) -> dict[str, int]:
        """How many clients of this node listen, for its report."""
        return {
            "subscribers": self._subscribers.count,
            "subscriptions": self._subscribers.interests,
            "waiters": self._waiters.count,
            "watches": self._watches.interests,
        }

    def _on_lease(self, holder: NodeId, renewal: n.RenewLease) -> None:
        self._grants.on_lease(holder, renewal)
        self.publisher.advance()
        self._grants.flush()

    def _on_ask_lease(self, member: NodeId, _: n.AskLease) -> None:
        self._leases.open()

    def _on_disconnected(self, client: Address, request: n.Disconnected) -> None:
        self._subscribers.forget(client)
        self._waiters.forget(client)

    def _on_key_topics(self) -> None:
        self.changes.on_topics()

    # ---- what the leases bring -------------------------------------------------------------

    def deliver(self, notices: n.Notices) -> None:
        """Act on the next notices of a member."""
        for message in notices.messages:
            self._subscribers.deliver(message)
        if notices.all_keys:
            self.recheck()
        elif notices.keys:
            for key in notices.keys:
                self._waiters.on_change(key)
            self._watches.on_changes(notices.keys)

    def recheck(self, topic: n.Topic | None = None) -> None:
        """Changes of this key may have been missed; None for those of any."""
        if topic is None:
            self._waiters.recheck()
            self._watches.recheck()
        else:
            self._waiters.on_change(topic.name)  # each watch has a confirmation of its own

    def on_gap(self, why: str) -> None:
        """Messages and changes may have been missed."""
        self._subscribers.on_gap(why)
        self.recheck()

    # ---- rings and time --------------------------------------------------------------------

    @ring_hook(RingStage.SETTLED)
    def on_ring(self, change: RingChange) -> None:
        """This node has another ring."""
        self._grants.on_ring()
        self._leases.on_ring(change.before)
        self.publisher.advance()

    @property
    def wake_at(self) -> Millis:
        """When the next timer is due. Periods can do with the turns that every node has."""
        if not self._leases.held:
            return NO_TIMER
        return min(self._waiters.wake_at, self._watches.wake_at)

    def on_tick(self, now: Millis) -> None:
        """Serve the timers."""
        if not (self._leases.held or self._grants.given or self.publisher.queue):
            return
        self._waiters.on_tick(now)
        self._watches.on_tick(now)
        if now < self._next_period:
            return
        self._next_period = (now // config.RENEW_MS + 1) * config.RENEW_MS
        if not self._local.deaf:  # else the silence of others is this node's own
            self._leases.on_period()
            self._grants.on_period()
            self.changes.on_period()
            self.publisher.on_period()

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        clients = self._subscribers.interests + self._waiters.interests + self._watches.interests
        assert clients == self._leases.interests, "interests are miscounted"
        self._leases.check_invariants()
        self._grants.check_invariants()
        self.changes.check_invariants()
        self.publisher.check_invariants()
        self._subscribers.check_invariants()
        self._waiters.check_invariants()
        self._watches.check_invariants()
