"""A transport and an engine with faults in them, and the switch that gives them to the loop.

Promises: while no fault is in force the loop uses the real ones, and pays for one attribute test a
turn. A fault ends by the node's own timer. Batches that were held back still leave then, in order.
Never: blocks the loop, or touches what clients ask or are answered.

    SetFault ─► FaultDesk ─► begin ─► active           while it is active, the loop calls `turn` first:
      healed or expired, nothing held back ─► not        it sends what is due, and picks real or faulty
"""

from __future__ import annotations

import heapq
import itertools
import math
from collections.abc import Callable, Iterable
from random import Random
from typing import NamedTuple, Protocol

import zmq

from kvnode import config
from kvnode.core.state.local import Local
from kvnode.core.state.outbox import Sends
from kvnode.core.values.store import Aside
from kvnode.core.values.versions import Held
from kvnode.protocol import events
from kvnode.protocol.faultkinds import NEARLY_FULL_DISK
from kvnode.protocol.faults import Fault
from kvnode.protocol.messages import Message, Put
from kvnode.protocol.types import Address, Millis, NodeId, WallMillis
from kvnode.shell.faults import Copy, Faults, SlowCommits
from kvnode.shell.sharing import Received, Sharing
from kvnode.shell.store import StoreFailed
from kvnode.shell.transport import Transport
from kvnode.shell.unread import Unread


class InjectedFailure(StoreFailed):
    """An injected fault has made the disk fail."""

    def __init__(self, operation: str, error: str) -> None:
        self.event = events.NODE_FAILED_BY_FAULT(operation=operation, error=error)
        super().__init__(self.event.text)


class Links(Protocol):
    """The part of a transport that the loop uses."""

    @property
    def router(self) -> zmq.Socket[bytes]:
        """The socket to poll."""
        ...

    @property
    def keeping(self) -> bool:
        """Whether frames wait for a connection."""
        ...

    @property
    def drained(self) -> bool:
        """Whether the last `receive` left nothing behind."""
        ...

    @property
    def unread(self) -> Unread:
        """The record of who does not read what this node says."""
        ...

    @property
    def sharing(self) -> Sharing:
        """The queues of clients that ask for more than fits into one turn."""
        ...

    def receive(self) -> list[Received]:
        """The messages that have arrived."""
        ...

    def tell(self, control: Sends) -> list[NodeId]:
        """Hand over control messages. Returns the peers that could not take theirs."""
        ...

    def send(self, sends: Iterable[tuple[Address, list[Message]]]) -> list[NodeId]:
        """Hand over batches. Returns the peers that could not take theirs."""
        ...

    def retry(self) -> bool:
        """Send frames that wait for a connection. True when none is left."""
        ...


class Commits(Protocol):
    """The part of an engine that the loop uses."""

    @property
    def behind(self) -> bool:
        """Whether the loop should stop reading."""
        ...

    def submit(self, number: int, writes: dict[bytes, Held], aside: Aside | None = None) -> None:
        """Begin a turn's commit. Raises `StoreFailed`."""
        ...

    def gather(self, more: bool) -> None:
        """Let the next commit wait for the turn under way, or no longer. Raises `StoreFailed`."""
        ...

    def durable(self) -> int:
        """The last durable turn. Raises `StoreFailed`."""
        ...

    def fileno(self) -> int:
        """A descriptor that is readable when `durable` may have something new."""
        ...


class HeldBatch(NamedTuple):
    """A batch that is held back."""

    due: Millis
    order: int
    peer: NodeId
    control: bool
    messages: list[Message]
    damaged: bool


class FaultyTransport:
    """The transport with a bad network in front of it. Clients do not notice."""

    def __init__(self, inner: Transport, faults: Faults) -> None:
        self._inner = inner
        self._faults = faults
        self._held: list[HeldBatch] = []
        self._order = itertools.count()
        self._last: dict[tuple[NodeId, bool], Millis] = {}
        """Peer and kind of lane -> when its last batch leaves. Batches that are not to be overtaken
        leave later."""
        self._now: Millis = 0.0

    @property
    def router(self) -> zmq.Socket[bytes]:
        """The socket to poll."""
        return self._inner.router

    @property
    def keeping(self) -> bool:
        """Whether frames wait for a connection."""
        return self._inner.keeping

    @property
    def drained(self) -> bool:
        """Whether the last `receive` left nothing behind."""
        return self._inner.drained

    @property
    def unread(self) -> Unread:
        """The record of who does not read what this node says."""
        return self._inner.unread

    @property
    def sharing(self) -> Sharing:
        """The queues of clients that ask for more than fits into one turn."""
        return self._inner.sharing

    def retry(self) -> bool:
        """Send frames that wait for a connection. True when none is left."""
        return self._inner.retry()

    @property
    def next_due(self) -> Millis | None:
        """When the next held batch leaves; None when none is held."""
        return self._held[0].due if self._held else None

    def deliver(self, now: Millis) -> list[NodeId]:
        """Send the batches that are due, or all once no fault is on any link. Returns the peers
        that could not take theirs.
        """
        self._now = now
        lost: list[NodeId] = []
        while self._held and (self._held[0].due <= now or not self._faults.on_links):
            batch = heapq.heappop(self._held)
            lost += self._hand_over(
                batch.peer, batch.messages, control=batch.control, damaged=batch.damaged
            )
        if not self._held:
            self._last.clear()
        return lost

    def receive(self) -> list[Received]:
        """The messages that have arrived, without those that a partition stops."""
        hears = self._faults.hears
        return [
            got
            for got in self._inner.receive()
            if not isinstance(got[0], str) or hears(NodeId(got[0]))
        ]

    def tell(self, control: Sends) -> list[NodeId]:
        """Hand over control messages. Returns the peers that could not take theirs."""
        lost: list[NodeId] = []
        for to, messages in control.items():
            if isinstance(to, str):
                lost += self._post(NodeId(to), messages, control=True)
            else:
                lost += self._inner.tell({to: messages})
        return lost

    def send(self, sends: Iterable[tuple[Address, list[Message]]]) -> list[NodeId]:
        """Hand over batches. Returns the peers that could not take theirs."""
        lost: list[NodeId] = []
        for to, messages in sends:
            if isinstance(to, str):
                lost += self._post(NodeId(to), messages, control=False)
            else:
                self._inner.send([(to, messages)])
        return lost

    def _post(self, peer: NodeId, messages: list[Message], *, control: bool) -> list[NodeId]:
        lost: list[NodeId] = []
        for number, copy in enumerate(self._faults.fates(peer)):
            if number:
                # A doubled `Put` would be a second write, and could bury what was written between
                # the two. No transport of ours sends a request twice. Other messages may come twice
                # without harm.
                messages = [message for message in messages if type(message) is not Put]
            due = self._due(peer, copy, control=control)
            if due <= self._now:
                lost += self._hand_over(peer, messages, control=control, damaged=copy.damaged)
            elif len(self._held) < config.FAULT_HELD_MAX:
                batch = HeldBatch(
                    due=due,
                    order=next(self._order),
                    peer=peer,
                    control=control,
                    messages=messages,
                    damaged=copy.damaged,
                )
                heapq.heappush(self._held, batch)
            else:
                self._faults.counters["fault_held_too_many"] += 1
        return lost

    def _due(self, peer: NodeId, copy: Copy, *, control: bool) -> Millis:
        """When a copy leaves. As over TCP it passes no earlier one, unless the fault is about just
        that.
        """
        due = self._now + copy.delay_ms
        if not copy.overtaken:
            lane = peer, control
            due = self._last[lane] = max(due, self._last.get(lane, due))
        return due

    def _hand_over(
        self, peer: NodeId, messages: list[Message], *, control: bool, damaged: bool
    ) -> list[NodeId]:
        if damaged:
            self._inner.send_damaged(peer, messages, self._faults.damage)
            return []
        return (
            self._inner.tell({peer: messages}) if control else self._inner.send([(peer, messages)])
        )


class FaultyEngine:
    """The engine with a bad disk in front of it. Reads do not notice: they go to the store itself."""

    def __init__(self, inner: Commits, faults: Faults) -> None:
        self._inner = inner
        self._faults = faults
        self._slow = SlowCommits()
        self.syncs = self._slow.syncs
        self._failing = 0
        """The first turn whose fsync failed; 0 while none has."""
        self.now: Millis = 0.0

    @property
    def idle(self) -> bool:
        """Whether it holds nothing back."""
        return self._slow.idle and not self._failing

    @property
    def next_due(self) -> Millis | None:
        """When a commit may be reported. None if that time is past: then the engine itself wakes
        the loop.
        """
        at = self._slow.lands_at
        return at if at is not None and at > self.now else None

    @property
    def behind(self) -> bool:
        """Whether so much is held back that the loop should stop reading, as with a disk that is
        really slow.
        """
        return self._inner.behind or self._slow.bytes > config.LOG_QUEUE_BYTES_MAX

    def fileno(self) -> int:
        """A descriptor that is readable when `durable` may have something new."""
        return self._inner.fileno()

    def submit(self, number: int, writes: dict[bytes, Held], aside: Aside | None = None) -> None:
        """Begin a turn's commit. A full disk writes nothing of it. If the fsync is to fail, nobody
        knows what was written.
        """
        faults = self._faults
        if faults.disk_full:
            raise InjectedFailure("write", "database or disk is full")
        self._inner.submit(number, writes, aside)
        if faults.fsync_fails and not self._failing:
            self._failing = number
        if faults.commit_ms or not self._slow.idle:
            size = sum(len(key) + len(held.blob) for key, held in writes.items())
            self._slow.submit(number, size, self.now, faults.commit_ms)

    def gather(self, more: bool) -> None:
        """Let the next commit wait for the turn under way, or no longer. Raises `StoreFailed`."""
        self._inner.gather(more)

    def durable(self) -> int:
        """The last turn to report as durable. Raises `StoreFailed`."""
        told = self._slow.durable(self._inner.durable(), self.now, self._faults.commit_ms)
        if self._failing and told >= self._failing:
            raise InjectedFailure("commit", "disk I/O error")
        return told


class Injector:
    """Gives the loop its transport and engine while a fault is in force, and its clock's error."""

    def __init__(
        self,
        local: Local,
        engine: Commits,
        transport: Transport,
        rng: Random,
        seem_full: Callable[[bool], None] | None = None,
    ) -> None:
        """`seem_full` tells the engine whether to act as if its disk were nearly full."""
        self._seem_full = seem_full
        self._local = local
        self._real = engine, transport
        self._faults = Faults(local.me, rng, transport.counters)
        self._bad_transport = FaultyTransport(transport, self._faults)
        self._bad_engine = FaultyEngine(engine, self._faults)
        self.syncs = self._bad_engine.syncs
        """Times the commits that the bad disk holds back."""
        self.active = False
        """Whether the loop must call `turn`. While all is well it looks at nothing else."""
        self.engine: Commits = engine
        self.transport: Links = transport
        self.skew_ms = 0
        """By how much the wall clock of this turn is wrong."""

    # ---- for the desk ----------------------------------------------------------------------

    @property
    def faults(self) -> tuple[Fault, ...]:
        """The faults in force."""
        return self._faults.all

    def begin(self, fault: Fault, for_ms: int, now: Millis, wall: WallMillis) -> Fault:
        """Put a fault in force from the next turn on."""
        self.active = True
        return self._faults.begin(fault, for_ms, now, wall - self.skew_ms)

    def end(self, fault: Fault, now: Millis) -> None:
        """End a fault from the next turn on."""
        self._faults.end(fault)

    @property
    def sockets(self) -> Transport:
        """The real transport, for what no fault touches: dialling."""
        return self._real[1]

    # ---- for the loop ----------------------------------------------------------------------

    def turn(self, now: Millis) -> list[NodeId]:
        """End the faults whose time has come, and send what is due. Returns the peers that could
        not take theirs.
        """
        faults = self._faults
        for fault in faults.expire(now):
            self._local.event(events.FAULT_EXPIRED(id=fault.id, fault=fault.kind))
        lost = self._bad_transport.deliver(now)
        self._bad_engine.now = now
        bad_disk = faults.on_disk or not self._bad_engine.idle
        bad_network = faults.on_links or self._bad_transport.next_due is not None
        self.engine = self._bad_engine if bad_disk else self._real[0]
        self.transport = self._bad_transport if bad_network else self._real[1]
        self.skew_ms = faults.skew_ms
        if self._seem_full is not None:
            self._seem_full(any(fault.kind == NEARLY_FULL_DISK for fault in faults.all))
        self.active = bool(faults.all) or bad_disk or bad_network
        return lost

    def patience(self, now: Millis) -> int:
        """Milliseconds until `turn` has something to do."""
        dues = (self._faults.next_end, self._bad_transport.next_due, self._bad_engine.next_due)
        due = min((due for due in dues if due is not None), default=math.inf)
        return max(0, min(config.POLL_MS_MAX, math.ceil(min(due - now, config.POLL_MS_MAX))))
