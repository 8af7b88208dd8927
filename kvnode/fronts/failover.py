"""Failover: tells the Sentinel port's subscribers of a switch, and closes connections whose clients should
go to another node. Most clients ask a Sentinel again only when their connection breaks.

Promises: a command that was accepted gets its reply first, unless it is a blocking one that has found
nothing. Never: closes a connection in mode `eventual` unless it is sick, or exists on a node without the
Sentinel port.

    this node                              closes
    is cut off                             connections that it has refused, subscribers and blocked commands
    is cut off, and names nobody           also the subscribers of the Sentinel port
    refuses some, and names another node   connections that it has refused
    is sick, and names another node        the same, and once all connections if it was named itself

In each of these states, and before it says that it is sick, its waiting writes end with their clients' closes.
"""

from __future__ import annotations

from typing import Protocol, cast

from kvnode import config
from kvnode.auth.roles import REDIS, SENTINEL
from kvnode.fronts.ports.clients import PortClient, client_name
from kvnode.fronts.ports.ports import Ports
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.fronts.redis.sentinel.commands import Sentinel
from kvnode.fronts.redis.sentinel.connection import SentinelConnection
from kvnode.protocol.liveness import Named
from kvnode.protocol.messages import Message
from kvnode.protocol.notifications import Publication, Push, Topic, TopicKind
from kvnode.protocol.redis.patterns import matches
from kvnode.protocol.types import EVENTUAL, Millis, NodeId


class NamingState(Protocol):
    """What is needed of `core/liveness/naming.py`."""

    @property
    def me(self) -> NodeId:
        """This node."""

    @property
    def named(self) -> Named | None:
        """The node for clients."""

    @property
    def in_doubt(self) -> bool:
        """Whether another one may be named in a moment."""

    @property
    def cut_off(self) -> bool:
        """Whether this node has lost the majority of the members."""

    @property
    def is_passed_over(self) -> bool:
        """Whether this node refuses or fails some requests, and names another one."""

    @property
    def is_sick(self) -> bool:
        """Whether its disk or its links make another node the better one."""

    @property
    def may_lose_clients(self) -> bool:
        """Whether clients that time out here may write again through another node."""


class Failover:
    """The rule above, for the ports of one node."""

    def __init__(self, ports: Ports, naming: NamingState, sentinel: Sentinel) -> None:
        self._ports = ports
        self.naming = naming
        self._sentinel = sentinel
        self._me = naming.me
        self._last_named: Named | None = None
        self._was_in_doubt = False
        self._was_named = False
        """Whether Sentinel ports may have sent clients here since they were last sent away."""
        self._sweep_at: Millis = 0
        self._ending: dict[PortClient, None] = {}
        """Connections that take no further command, and are closed after their last reply."""
        self.counters = {"sentinel_switches": 0, "connections_sent_away": 0}

    def on_unserved(self, number: int) -> None:
        """A Redis connection gets an error that another node might not give."""
        client = self._ports.clients.get(client_name(number))
        if client is not None and (self.naming.cut_off or self.naming.is_passed_over):
            self._end(client)

    def on_turn(self, now: Millis) -> None:
        """To be called before `Ports.on_turn`, which closes what is dismissed here."""
        named = self.naming.named
        if named is not None:
            before, self._last_named = self._last_named, named
            if before is not None and before.address != named.address:
                self._publish(self._sentinel.switch_messages(before, named))
            self._was_named |= named.node == self._me
        was_in_doubt, self._was_in_doubt = self._was_in_doubt, self.naming.in_doubt
        if was_in_doubt and not self._was_in_doubt:
            self._answer_held()
        if now >= self._sweep_at:
            self._sweep_at = now + config.SENTINEL_SWEEP_MS
            if self.naming.may_lose_clients:
                self._sweep(now)
        if self._ending:
            self._dismiss_answered()

    def _sweep(self, now: Millis) -> None:
        naming = self.naming
        self._ports.interrupt_waiting(now, config.SENTINEL_WAITED_MS)
        sends_all_away = self._was_named and naming.is_sick and naming.is_passed_over
        if sends_all_away:
            self._was_named = False
        for client in self._ports.clients.values():
            is_redis = client.port.protocol == REDIS
            waits_in_vain = naming.cut_off and _waits(client) and (is_redis or naming.named is None)
            if waits_in_vain or (sends_all_away and is_redis):
                self._end(client)

    def _answer_held(self) -> None:
        for client in list(self._ports.clients.values()):
            connection = client.desk.connection
            if isinstance(connection, SentinelConnection) and connection.deferred:
                connection.go_on()
                self._ports.hear(client.name, [])

    def _publish(self, messages: list[Publication]) -> None:
        self.counters["sentinel_switches"] += 1
        for client in list(self._ports.clients.values()):
            topics = client.desk.connection.topics if client.port.protocol == SENTINEL else ()
            pushes = [
                Push(t, each) for each in messages for t in topics if _covers(t, each.channel)
            ]
            if pushes:
                self._ports.hear(client.name, cast("list[Message]", pushes))

    def _end(self, client: PortClient) -> None:
        connection = client.desk.connection
        assert isinstance(connection, RedisConnection)
        stays = connection.mode == EVENTUAL and not (
            self.naming.is_sick and self.naming.is_passed_over
        )
        if not stays and client not in self._ending:
            connection.end()
            self._ending[client] = None
            self.counters["connections_sent_away"] += 1

    def _dismiss_answered(self) -> None:
        for client in list(self._ending):
            connection = client.desk.connection
            is_blocked = connection.listener is not None and connection.listener.blocked
            is_answered = (connection.idle or is_blocked) and not client.out
            if is_answered or client.name not in self._ports.clients:
                del self._ending[client]
                self._ports.dismiss(connection.number)


def _waits(client: PortClient) -> bool:
    """Whether a client waits for a message or a pop, so that it would never see an error."""
    connection = client.desk.connection
    listener = connection.listener
    return listener is not None and (listener.blocked or any(connection.subscribed))


def _covers(topic: Topic, channel: bytes) -> bool:
    return (
        matches(topic.name, channel) if topic.kind == TopicKind.PATTERN else topic.name == channel
    )
