"""The native clients of a simulated cluster: the `Session` that we ship, on the simulated network.

Promises: only the sockets and the clock are replaced. The session names, dates, routes and retries each
request. Like a blocking client it does nothing between two calls, and reads no answer either.
Never: simulates idle time. A client that has been idle for a day is one that connected a day ago: the
answers to its first greetings show that time, and then its clock jumps to the present.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from math import inf
from random import Random

from msgspec.structs import replace

from kvctl.client import call as wire
from kvctl.client.errors import KvError, NoEndpoint
from kvctl.client.pump import CONNECT_S, LOOK_S
from kvctl.client.session import Session
from kvnode.protocol import causes
from kvnode.protocol.authors import Author
from kvnode.protocol.codec import (
    CLIENT,
    PROTOCOL_VERSION,
    Decoder,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.failures import Failure
from kvnode.protocol.requests import ClientReply, Failed, Got, Put, Scan, Scanned, Welcome, Written
from kvnode.protocol.types import Address, NodeId
from kvnode.protocol.wire import Error
from kvnode.sim.judge.history import Dot
from kvnode.sim.world.clients import Ask, Call
from kvnode.sim.world.clock import derive, tenths
from kvnode.sim.world.machine import SimNode
from kvnode.sim.world.world import World

DRIFT = 1e-4
"""How much faster or slower than the nodes' clocks that of an idle client may run."""
GREETING = encode_greeting(
    Greeting(version=PROTOCOL_VERSION, cluster_id=0, role=CLIENT, name="", boot=0)
)


def record_outcome(call: Call, sent: wire.Call) -> None:
    """Note in a history's call under which name a session has sent it, and what came of it."""
    request, outcome = sent.ask, sent.outcome
    if isinstance(request, Put):
        author = request.author if request.number else 0
        call.ask = replace(request, rid=call.ask.rid, author=author)
    if isinstance(outcome, KvError):
        error = Error(outcome.exit) if outcome.exit in set(Error) else Error.UNAVAILABLE
        maybe = outcome.applied == "maybe"
        call.result = Failed.of(
            Failure(outcome.cause or "", error, outcome.message), call.ask.rid, maybe_applied=maybe
        )
    else:
        assert isinstance(outcome, Got | Written | Scanned)
        call.result = outcome


class SimPump:
    """One session and its connections: what `client/pump.py` is on real sockets."""

    up = True
    boot = 0

    def __init__(
        self, world: World, author: Author, rng: Random, idle_ms: int, rack: str = ""
    ) -> None:
        self._world = world
        self._rng = rng
        self._address = b"session%d" % world.clients.next_number()
        self._decoder: Decoder[ClientReply] = Decoder(ClientReply)
        self._links: dict[str, SimNode] = {}
        self._notices_crashes = bool(rng.randrange(3))
        """Whether the connection to a node that has crashed is reset. After a power cut it is silent."""
        self._inbox: list[tuple[str, bytes]] = []
        self._queued: list[tuple[wire.Call, float]] = []
        """Calls that wait for the first ring, each with its timeout in seconds."""
        self._ticking = False
        self._hedge_planned = inf
        self._idle_ms = idle_ms
        self._ahead_s = 0.0
        members = [member.address for member in world.ring.members]
        # A client whose only endpoint is blocked by slow reads could not connect.
        serving = [
            member.address
            for member in world.ring.members
            if world.serves(member.id) and not world.disk(member.id).read
        ]
        endpoints = [rng.choice(serving)] if serving and rng.randrange(2) else members
        self.session = Session(
            tuple(endpoints), rng.getrandbits(31) << 32, author, self._clock, rack
        )
        self._connect_by = self._clock() + CONNECT_S
        self._present_from: int | None = None
        """The first request id after the idle time; None while the client connects."""
        self.closed = False
        world.network.attach(self._address, self)
        self.session.greet()

    def _clock(self) -> float:
        return self._world.now_ms / 1000 + self._ahead_s

    def start(self, request: Ask, pinned: str, ended: Callable[[wire.Call], None]) -> None:
        """Begin a call. `pinned` is the only address that it may go to, if there is one."""
        self._queued.append((wire.Call(request, 0.0, pinned, ended), request.timeout_ms / 1000))
        self._start_queued()
        if self._ticking:
            self._turn()
        else:
            self._tick()

    def close(self, error: NoEndpoint) -> None:
        """End every call, and hear nothing more."""
        self.closed = True
        self.session.abandon(causes.CLIENT_CLOSED())
        queued, self._queued = self._queued, []
        for call, _ in queued:
            call.outcome = error
            assert call.notify is not None
            call.notify(call)

    def arrive(self, sender: Address, frame: bytes | bytearray) -> None:
        """A frame waits at the socket."""
        assert isinstance(sender, str)
        self._inbox.append((self._world.node(sender).address, bytes(frame)))
        if self._queued or self.session.in_flight:
            self._turn()

    def _start_queued(self) -> None:
        session = self.session
        if session.ring is None:
            return
        if self._present_from is None:
            self._present_from = session.next_rid()
            self._ahead_s = self._idle_ms / 1000 * (1 + self._rng.uniform(-DRIFT, DRIFT))
        queued, self._queued = self._queued, []
        for call, seconds in queued:
            call.ask = replace(call.ask, rid=session.next_rid())
            call.deadline = self._clock() + seconds
            session.start(call)

    def _tick(self) -> None:
        if self.session.ring is None and self._clock() >= self._connect_by:
            self.close(NoEndpoint("no endpoint answers"))
        self._ticking = bool(self._queued or self.session.in_flight)
        if not self._ticking:
            return
        self._world.timeline.after(tenths(1000 * LOOK_S), self._tick)
        for address in [address for address, machine in self._links.items() if not machine.up]:
            del self._links[address]
            self.session.lost(address)
        self.session.tick()
        self._turn()

    def _turn(self) -> None:
        self._send()
        inbox, self._inbox = self._inbox, []
        for address, frame in inbox:
            read = self._decoder.read(frame)
            assert read is not None, "the network damages no frame of a client"
            if self._world.trace.reads_along:
                self._world.trace.line(f"{address} > {self._address!r}: {read.messages}")
            self.session.receive(address, [self._aged(message) for message in read.messages])
        self._start_queued()
        hedges = self.session.hedges
        if hedges.due_at <= self._clock():
            sent = hedges.sent
            self.session.hedge()
            self._world.happened["hedges of clients"] += hedges.sent - sent
        self._send()
        if hedges.due_at < self._hedge_planned:
            self._hedge_planned = hedges.due_at
            wait = 1 + max(0, tenths(1000 * (hedges.due_at - self._clock())))
            self._world.timeline.after(wait, self._on_hedge_due)

    def _on_hedge_due(self) -> None:
        self._hedge_planned = inf
        if self.session.in_flight:
            self._turn()

    def _aged(self, reply: ClientReply) -> ClientReply:
        """An answer with the time that it would have shown before the client's idle time."""
        if not isinstance(reply, Welcome) or reply.rid > (self._present_from or reply.rid):
            return reply
        date_ms = reply.date_ms and reply.date_ms - self._idle_ms
        return replace(reply, wall_ms=reply.wall_ms - self._idle_ms, date_ms=date_ms)

    def _send(self) -> None:
        network = self._world.network
        for address, requests in self.session.take().items():
            machine = self._world.machine_at(address)
            frames = encode_batches(GREETING, requests)
            if machine is None or not network.send(self._address, machine.label, frames, once=True):
                self.session.lost(address, requests)
            elif self._notices_crashes:
                self._links[address] = machine


class SimSessions:
    """All native clients of a world (`NativeClients`)."""

    def __init__(self, world: World) -> None:
        self._world = world
        self._rng = derive(world.seed, "sessions")
        self._pumps: dict[bytes, SimPump] = {}
        self._successors: dict[bytes, bytes] = {}
        """A client of the plan that has left -> the one that has taken its place."""
        self.waiting = 0

    def next_number(self) -> int:
        """The number of the next operation in the history."""
        return self._world.clients.next_number()

    def call(
        self, client: bytes, node: NodeId, ask: Ask, saw: frozenset[Dot] = frozenset()
    ) -> Call:
        """Begin an operation: at this node, or without one where the session sends it."""
        world = self._world
        pump = self._pumps.get(client)
        if pump is None or pump.closed:
            pump = self._connect(client, 0)
        call = Call(self._successors.get(client, client), node, ask, world.timeline.now, saw)
        world.clients.calls.append(call)
        self.waiting += 1
        pump.start(ask, node and world.node(node).address, partial(self._ended, call))
        return call

    def age(self, client: bytes, idle_ms: int) -> None:
        """Let a client go on with connections that it has not used for so long."""
        self._connect(client, idle_ms)

    def leave(self, client: bytes) -> None:
        """Close a client, whatever it waits for. A new one makes its further calls."""
        self._successors[client] = b"%b.%d" % (client, self.next_number())
        if client in self._pumps:
            self._pumps.pop(client).close(NoEndpoint.of(causes.CLIENT_CLOSED()))

    def _connect(self, client: bytes, idle_ms: int) -> SimPump:
        author = self._world.author(self._successors.get(client, client).decode())
        pump = self._pumps[client] = SimPump(self._world, author, self._rng, idle_ms)
        return pump

    def _ended(self, call: Call, sent: wire.Call) -> None:
        world = self._world
        record_outcome(call, sent)
        if isinstance(call.result, Got | Written) and not isinstance(call.ask, Scan):
            call.held_then, call.kept_then = world.on_disks(call.ask.key)
        if machine := world.machine_at(sent.address):
            call.node = machine.name
        world.happened["retried writes"] += isinstance(sent.ask, Put) and sent.ask.retry
        world.timeline.after(0, self._hand_back, call)  # once the session has finished its step

    def _hand_back(self, call: Call) -> None:
        self.waiting -= 1
        call.replied = self._world.timeline.now
        if call.on_done is not None:
            call.on_done(call)
