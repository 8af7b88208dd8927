"""Clients that send at a fixed rate to a simulated cluster, through its real ports and the real session."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from bench.faults.workloads import CREATE_TABLE, KEYS, Request, Waits, Workload
from kvctl.client import requests
from kvctl.client.call import Call
from kvctl.client.errors import KvError
from kvctl.client.session import Session
from kvctl.scenarios.sessions import SimPump
from kvnode.shell.lua.interpreter import Interpreter
from kvnode.sim.world.clients import Ask
from kvnode.sim.world.clock import tenths
from kvnode.sim.world.lua import SimLua
from kvnode.sim.world.timeline import Act
from kvnode.sim.world.wires import GuestWire
from kvnode.sim.world.world import World

HOP, SYNC = tenths(0.1), tenths(0.5)
TIMEOUT_MS = requests.times_of(2.0).ms
Done = Callable[[str], None]
"""Is told the failure of a request; nothing for a success."""
Client = Callable[[int, Done], None]
"""Begins its request with this number."""
Native = Callable[[Session, int], Ask]


def prepare(world: World) -> None:
    """Give a world fast links and disks, Lua, and a table."""
    world.network.delay = HOP, HOP
    for node in world.nodes.values():
        node.disk.commit = SYNC, SYNC
    lua = Interpreter()
    SimLua(world, lambda job: lua.evaluate(job, lambda *_: True), (HOP, HOP))
    world.run(2_000)
    failures: list[str] = []
    PortClient(world, "n1", lambda *_: CREATE_TABLE)(0, failures.append)
    world.run_until(lambda: bool(failures))
    assert failures == [""], failures


class RawWire(GuestWire):
    """A connection that hands over whatever bytes come."""

    received: Callable[[bytes], None]

    def _carry(self, act: Act, *args: object) -> None:
        self._timeline.after(HOP, act, *args)

    def _read(self, data: bytes) -> None:
        self.received(data)


class PortClient:
    """A client of a protocol port, which opens one more connection whenever all are busy."""

    def __init__(self, world: World, node: str, workload: Workload) -> None:
        self._world = world
        self._node = world.node(node)
        self._workload = workload
        self._idle: list[RawWire] = []
        self._last = b""

    def __call__(self, number: int, done: Done) -> None:
        """Send one request."""
        request = self._workload(number, self._last)
        wire = (
            self._idle.pop()
            if self._idle
            else self._node.door.connect_to(request.protocol, RawWire)
        )
        wire.received = partial(self._on_bytes, wire, request, bytearray(), done)
        wire.write(request.data)

    def _on_bytes(
        self, wire: RawWire, request: Request, reply: bytearray, done: Done, data: bytes
    ) -> None:
        reply += data
        failure = request.failure_in(bytes(reply))
        if failure is not None:
            self._last = bytes(reply)
            self._idle.append(wire)
            done(failure)


def python_client(world: World, make: Native, *rack: str) -> Client:
    """The Python client, which finds its own way to the nodes."""
    name = str(world.clients.next_number())
    pump = SimPump(world, world.author(name), world.randomness(name), 0, *rack)

    def ended(done: Done, call: Call) -> None:
        done(call.outcome.message if isinstance(call.outcome, KvError) else "")

    return lambda n, done: pump.start(make(pump.session, n), "", partial(ended, done))


def in_mode(mode: str) -> Native:
    """Puts, gets and deletes."""

    def make(session: Session, n: int) -> Ask:
        key = f"{mode}:{n % KEYS}"
        if n % 2:
            return requests.get(session, TIMEOUT_MS, key, mode=mode)
        return requests.put(session, TIMEOUT_MS, key, b"x" if n % 8 else None, mode=mode)

    return make


def scans(session: Session, _: int) -> Ask:
    """The first page of a scan."""
    return requests.Pages("", 10, None).ask(session, TIMEOUT_MS)


def send(world: World, client: Client, rate: int, warm_ms: int, for_ms: int) -> Waits:
    """Plan the requests of a client. Those of the warm-up are not noted."""
    waits = Waits()

    def begin(number: int, noted: Waits) -> None:
        began = world.now_ms
        client(number, lambda failure: noted.note(world.now_ms - began, failure))

    phase = world.randomness(str(world.clients.next_number())).random()
    for number in range((warm_ms + for_ms) * rate // 1000):
        at_ms = (number + phase) * 1000 / rate
        world.timeline.after(tenths(at_ms), begin, number, waits if at_ms >= warm_ms else Waits())
    return waits
