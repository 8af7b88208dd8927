"""The front door of a simulated node, and the wires on which Redis, memcached and DynamoDB clients reach it.

Promises: bytes go through the machines of real nodes (`kvnode/fronts`), in the node's turns and by
its clock. A wire keeps the order of its bytes, cuts them anywhere, and ends with the node's process.
Never: loses bytes of a wire that lasts, or limits them: buffers belong to `shell/doors.py`.

    client ─► GuestWire.send ─► SimDoor.receive ─► Desk ─► the node's turn ─► SimDoor.hear ─► replies
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Container, Sequence
from random import Random
from typing import Any

import hiredis

from kvnode.core.functions import Problem, Reply
from kvnode.core.functions.content import OK
from kvnode.core.metering.counts import DOOR_PREFIX, PortCounts
from kvnode.fronts.common.asking import Ask
from kvnode.fronts.common.connection import Connection
from kvnode.fronts.common.desk import Desk
from kvnode.fronts.dynamodb.connection import HttpConnection, HttpDesk, HttpDoor
from kvnode.fronts.memcached.connection import MemcachedConnection
from kvnode.fronts.redis.connection import RedisConnection
from kvnode.protocol.messages import Message
from kvnode.protocol.types import Address, NodeId, WallMillis
from kvnode.sim.judge.redis import NO_REPLY, ErrorReply, Told, Words
from kvnode.sim.world.clock import Tenths
from kvnode.sim.world.costs import TurnCost
from kvnode.sim.world.timeline import Act, Timeline, Trace

TAKES: tuple[Tenths, Tenths] = (1, 20)
"""Shortest and longest time that bytes take on a wire."""
CUT_EACH = 4
"""One packet in so many arrives in two parts."""
GUEST = DOOR_PREFIX
"""What the names of connections begin with."""
AS_IN_REDIS: dict[bytes, Any] = {
    b"STORED": b"OK",
    b"OK": b"OK",
    b"END": [None],
    b"DELETED": 1,
    b"NOT_FOUND": 0,
}
NO_PROCESS = Problem("ERR a simulated node has no process to tell of")


def _tell(connection: Connection, question: Ask) -> Reply:
    """What the shell would answer. A simulated node allows a flush."""
    return OK if question[0] == b"FLUSHALL" else NO_PROCESS


def _with_errors(reply: Any) -> Any:
    if isinstance(reply, list):
        return list(map(_with_errors, reply))
    return ErrorReply(str(reply)) if isinstance(reply, hiredis.ReplyError) else reply


class GuestWire:
    """One connection, as its client holds it."""

    def __init__(self, timeline: Timeline, rng: Random, arrive: Callable[[bytes], None]) -> None:
        self.open = True
        """False once the client has learned that the connection is gone."""
        self.on_message: Callable[[list[bytes] | ErrorReply], None] | None = None
        """Of a subscriber: gets each message, and `NO_REPLY` when the connection ends."""
        self._timeline = timeline
        self._rng = rng
        self._arrive = arrive
        self._reader = hiredis.Reader()
        self._waiting: deque[Callable[[Told], None]] = deque()
        self._last: Tenths = 0
        """When the last bytes arrive that are on their way. No others pass them."""

    def send(
        self, commands: Sequence[Words], then: Callable[[Told], None], *, whole: bool = False
    ) -> None:
        """Send commands at once. `then` is called for each, with its reply or with `NO_REPLY`.

        whole: they arrive together.
        """
        assert self.open
        self._waiting += [then] * len(commands)
        data = b"".join(map(self._encode, commands))
        if whole:
            self._carry(self._arrive, data)
        else:
            self._write(data)

    def _encode(self, words: Words) -> bytes:
        return bytes(hiredis.pack_command(words))  # type: ignore[arg-type]

    def _write(self, data: bytes) -> None:
        cut = 0 if self._rng.randrange(CUT_EACH) else self._rng.randrange(len(data))
        for part in filter(None, (data[:cut], data[cut:])):
            self._carry(self._arrive, part)

    def hang_up(self) -> None:
        """The client closes its side."""
        self._carry(self._arrive, b"")

    def reply(self, data: bytes) -> None:
        """The node sends bytes to the client."""
        self._carry(self._read, data)

    def close(self) -> None:
        """The node ends the connection. What it has sent before still arrives."""
        self._carry(self._closed)

    def _carry(self, act: Act, *args: object) -> None:
        self._last = max(self._last, self._timeline.now + self._rng.randint(*TAKES))
        self._timeline.at(self._last, act, *args)

    def _read(self, data: bytes) -> None:
        self._reader.feed(data)
        while (reply := self._reader.gets()) is not False:
            if self.on_message and isinstance(reply, list) and reply[0].endswith(b"message"):
                self.on_message(reply)
                continue
            assert self._waiting, f"{reply!r} is the reply to no command"
            self._waiting.popleft()(_with_errors(reply))

    def _closed(self) -> None:
        self.open = False
        while self._waiting:
            self._waiting.popleft()(NO_REPLY)
        if self.on_message:
            self.on_message(NO_REPLY)


class HttpWire(GuestWire):
    """A connection for one request to the DynamoDB door."""

    def post(self, request: bytes, then: Callable[[Told], None]) -> None:
        """Send a request. `then` is called with the body of its response, or with `NO_REPLY`."""
        self._waiting.append(then)
        self._write(request)

    def _read(self, data: bytes) -> None:
        self._waiting.popleft()(data.partition(b"\r\n\r\n")[2])


class MemcachedWire(GuestWire):
    """A connection for one memcached command. It is named and answered as in Redis, for the checkers."""

    def _encode(self, words: Words) -> bytes:
        match words:
            case (b"SET", key, value):
                return b"set %b 0 0 %d\r\n%b\r\n" % (key, len(value), value)
            case (b"MGET", key):
                return b"get %b\r\n" % key
            case (b"DEL", key):
                return b"delete %b\r\n" % key
            case (b"FLUSHDB",):
                return b"flush_all\r\n"
        raise ValueError(f"memcached has no {words}")

    def _read(self, data: bytes) -> None:
        first, second, *_ = data.split(b"\r\n")
        reply: Any = ErrorReply(first.decode().removeprefix("SERVER_ERROR "))
        if first.startswith(b"VALUE "):
            reply = [second]
        self._waiting.popleft()(AS_IN_REDIS.get(first, reply))


class SimDoor:
    """The connections of one machine."""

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
        self.counts: dict[str, PortCounts] = {}
        self.paged_keys: Container[bytes] = ()
        self.new_memcached: Callable[[int], Connection] = MemcachedConnection
        self.largest_pair_bytes: Callable[[], int] = lambda: 1
        self.cost = TurnCost()
        self._stopping = False
        self.guests: dict[Address, tuple[Desk, GuestWire]] = {}
        self.due: list[tuple[Address, bytes | list[Message]]] = []
        """For the node's next turn: bytes that have arrived, and what follows from answers."""

    def connect(self) -> GuestWire:
        """A new connection. The node must be up."""
        self._number += 1
        name = GUEST + b"%d" % self._number
        wire = GuestWire(self._timeline, self._rng, lambda data: self._arrive(name, data))
        desk = Desk(RedisConnection(self._number), self._rng, _tell)
        self._admit(name, desk, wire)
        return wire

    def connect_http(self) -> HttpWire:
        """The same at the DynamoDB door."""
        self._number += 1
        name = GUEST + b"%d" % self._number
        wire = HttpWire(self._timeline, self._rng, lambda data: self._arrive(name, data))
        connection = HttpConnection(self._number, HttpDoor(self._node.encode()))
        self._admit(name, HttpDesk(connection, self._rng, _tell), wire, "dynamodb")
        return wire

    def connect_memcached(self) -> MemcachedWire:
        """The same at the memcached door."""
        self._number += 1
        name = GUEST + b"%d" % self._number
        wire = MemcachedWire(self._timeline, self._rng, lambda data: self._arrive(name, data))
        desk = Desk(self.new_memcached(self._number), self._rng, _tell)
        self._admit(name, desk, wire, "memcached")
        return wire

    def _admit(self, name: Address, desk: Desk, wire: GuestWire, protocol: str = "redis") -> None:
        if self._stopping:
            wire.close()
        else:
            desk.connection.port = self.counts.setdefault(protocol, PortCounts())
            desk.connection.counts = desk.connection.port.by_name
            desk.paged_keys = self.paged_keys
            desk.largest_pair_bytes = self.largest_pair_bytes
            self.guests[name] = desk, wire

    def stop(self, wall: WallMillis) -> None:
        """The node stops: accept no connection or command, and close each one after its last reply."""
        self._stopping = True
        for name, (desk, _) in self.guests.items():
            desk.stop(wall)
            self.due.append((name, b""))

    def close(self) -> None:
        """The process ends, and with it every connection."""
        for _, wire in self.guests.values():
            wire.close()
        self.guests.clear()
        self.counts.clear()
        self._stopping = False
        self.due.clear()

    def receive(self, wall: WallMillis) -> list[tuple[Address, list[Message]]]:
        """What clients ask of the node now."""
        due, self.due = self.due, []
        asked = []
        for name, what in due:
            messages = self._read(name, what, wall) if isinstance(what, bytes) else what
            if messages:
                asked.append((name, messages))
        return asked

    def hear(self, name: Address, messages: list[Message], wall: WallMillis) -> None:
        """The node answers a client."""
        if name not in self.guests:
            return
        self.guests[name][0].hear(messages, wall)
        if following := self._serve(name, wall):
            self.due.append((name, following))

    def _arrive(self, name: Address, data: bytes) -> None:
        if name in self.guests:
            self._note(name, self._node, data)
            self.due.append((name, data))
            self._wake()

    def _read(self, name: Address, data: bytes, wall: WallMillis) -> list[Message]:
        if name not in self.guests:
            return []
        if data and not self._stopping:
            self.cost.add(len(data), data.count(b"\n"))
            self.guests[name][0].connection.receive(data)
        else:
            self.guests[name][0].connection.end()
        return self._serve(name, wall)

    def _serve(self, name: Address, wall: WallMillis) -> list[Message]:
        """Send what is due to the client, and return what is due to the node."""
        desk, wire = self.guests[name]
        errand = desk.take(wall)
        listens = desk.connection.listener is not None
        assert listens or self._stopping or not errand.closes, (
            f"{self._node} sends a client away with {errand.output!r}"
        )
        if output := errand.output:
            self._note(self._node, name, output)
            self.cost.add(len(output), output.count(b"\n"))
            wire.reply(output)
        if errand.closes:
            del self.guests[name]
            wire.close()
            return desk.close()
        return errand.messages

    def _note(self, sender: Address, to: Address, data: bytes) -> None:
        self._trace.frame(sender, to, data)
        if self._trace.reads_along:
            self._trace.line(f"{sender!r} > {to!r}: {data!r}")
