"""Redis clients whose connections the node ends while they are behind with reading.

Each pipelines writes and large replies, gives the node a reason to close, and may send more before it reads.
In a run with Sentinel ports, a node that is cut off has a reason of its own.

    writes_are_answered   a write that has taken effect got a reply, unless its node's process ended,
                          or the connection outlasted the time that the manual allows for a close
"""

from __future__ import annotations

from functools import partial
from typing import Any

from msgspec import Struct

from kvnode import config
from kvnode.fronts.ports.ports import Ports
from kvnode.sim.judge.redis import NO_REPLY, Words
from kvnode.sim.workloads.base import RunContext, Workload
from kvnode.sim.workloads.shared.plan import SIZES_DATABASE
from kvnode.sim.world.machine import SimNode
from kvnode.sim.world.wires import GuestWire

CONNECTION_EACH_MS = 500
WRITES_MAX = 6
ECHO_BYTES = (0, 0, 100, 70_000)
"""Two of the largest replies fill a socket."""
UNREAD_MS_MAX = 2_500
LATE_COMMANDS_MAX = 2
ENDINGS = ("quit", "protocol error", "half-close", "half-close behind a pop", "kill")
QUEUE = b"endings:queue"
"""It stays empty."""


class EndingConnection(Struct, kw_only=True):
    """One connection. Each of its writes adds another member to a set of its own."""

    key: bytes
    ending: str
    wire: GuestWire
    machine: SimNode
    ports: Ports
    """Those of the process that has accepted it. The number of a boot repeats after a wipe."""
    began_ms: float
    number: int = 0
    """Its id at the node; 0 until the client knows it."""
    may_send: bool = True
    unanswered: set[bytes] = set()
    """The members whose reply the node owes if it has added them."""

    @property
    def has_lost_its_node(self) -> bool:
        return not self.machine.up or self.machine.door.ports is not self.ports


class EndingClients(Workload):
    """Those of one run."""

    name = "endings"
    chance = 0.3

    def __init__(self, run: RunContext) -> None:
        super().__init__(run)
        self._connections: list[EndingConnection] = []
        for at_ms in range(0, self.case.lasts_ms, CONNECTION_EACH_MS):
            self.after(at_ms + self.rng.uniform(0, CONNECTION_EACH_MS), self._connect)

    def _connect(self) -> None:
        if (node := self.any_node()) is None:
            return
        machine = self.world.node(node)
        connection = EndingConnection(
            key=b"endings:%d" % len(self._connections),
            ending=self.rng.choice(ENDINGS),
            wire=self.run.connect(node, SIZES_DATABASE),
            machine=machine,
            ports=machine.door.ports,
            began_ms=self.world.now_ms,
        )
        self._connections.append(connection)
        self.pending += 1
        connection.wire.expects_close = True
        connection.wire.send([(b"CLIENT", b"ID")], partial(self._send_pipeline, connection))

    def _send_pipeline(self, connection: EndingConnection, number: Any) -> None:
        self.pending -= 1
        if number is NO_REPLY:
            return
        rng, wire = self.rng, connection.wire
        connection.number = number
        wire.reads = False
        for place in range(rng.randint(1, WRITES_MAX)):
            wire.send([(b"ECHO", b"x" * rng.choice(ECHO_BYTES))], lambda _: None)
            self._write(connection, b"%d" % place)
        self.after(rng.uniform(0, 30), self._end, connection)
        unread_ms = rng.uniform(0, UNREAD_MS_MAX)
        for place in range(rng.randint(0, LATE_COMMANDS_MAX)):
            self.after(rng.uniform(0, unread_ms), self._write, connection, b"late %d" % place)
        self.after(unread_ms, wire.resume_reading)

    def _write(self, connection: EndingConnection, member: bytes) -> None:
        def on_reply(reply: object) -> None:
            self.pending -= 1
            if reply is NO_REPLY and not self._is_excused(connection):
                connection.unanswered.add(member)

        if connection.wire.open and connection.may_send:
            self.pending += 1
            connection.wire.send([(b"SADD", connection.key, member)], on_reply)

    def _end(self, connection: EndingConnection) -> None:
        wire = connection.wire
        if not wire.open:
            return
        self.run.outcomes["connections_ended"] += 1
        match connection.ending:
            case "quit":
                wire.send([(b"QUIT",)], lambda _: None)
            case "protocol error":
                wire.expect([(b"PING",)], lambda _: None)
                wire.write(b"*1\r\nPING\r\n")
            case "kill":  # as CLIENT KILL does, which only a real process answers
                if not connection.has_lost_its_node:
                    connection.ports.dismiss(connection.number)
                    connection.machine.wake()
            case _:
                if connection.ending == "half-close behind a pop":
                    pop: Words = b"BLPOP", QUEUE, b"0"
                    wire.send([pop], lambda _: None)
                connection.may_send = False
                wire.hang_up()

    def _is_excused(self, connection: EndingConnection) -> bool:
        lasted_ms = self.world.now_ms - connection.began_ms
        return connection.has_lost_its_node or lasted_ms >= config.CLOSING_MS_MAX

    def check(self) -> None:
        for connection in self._connections:
            if not connection.unanswered:
                continue
            members = self.request(SIZES_DATABASE, (b"SMEMBERS", connection.key))
            if silent := sorted(connection.unanswered.intersection(members)):
                text = f"{silent} were added, and got no reply before the {connection.ending}"
                self.fail("writes_are_answered", connection.key, text)
