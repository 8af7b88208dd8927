"""The driver: runs the turns of a node, on real sockets and disks or on simulated ones.

Promises: the order that durability rests on. Messages that show a write leave only after the disk
has committed it; all others leave at once. Never: knows a socket, a file or a clock. The real loop
and the simulated machine hand them in.

    begin(now, wall, durable)      the node does what waited for a commit that has returned
    receive, receive, ... end      the node acts, and returns a `Turn`
    control, sends                 leave at once
    acks                           leave with them if nothing is being written, else wait for that
    acks of earlier turns          leave with them if their commit has returned
    writes                         are submitted: one durable group commit

`shell/loop.py` and `sim/world/machine.py` both run this code, so the simulator tests what a real
node does.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Protocol

from kvnode import config
from kvnode.core.admission.stopping import Stopping
from kvnode.core.node import Node
from kvnode.core.state.outbox import Sends, Turn
from kvnode.core.values.store import Aside
from kvnode.core.values.versions import Held
from kvnode.protocol.messages import Failed, Got, Message, Written
from kvnode.protocol.types import Address, Millis, NodeId, WallMillis


class Disk(Protocol):
    """Where a turn's writes go."""

    def submit(self, number: int, writes: dict[bytes, Held], aside: Aside | None) -> None:
        """Begin to make a turn's writes durable, after those of all earlier turns."""
        ...


class Wires(Protocol):
    """How messages leave."""

    def send(self, sends: Iterable[tuple[Address, list[Message]]]) -> list[NodeId]:
        """Hand over messages. The peers that cannot be reached."""
        ...

    def tell(self, control: Sends) -> list[NodeId]:
        """The same for heartbeats and the like, which never wait behind data. Only an `Echo` does."""
        ...


class Driver:
    """Runs one node on one disk and one set of wires."""

    def __init__(self, node: Node, disk: Disk, wires: Wires, look: Callable[[Turn], None]) -> None:
        """look: sees each `Turn` before any part of it leaves."""
        self.node = node
        self.disk, self.wires = disk, wires
        """May be replaced between turns, to inject faults."""
        self._outbox = node.local.outbox
        self._look = look
        self._activity = node.local.activity
        self._stalls = self._activity.stalls
        self._commits, self._timed = self._stalls.commits, self._activity.timed
        self._waiting: deque[tuple[int, Sends]] = deque()
        """Acks of earlier turns, with the turn that must be durable first."""
        self._submitted = 0
        self._submitted_at_stop = 0
        self._lags_until: Millis = 0
        self._fence: int | None = None
        """The fence of a snapshot that the last turn began with (`operations/snapshot.py`)."""
        self.lost: list[NodeId] = []
        """Peers that could not be reached; the node is told in the next turn."""

    @property
    def waiting(self) -> bool:
        """Whether acks wait for a commit."""
        return bool(self._waiting)

    @property
    def ready(self) -> bool:
        """Whether the next turn has something to do already."""
        if self._fence is not None and self._fence != self.node.snapshots.fence:
            return True
        return bool(self.lost or self._outbox.ripe)

    def stop(self, door_prefix: bytes) -> None:
        """Begin a clean stop, right after a turn. Turns go on until `finish`, within `STOP_S_MAX`.

        door_prefix: what the names of the clients of protocol ports begin with.
        """
        self.node.admission.stopping = Stopping(self.node.local, door_prefix)
        self.node.local.memory.stopping = True
        self.node.membership.announce_stop()
        self._submitted_at_stop = self._submitted

    def finish(self, *, ports_drained: bool) -> bool:
        """After each turn of a stopping node: whether it may exit. Its last words to the members take one
        more turn.

        ports_drained: no client of a protocol port is left.
        """
        stopping = self.node.admission.stopping
        assert stopping is not None
        if (ports_drained and self.drained) or stopping.runs_out_of_time:
            self.node.end_notices()
        return ports_drained and self.drained

    @property
    def drained(self) -> bool:
        """Whether a stopping node has answered all that it has begun.

        Votes that wait for a commit do not count: in a busy cluster there are always some.
        """
        node = self.node
        assert node.admission.stopping is not None
        if node.busy or node.ready or node.admission.stopping.owes_votes:
            return False
        if self._outbox.durable < self._submitted_at_stop:
            return False
        return not any(_has_replies(acks) for _, acks in self._waiting)

    def turn(
        self,
        now: Millis,
        wall: WallMillis,
        durable: int,
        arrived: Iterable[tuple[Address, list[Message]]],
    ) -> None:
        """Run one turn. durable: the last turn whose writes are durable. arrived: messages by
        sender.
        """
        node = self.node
        self._fence = node.snapshots.fence if node.snapshots.open else None
        if self._fence is not None:
            durable = min(durable, self._fence)
        node.begin(now, wall, durable)
        if self._commits and self._commits[0][0] <= durable:
            self._stalls.committed(durable)
        due = self._committed(durable) if self._waiting or self.lost else {}
        for sender, messages in arrived:
            node.receive(sender, messages)
        turn = node.end()
        self._look(turn)
        writes = bool(turn.writes) or turn.aside is not None
        if writes:
            self._submitted = turn.number
            self._commits.append((turn.number, now))
        if turn.acks and self._submitted <= durable:
            due = _joined(due, turn.acks)
        elif turn.acks:
            self._waiting.append((self._submitted, turn.acks))
        due = _joined(due, turn.sends) if due else turn.sends
        if turn.control:
            self.lost += self.wires.tell(turn.control)
        if due:
            if self._outbox.unsynced_votes:
                self._outbox.unsynced_votes.assert_none_in(due)
            for to in due:
                if to in self._timed:
                    self._activity.answered(to, due[to])
            self.lost += self.wires.send(due.items())
        if writes:
            self.disk.submit(turn.number, turn.writes, turn.aside)

    def note_lag(self, now: Millis) -> None:
        """After a turn: have large requests admitted one at a time while they hold up the small ones."""
        local, commits = self.node.local, self._commits
        oldest = min(local.waiting_since or local.now, commits[0][1] if commits else local.now)
        if now - oldest > config.LAG_MS:
            self._lags_until = now + config.LAGGING_MS
        local.memory.lagging = now < self._lags_until

    def _committed(self, durable: int) -> Sends:
        """The acks whose commit has returned. Before that, tell the node of peers that were lost."""
        due: Sends = {}
        while self._waiting and self._waiting[0][0] <= durable:
            due = _joined(due, self._waiting.popleft()[1])
        if self.lost:
            lost, self.lost = dict.fromkeys(self.lost), []
            for peer in lost:
                self.node.lost(peer)
        return due

    def release(self, durable: int) -> None:
        """Send the acks whose commit has returned. There is no further turn."""
        self.wires.send(self._committed(durable).items())


def _has_replies(sends: Sends) -> bool:
    """Whether any of these messages is for a client, directly or through its forwarder."""
    return any(
        isinstance(to, bytes) or isinstance(message, Got | Written | Failed)
        for to, messages in sends.items()
        for message in messages
    )


def _joined(first: Sends, more: Sends) -> Sends:
    """Both, so that each address gets one frame: a frame costs more than the messages in it."""
    if not first:
        return more
    for to, messages in more.items():
        box = first.get(to)
        if box is None:
            first[to] = messages
        else:
            box += messages
    return first
