"""The ports of a node for clients of Redis, memcached and DynamoDB: their parts, and the order of a turn.

Promises: a bug in serving one connection costs only that connection. Never: has a socket of its own
(`sockets.py`), or knows what a command means.

    `receive`   `accepting.py`, `reading.py` ─► `serving.py` or `lone.py` ─► the node, as from any client
    `on_turn`   what only time brings about: closes, releases, rates
    `hear`      the node's answers ─► `serving.py` or `lone.py` ─► `sending.py`
"""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

from kvnode import config
from kvnode.core.metering.counts import ClientUsage, PortCounts
from kvnode.core.metering.instruments import Presence
from kvnode.core.state.local import Local
from kvnode.fronts.common.connection import Connection, Visitor
from kvnode.fronts.common.desk import Desk, Tell
from kvnode.fronts.common.oversized import Oversized
from kvnode.fronts.ports.accepting import PortListeners
from kvnode.fronts.ports.buffers import Buffers
from kvnode.fronts.ports.clients import (
    SHARED,
    PortClient,
    ProtocolPort,
)
from kvnode.fronts.ports.closing import LingeringClose
from kvnode.fronts.ports.connections import OpenConnections
from kvnode.fronts.ports.inputs import InputMemory
from kvnode.fronts.ports.lone import LoneCommands
from kvnode.fronts.ports.overdue import OverdueInput
from kvnode.fronts.ports.reading import SocketReader
from kvnode.fronts.ports.sending import ReplySender
from kvnode.fronts.ports.serving import CommandFlow
from kvnode.fronts.ports.sockets import Sockets
from kvnode.fronts.ports.stalls import PortStalls
from kvnode.fronts.ports.statistics import PortStatistics
from kvnode.fronts.ports.subscribers import SubscriberLimits
from kvnode.fronts.ports.watching import SocketWatcher
from kvnode.fronts.ports.withholding import Withholding
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.messages import DoorView, Message
from kvnode.protocol.types import ClientId, Millis, WallMillis


class Ports:
    """All ports of one node, and their connections."""

    def __init__(self, local: Local, sockets: Sockets, rng: Random, tell: Tell) -> None:
        """Each part is made from parts before it, and calls no later one."""
        self.oversized = oversized = Oversized()

        def new_desk(port: ProtocolPort, connection: Connection) -> Desk:
            return port.desk(
                connection,
                rng,
                tell,
                port.lookups,
                oversized,
                paged_keys=local.paged_keys.hinted,
                largest_pair_bytes=lambda: local.caches.largest_pair_bytes,
            )

        def usage_of(label: ClientLabel) -> ClientUsage:
            return local.activity.instruments.usage_of(label)

        self._sockets = sockets
        self._statistics = statistics = PortStatistics(usage_of)
        self.closing = closing = LingeringClose(sockets)
        self._buffers = buffers = Buffers(local.memory, closing)
        self._watcher = watcher = SocketWatcher(sockets, buffers)
        self._withholding = withholding = Withholding(sockets, buffers, watcher, local.memory.limit)
        self._overdue = overdue = OverdueInput(sockets, withholding.withhold)
        self._inputs = inputs = InputMemory(local.memory, sockets, watcher.resume)
        releases = inputs.release, withholding.forget, overdue.forget
        connections = OpenConnections(sockets, watcher, closing, statistics, releases)
        self._connections = connections
        self._listeners = listeners = PortListeners(
            sockets, connections, closing, overdue, new_desk
        )
        self._stalls = PortStalls(local.abandoned, connections, listeners, overdue, withholding)
        self._sender = sender = ReplySender(buffers, watcher, connections, closing)
        self._reader = SocketReader(local, sockets, connections, listeners, overdue, sender)
        self._subscribers = SubscriberLimits(buffers, watcher, connections, closing, overdue)
        self._lone = LoneCommands(watcher, connections, overdue, sender)
        self._flow = CommandFlow(
            sockets,
            buffers=buffers,
            watcher=watcher,
            withholding=withholding,
            overdue=overdue,
            inputs=inputs,
            connections=connections,
            sender=sender,
            subscribers=self._subscribers,
            lone=self._lone,
        )
        self.ports = statistics.ports
        self.clients = connections.clients
        self.bugs = connections.bugs
        """The loop takes them out, and reports them."""
        self.warnings = self._subscribers.warnings
        """The loop takes them out, as events."""
        self._wall: WallMillis = 0
        self._swept_at: Millis = 0
        local.requests.doors = statistics.counts

    def add_port(self, port: ProtocolPort) -> None:
        """Accept the connections of a port."""
        self._statistics.add_port(port)
        self._listeners.add_port(port)

    # ---- a turn ----------------------------------------------------------------------------

    @property
    def ready(self) -> bool:
        """Whether the node's next turn has something from here already."""
        return bool(self._connections.requests or self._watcher.resumed)

    @property
    def timed(self) -> bool:
        """Whether a connection waits for nothing but time."""
        return bool(
            self._withholding.until or self._connections.dismissed or self.closing.connections
        )

    def receive(self, now: Millis, wall: WallMillis) -> Iterator[tuple[ClientId, list[Message]]]:
        """What clients ask of the node now."""
        connections, flow = self._connections, self._flow
        self._stalls.check(now)
        if connections.requests:
            yield from connections.take_requests()
        if self._watcher.resumed:
            for client in self._watcher.take_resumed():
                try:
                    messages = [] if client.closed else flow.resume(client, now, wall)
                except Exception as bug:  # noqa: BLE001 -- as below
                    messages = connections.drop(client, bug)
                if messages:
                    yield client.name, messages
        for client, data in self._reader.read(now):
            try:
                messages = flow.take_in(client, data, now, wall)
            except Exception as bug:  # noqa: BLE001 -- only this connection's state is in doubt
                messages = connections.drop(client, bug)
            if messages:
                yield client.name, messages
        if self._lone.requests:
            yield SHARED, self._lone.take_requests()

    def on_turn(self, now: Millis, wall: WallMillis, *, deaf: bool = False) -> None:
        """Time passes: close what was ended, and count the commands of the last second.

        deaf: the node has not looked at its sockets in this turn.
        """
        self._wall = self.oversized.wall = wall
        self._connections.on_turn(now)
        if not deaf:
            self._stalls.check(now)
            self._stalls.listened_at = now
            if self._withholding.until:
                self._release_withheld(now)
            if self._listeners.unaccepted:
                self._listeners.accept_waiting(now)
        if self._inputs.waiting:
            self._inputs.reclaim(now)
        passed = now - self._swept_at
        if passed >= config.COMMANDS_LATELY_MS:
            self._swept_at = now
            self._statistics.update_rates(passed)
            self._subscribers.close_departed_waiters()
            self._stalls.forget_interrupted(now)

    def _release_withheld(self, now: Millis) -> None:
        after_stall = now < self._stalls.recovers_until
        for client, is_quiet in self._withholding.due(now, after_stall=after_stall):
            if is_quiet and client.overdue_bytes:
                self._overdue.before_step(client)
                client.overdue_bytes = 0
            self._withholding.release(client, now)
            self._sender.flush(client, now)

    def cut_deaf(self, now: Millis) -> list[str]:
        """Once in a turn: `ReplySender.cut_deaf`."""
        return self._sender.cut_deaf(now)

    def hear(self, name: ClientId, messages: list[Message]) -> None:
        """The node's answers to a client."""
        connections = self._connections
        if name == SHARED:
            self._lone.hear(messages, connections.now, self._wall)
            return
        client = self.clients.get(name)
        if client is None:
            return  # it has left
        try:
            following = self._flow.hear(client, messages, connections.now, self._wall)
        except Exception as bug:  # noqa: BLE001 -- as in `receive`
            following = connections.drop(client, bug)
        if following:
            connections.requests.append((name, following))
        if (
            client.out
            and self.kept_bytes > config.PIPELINE_BYTES_MAX
            and any(client.desk.connection.subscribed)
        ):
            self._subscribers.shed()

    # ---- who waits for a request -----------------------------------------------------------

    def sender(self, name: bytes, rid: int) -> PortClient | None:
        """The connection of a request that is not answered yet; None if it is closed."""
        return self._lone.clients.get(rid) if name == SHARED else self.clients.get(ClientId(name))

    def has_left(self, name: bytes, rid: int) -> bool:
        """Whether the client of a request that is not answered yet is seen to have closed."""
        client = self.sender(name, rid)
        return client is None or self._overdue.has_left(client)

    def presence(self, name: bytes, rid: int) -> Presence:
        """After a stall: whether the client of a request that is not answered yet still waits for it."""
        client = self.sender(name, rid)
        if client is None or client.closed:
            return Presence.GONE
        return self._overdue.presence(client, rid)

    def on_stall(self, now: Millis, *, ends_writes: bool = False) -> None:
        """`PortStalls.on_stall`."""
        self._stalls.on_stall(now, ends_writes=ends_writes)

    def interrupt_waiting(self, now: Millis, waited_ms: Millis) -> None:
        """`PortStalls.interrupt_waiting`."""
        self._stalls.interrupt_waiting(now, waited_ms)

    # ---- ending ----------------------------------------------------------------------------

    def dismiss(self, number: int) -> None:
        """`OpenConnections.dismiss`."""
        self._connections.dismiss(number)

    def stop(self) -> None:
        """The node stops: accept no connection or command, and close each one after its last reply."""
        self._reader.stop()
        self._listeners.stop()
        self._connections.stop(self._wall)

    @property
    def drained(self) -> bool:
        """Whether every client of a stopping node has its replies."""
        return not (self.clients or self.closing.connections)

    def close(self) -> None:
        """Close every connection."""
        self._connections.close_all()

    # ---- reports ---------------------------------------------------------------------------

    @property
    def visitors(self) -> list[Visitor]:
        """Who is connected."""
        return [
            client.visitor(self._connections.now, *self._sockets.describe(client))
            for client in self.clients.values()
            if client not in self._connections.dismissed
        ]

    @property
    def kept_bytes(self) -> int:
        """`Buffers.kept_bytes`."""
        return self._buffers.kept_bytes

    @property
    def totals(self) -> dict[str, int]:
        """What Redis clients have done since the boot, by the names of INFO."""
        self.collect()
        return self._statistics.totals

    @property
    def commands(self) -> PortCounts:
        """The commands of Redis clients since the boot."""
        self.collect()
        return self.ports["redis"].counts

    def counters(self) -> dict[str, int]:
        """What the ports add to the counters of a report."""
        return {
            "oversized_writes": self.oversized.total,
            "connections_abandoned": self._overdue.abandoned,
            **self._statistics.counters(failed_accepts=self._listeners.failed_accepts),
        }

    def collect(self) -> None:
        """Add what the connections have counted to their ports and their clients."""
        for client in self.clients.values():
            if client.usage.commands or client.usage.reply_bytes:
                self._statistics.collect(client)

    def views(self) -> tuple[DoorView, ...]:
        """Each port, and how much it is used."""
        return tuple(port.view for port in self.ports.values())
