"""The publisher: decides whether this node may publish, and when its messages are sent.

Promises: messages are sent in the order in which they were published, and those of a transaction only
after its commit. Never: drops a message that it has accepted. Input: Publish, transactions, periods.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable, Sequence

from msgspec.structs import replace

from kvnode import config
from kvnode.core.notifications.grants import Grants
from kvnode.core.notifications.replies import refuse, to_door, unavailable
from kvnode.core.state.local import Local
from kvnode.protocol import causes
from kvnode.protocol.failures import Failure
from kvnode.protocol.notifications import (
    AskLease,
    CountSubscribers,
    DoorReply,
    ListTopics,
    Publication,
    Publish,
)
from kvnode.protocol.redis.patterns import compiled
from kvnode.protocol.types import Address, NodeId


class Publisher:
    """The messages that are published at one node."""

    def __init__(self, local: Local, grants: Grants) -> None:
        self._local = local
        self._grants = grants
        self.queue: deque[tuple[Publication, Address | None, int]] = deque()
        """Messages that are not sent yet, with the client and the request that wait for that."""
        self._queued_bytes = 0
        self.staged: dict[Hashable, Sequence[Publication]] = {}
        self._asked_periods = 0
        """How often this node, as a new member, has asked for leases."""

    def refusal(self) -> Failure | None:
        """Why this node accepts no message now; None if it does."""
        me, limit = self._local.me, config.PUBLISH_QUEUE_BYTES_MAX
        if self._grants.stopped:
            return causes.STOPPING()
        if self._drained:
            return causes.PUBLISHER_LEAVING(node=me)
        if self._queued_bytes > limit:
            return causes.PUBLISH_QUEUE_FULL(megabytes=limit >> 20, node=me)
        return unavailable(self._local)

    @property
    def _drained(self) -> bool:
        routes = self._local.routes
        return self._local.me in routes.leaving and not routes.held

    def stop(self) -> None:
        """The node is about to exit. While a message is under way, its exit has to be a gap."""
        if not (self.queue or self.staged):
            self._grants.stop()

    def receivers(self, message: Publication) -> int:
        """How many subscriptions a message would reach."""
        return sum(map(self._grants.clients, self._grants.index.matching_message(message)))

    def on_publish(self, client: Address, request: Publish) -> None:
        """PUBLISH outside a transaction."""
        if refusal := self.refusal():
            return refuse(self._local, client, request.rid, refusal)
        self._enqueue(request.message, client, request.rid)
        return self.advance()

    def settle(self, transaction: Hashable, *, committed: bool | None) -> None:
        """A transaction has ended. committed: None if nobody knows."""
        for message in self.staged.pop(transaction, ()):
            if committed:
                self._enqueue(message, None, 0)
            elif committed is None:
                self._enqueue(replace(message, payload=None), None, 0)
        self.advance()

    def _enqueue(self, message: Publication, client: Address | None, rid: int) -> None:
        self.queue.append((message, client, rid))
        self._queued_bytes += message.size
        if not self._asked_periods:
            self._ask_for_leases()

    def advance(self) -> None:
        """Send the messages that need not wait."""
        while self.queue and not (self._grants.congested or self._awaited()):
            message, client, rid = self.queue.popleft()
            self._queued_bytes -= message.size
            self._local.counters["messages_published"] += 1
            receivers = self._grants.publish(message)
            if client is not None:
                to_door(self._local, client, DoorReply(rid, receivers))
        self._grants.set_closed(closed=self._drained and not (self.queue or self.staged))

    def _awaited(self) -> list[NodeId]:
        """The members whose interests a new or restarted member needs before its first message."""
        local, given = self._local, self._grants.given
        if not self._grants.never_published or self._asked_periods > config.LEASE_PERIODS:
            return []
        just_back = local.boot > 1 and local.now - local.started < config.RETURN_MS
        if not (self._grants.newcomer or just_back):
            return []
        in_reach = [each for each in local.routes.others if each not in local.peers.suspected]
        return [each for each in in_reach if each not in given or not given[each].version]

    def _ask_for_leases(self) -> None:
        self._asked_periods += 1
        if unavailable(self._local) is None:
            for member in self._awaited():
                self._local.outbox.send(member, AskLease())

    def on_period(self) -> None:
        """Ask again, or stop waiting."""
        if self.queue:
            self._ask_for_leases()
        self.advance()

    # ---- PUBSUB ----------------------------------------------------------------------------

    def on_list_topics(self, client: Address, request: ListTopics) -> None:
        """Name the cluster's channels or patterns."""
        names = [name for kind, name in self._grants.index.listeners if kind == request.kind]
        matching = tuple(filter(compiled(request.pattern).fullmatch, names))
        to_door(self._local, client, DoorReply(request.rid, matching))

    def on_count_subscribers(self, client: Address, request: CountSubscribers) -> None:
        """Count the cluster's subscribers of some channels."""
        counts = tuple(map(self._grants.clients, request.topics))
        to_door(self._local, client, DoorReply(request.rid, counts))

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        assert bool(self.queue) == bool(self._queued_bytes), "waiting messages are miscounted"
