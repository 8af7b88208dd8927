"""A real cluster as the ground of a case: its clients share one session, and one steady clock dates
all.

Promises: the history has the same form as one from the simulator. An operation is dated before its
request leaves and after its answer came, by the clock of this process alone. Never: claims to know
what a disk held.

    timeline (what is due) ──► Ground.put, get, scan ──► Session ──► nodes
       ▲ real time drives it                               │
       └──────────── call.on_done ◄──── call.result ◄──────┘
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from random import Random, SystemRandom

from msgspec.structs import replace

from kvctl.client import session as wire
from kvctl.client.blocking import Client
from kvctl.client.pump import Pump
from kvctl.scenarios.sessions import record_outcome
from kvnode.config import Settings
from kvnode.protocol.authors import Author
from kvnode.protocol.ring import partition_of
from kvnode.protocol.types import NodeId
from kvnode.sim.cases.case import Case
from kvnode.sim.judge.history import Dot
from kvnode.sim.world.clients import Ask, Call
from kvnode.sim.world.clock import START, Tenths
from kvnode.sim.world.ground import Ground
from kvnode.sim.world.timeline import Timeline

LOOK_S = 0.02
"""How long the network is waited for at most before the timeline is looked at."""


class LiveClients:
    """The clients of a case, all on one session."""

    def __init__(
        self,
        pump: Pump,
        addresses: dict[str, str],
        now: Callable[[], Tenths],
        author: Callable[[str], Author],
    ) -> None:
        """author: who each client is to the replicas."""
        self._pump = pump
        self._addresses = addresses
        self._now = now
        self._author = author
        self._number = 0
        self.waiting = 0
        self.calls: list[Call] = []
        """Every operation, in the order in which they began."""

    def next_number(self) -> int:
        """The number of the next operation in the history.

        The session has request ids of its own.
        """
        self._number += 1
        return self._number

    def call(
        self, client: bytes, node: NodeId, ask: Ask, saw: frozenset[Dot] = frozenset()
    ) -> Call:
        """Send this request to a node, or without one where the session sends it."""
        call = Call(client, node, ask, self._now(), saw)
        self.calls.append(call)
        self.waiting += 1
        session = self._pump.session
        deadline = session.now + ask.timeout_ms / 1000
        if node and node not in self._addresses:  # it has joined meanwhile
            self._addresses.update(
                {member.id: member.address for member in self._pump.ring.members}
            )
        pinned = node and self._addresses[node]
        said = replace(ask, rid=session.next_rid())
        own, session.author = session.author, self._author(client.decode())
        session.start(wire.Call(said, deadline, pinned, notify=partial(self._told, call)))
        session.author = own
        return call

    def _told(self, call: Call, sent: wire.Call) -> None:
        self.waiting -= 1
        record_outcome(call, sent)
        names = (name for name, address in self._addresses.items() if address == sent.address)
        call.node = NodeId(next(names, ""))
        call.replied = self._now()
        if call.on_done is not None:
            call.on_done(call)


class LiveGround(Ground):
    """A running cluster."""

    def __init__(self, client: Client, case: Case, prefix: str = "") -> None:
        """`prefix` begins every key. It keeps the case apart from other keys of the cluster."""
        super().__init__()
        ring = client.admin.ring()
        self.client = client
        self.timeline = Timeline()
        self.deadline_ms = Settings().deadline_ms
        self.addresses = {str(member.id): member.address for member in ring.members}
        self.names = tuple(f"n{i + 1}" for i in range(case.nodes))
        self.serving: set[str] = set(self.names)
        """The nodes that answer, as far as this process knows."""
        self._prefix = prefix.encode()
        self._began = time.monotonic()
        self.clients = LiveClients(client.admin.pump(), self.addresses, self.now, self.author)

    @property
    def asking(self) -> LiveClients:
        """The clients of the case."""
        return self.clients

    def randomness(self, client: str) -> Random:
        """Random numbers that no earlier run had, because its keys may still be there."""
        return SystemRandom()

    @property
    def wall_ms(self) -> int:
        """The clock of this machine, which the nodes use, too."""
        return int(time.time() * 1000)

    def serves(self, name: str) -> bool:
        """Whether a node answers, as far as this process knows."""
        return name in self.serving

    def owners(self, key: str | bytes) -> tuple[NodeId, ...]:
        """The owners of a key, the first one first."""
        ring = self.client.admin.ring()
        return ring.owner_ids(partition_of(self.key_of(key), ring.q))

    def key_of(self, key: str | bytes) -> bytes:
        """The key with the prefix."""
        return self._prefix + super().key_of(key)

    # ---- time ------------------------------------------------------------------------------

    def now(self) -> Tenths:
        """The time since the case began, in the unit of the timeline."""
        return START + int((time.monotonic() - self._began) * 10_000)

    @contextmanager
    def clock_stopped(self) -> Iterator[None]:
        """Leave the time of this block out of the case. No operation may be under way."""
        stopped_at = time.monotonic()
        yield
        self._began += time.monotonic() - stopped_at

    def run_until(self, done: Callable[[], bool], within_s: float) -> bool:
        """Run the timeline and the network until `done()` is true.

        Returns False if the time is over first.
        """
        timeline, pump = self.timeline, self.client.admin.pump()
        end = time.monotonic() + within_s
        while not done():
            if time.monotonic() > end:
                return False
            now = self.now()
            timeline.run_to(now)
            due = timeline.next_at
            wait_s = LOOK_S if due is None else min(LOOK_S, max(0.0, (due - now) / 10_000))
            pump.turn(wait_s)
        return True

    def wait(self, call: Call) -> Call:
        """Wait until an operation has ended. It does, because it has a deadline."""
        self.run_until(call.done, 3_600.0)
        return call
