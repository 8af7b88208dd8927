"""Subscribers: the channels and patterns of this node's connections.

Promises: a connection gets every message that the leases bring for it, or a `Gap` and nothing more.
Never: buffers: the front door does. Input: Subscribe, Unsubscribe, messages, gaps.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from kvnode import config
from kvnode.core.notifications.leases import Leases
from kvnode.core.notifications.replies import refuse, to_door, unavailable
from kvnode.core.notifications.topics import TopicIndex
from kvnode.core.state.local import Local
from kvnode.protocol import causes, events
from kvnode.protocol.failures import Failure
from kvnode.protocol.notifications import (
    CountSubscribers,
    DoorReply,
    Gap,
    Publication,
    Push,
    Subscribe,
    Topic,
    Unsubscribe,
)
from kvnode.protocol.types import Address


class Subscribers:
    """The subscribers of one node."""

    def __init__(self, local: Local, leases: Leases) -> None:
        self._local = local
        self._leases = leases
        self._index: TopicIndex[Address] = TopicIndex()
        self._topics: dict[Address, dict[Topic, bool]] = {}
        """Client -> topic -> False while its end is being confirmed."""
        self.interests = 0
        """Invariant: how many of those are True."""

    @property
    def count(self) -> int:
        """How many clients have a subscription."""
        return sum(map(bool, self._topics.values()))

    def on_subscribe(self, client: Address, request: Subscribe) -> None:
        """Add subscriptions."""
        local, own = self._local, self._topics.get(client, {})
        new = [topic for topic in dict.fromkeys(request.topics) if topic not in own]
        if local.standing.starting and local.routes.is_member and unavailable(local):
            # Libraries subscribe again after a broken connection, but not after an error.
            return to_door(local, client, Gap())
        if refusal := unavailable(local) or self._no_room(len(new)) or self._leases.no_room(new):
            return refuse(local, client, request.rid, refusal)
        self._topics[client] = own
        self.interests += len(new)
        for topic in new:
            own[topic] = True
            self._index.add(topic, client)
            self._leases.add(topic)
        return self._leases.when_confirmed(partial(to_door, local, client, DoorReply(request.rid)))

    def on_count_subscribers(self, client: Address, request: CountSubscribers) -> None:
        """Count this node's subscribers of some channels."""
        counts = tuple(len(self._index.listeners.get(topic, ())) for topic in request.topics)
        to_door(self._local, client, DoorReply(request.rid, counts))

    def _no_room(self, more: int) -> Failure | None:
        count, limit = self.interests + more, config.SUBSCRIPTIONS_MAX
        if count > limit:
            return causes.TOO_MANY_SUBSCRIPTIONS(node=self._local.me, count=count, limit=limit)
        return None

    def on_unsubscribe(self, client: Address, request: Unsubscribe) -> None:
        """End subscriptions. Messages that are on their way are still delivered."""

        def confirmed() -> None:
            self._remove(client, request.topics)
            to_door(self._local, client, DoorReply(request.rid))

        self._withdraw(client, request.topics)
        self._leases.when_confirmed(confirmed)

    def forget(self, client: Address) -> None:
        """End all subscriptions of a client at once."""
        topics = list(self._topics.get(client, ()))
        self._withdraw(client, topics)
        self._remove(client, topics)

    def _withdraw(self, client: Address, topics: Iterable[Topic]) -> None:
        own = self._topics.get(client, {})
        for topic in topics:
            if own.get(topic):
                own[topic] = False
                self.interests -= 1
                self._leases.remove(topic)

    def _remove(self, client: Address, topics: Iterable[Topic]) -> None:
        own = self._topics.get(client, {})
        for topic in topics:
            if own.get(topic) is False:
                del own[topic]
                self._index.discard(topic, client)
        if not own:
            self._topics.pop(client, None)

    def deliver(self, message: Publication) -> None:
        """Hand a message to its subscribers."""
        topics = self._index.matching_message(message)
        if message.payload is None:
            why = "the outcome of a transaction that publishes is unknown"
            self._disconnect(self._index.listeners_of(topics), why)
            return
        for topic in topics:
            push = Push(topic, message)
            for client in self._index.listeners[topic]:
                to_door(self._local, client, push)

    def on_gap(self, why: str) -> None:
        """Any message may have been missed."""
        self._disconnect(list(self._topics), why)

    def _disconnect(self, clients: list[Address], why: str) -> None:
        for client in clients:
            self.forget(client)
            to_door(self._local, client, Gap())
        if clients:
            self._local.counters["subscribers_disconnected"] += len(clients)
            self._local.event(
                events.SUBSCRIBERS_MISSED_MESSAGES(subscribers=len(clients), reason=why)
            )

    def check_invariants(self) -> None:
        """What must hold between turns. Raises AssertionError."""
        indexed = sum(map(len, self._index.listeners.values()))
        assert indexed == sum(map(len, self._topics.values())), "a subscription is not indexed"
