"""The ports of a simulated node, at which Redis, memcached and DynamoDB clients reach it.

Promises: the code of real nodes (`kvnode/fronts`) serves them, in the node's turns and by its clock.
Never: hides a bug of that code, which would cost a real client only its connection.

    client ─► wire ─► socket ─► `Ports` ─► the node's turn ─► `Ports` ─► socket ─► wire ─► replies
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from random import Random
from typing import TypeVar

from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.content import OK
from kvnode.core.liveness.naming import Naming
from kvnode.core.metering.instruments import ClientDirectory, Presence
from kvnode.core.state.local import Local
from kvnode.fronts.common.asking import Ask
from kvnode.fronts.common.connection import Connection
from kvnode.fronts.dynamodb.connection import HttpConnection, HttpDoor
from kvnode.fronts.failover import Failover
from kvnode.fronts.memcached.connection import MemcachedConnection
from kvnode.fronts.ports.clients import ProtocolPort
from kvnode.fronts.ports.ports import Ports
from kvnode.fronts.protocols import DESKS
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.fronts.redis.errorstats import ErrorStats
from kvnode.fronts.redis.sentinel.commands import Sentinel
from kvnode.fronts.redis.sentinel.connection import SentinelConnection
from kvnode.protocol.messages import Message
from kvnode.protocol.types import MODES, Address, ClientId, Millis, NodeId, WallMillis
from kvnode.sim.world.costs import TurnCost
from kvnode.sim.world.sockets import SimSocket, SimSockets
from kvnode.sim.world.timeline import Timeline, Trace
from kvnode.sim.world.wires import GuestWire, HttpWire, MemcachedWire

NO_PROCESS = Problem("ERR a simulated node has no process to tell of")
WireT = TypeVar("WireT", bound=GuestWire)


def _tell(connection: Connection, question: Ask) -> Reply:
    """What the shell would answer. A simulated node allows a flush."""
    return OK if question[0] == b"FLUSHALL" else NO_PROCESS


class PortDirectory(ClientDirectory):
    """What the core learns of the clients of these ports."""

    def __init__(self, ports: Ports) -> None:
        self._ports = ports

    def has_left(self, client: Address, rid: int) -> bool:
        return isinstance(client, bytes) and self._ports.has_left(client, rid)

    def on_stall(self, now: Millis, *, ends_writes: bool) -> None:
        self._ports.on_stall(now, ends_writes=ends_writes)

    def presence(self, client: Address, rid: int) -> Presence:
        assert isinstance(client, bytes)
        return self._ports.presence(client, rid)

    def collect(self) -> None:
        self._ports.collect()


class SimDoor:
    """The ports of one machine."""

    def __init__(
        self, node: NodeId, timeline: Timeline, trace: Trace, rng: Random, wake: Callable[[], None]
    ) -> None:
        """`wake` asks for a turn of the node."""
        self._node = node
        self._timeline = timeline
        self._trace = trace
        self._rng = rng
        self._wake = wake
        self._number = 0

    def open(self, local: Local, cost: TurnCost, naming: Naming | None = None) -> None:
        """A boot begins. With `naming` it has a Sentinel port."""
        self._local = local
        self._sockets = SimSockets(cost, self._wake)
        self.ports = Ports(local, self._sockets, self._rng, _tell)
        local.activity.directory = PortDirectory(self.ports)
        machines: dict[str, Callable[[int], Connection]] = {
            "redis": RedisConnection,
            "memcached": partial(
                MemcachedConnection, limit=local.settings.max_pair_bytes, caches=local.caches
            ),
            "dynamodb": partial(HttpConnection, door=HttpDoor(self._node.encode())),
        }
        self.failover: Failover | None = None
        if naming is not None:
            sentinel, errors = Sentinel(local.settings.sentinel_master, naming.view), ErrorStats()
            self.failover = Failover(self.ports, naming, sentinel)
            errors.on_unserved = self.failover.on_unserved
            mode = MODES[local.settings.redis_mode]
            machines["redis"] = partial(RedisConnection, mode=mode, errors=errors)
            machines["sentinel"] = partial(SentinelConnection, sentinel=sentinel)
        for protocol, machine in machines.items():
            self.ports.add_port(ProtocolPort(protocol, machine, DESKS[protocol], self._node))

    def close(self) -> None:
        """The process ends, and with it every connection."""
        self._sockets.release()

    def connect(self) -> GuestWire:
        """A new Redis connection. The node must be up."""
        return self.connect_to("redis", GuestWire)

    def connect_http(self) -> HttpWire:
        """The same at the DynamoDB port."""
        return self.connect_to("dynamodb", HttpWire)

    def connect_memcached(self) -> MemcachedWire:
        """The same at the memcached port."""
        return self.connect_to("memcached", MemcachedWire)

    def connect_sentinel(self) -> GuestWire:
        """The same at the Sentinel port."""
        wire = self.connect_to("sentinel", GuestWire)
        wire.expects_close = True  # the port may name nobody
        return wire

    def connect_to(self, protocol: str, kind: type[WireT]) -> WireT:
        """A new connection of this kind."""
        self._number += 1
        wire = kind(self._timeline, self._rng, lambda data: socket.arrive(data))
        socket: SimSocket = SimSocket(self._sockets, wire, partial(self._note, self._number))
        self._sockets.connect(self.ports.ports[protocol], socket)
        return wire

    @property
    def due(self) -> bool:
        """Whether the node's next turn has something from here."""
        return self.ports.ready or self._sockets.has_events

    def receive(self, now: Millis, wall: WallMillis) -> list[tuple[Address, list[Message]]]:
        """What clients ask of the node now."""
        asked: list[tuple[Address, list[Message]]] = list(self.ports.receive(now, wall))
        self._raise_bug()
        return asked

    def on_turn(self) -> None:
        """Before anything of a turn leaves."""
        ports, local = self.ports, self._local
        if self.failover is not None:
            self.failover.on_turn(local.now)
        ports.on_turn(local.now, local.cluster_wall)
        ports.cut_deaf(local.now)
        ports.warnings.clear()

    def hear(self, name: ClientId, messages: list[Message]) -> None:
        """The node answers a client."""
        self.ports.hear(name, messages)
        self._raise_bug()

    def _raise_bug(self) -> None:
        if self.ports.bugs:
            raise self.ports.bugs.pop(0)

    def _note(self, number: int, data: bytes, to_node: bool) -> None:
        client = b"wire %d" % number
        sender, to = (client, self._node) if to_node else (self._node, client)
        self._trace.frame(sender, to, data)
        if self._trace.reads_along:
            self._trace.line(f"{sender!r} > {to!r}: {data!r}")
