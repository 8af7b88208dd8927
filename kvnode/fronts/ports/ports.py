"""The ports of a node for clients of Redis, memcached and DynamoDB: when to read, parse, send and close.

Promises: commands that were received are carried out, also if their client has gone, unless they are
overdue (`overdue.py`). A client may write a long pipeline before it reads, within `PIPELINE_BYTES_MAX`
for all clients. Never: has a socket of its own (`sockets.py`), or knows what a command means.

    accept ─► bytes ─► `redis/connection.py` ─► `common/desk.py` ─► messages ─► the node, as from any client
    bytes ◄─ replies in order ◄───────────────────────────────◄ answers

Of a client that writes and does not read, either the commands or their replies must be kept, and
either may be a thousand times the other. So its commands wait as bytes, and go on while they are more
than its replies: it costs at most twice what the cheaper way would.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from random import Random
from typing import Any

from kvnode import config
from kvnode.core.metering.counts import DOOR_PREFIX, ClientUsage, PortCounts
from kvnode.core.metering.instruments import Presence
from kvnode.core.state.abandoned import AbandonedWrites
from kvnode.core.state.local import Local
from kvnode.core.state.memory import MemoryBudget
from kvnode.fronts.common.connection import Visitor
from kvnode.fronts.common.desk import Tell
from kvnode.fronts.common.oversized import Oversized
from kvnode.fronts.ports.clients import (
    IN,
    OUT,
    Endpoint,
    PortClient,
    ProtocolPort,
    Socket,
    address_text,
)
from kvnode.fronts.ports.closing import LingeringClose
from kvnode.fronts.ports.fanout import ChunkQueue, SharedChunks
from kvnode.fronts.ports.inputs import InputMemory
from kvnode.fronts.ports.overdue import OverdueInput
from kvnode.fronts.ports.sockets import Sockets
from kvnode.protocol.events import SLOW_SUBSCRIBER_CLOSED, SLOW_SUBSCRIBERS_CLOSED
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.messages import DoorView, Message
from kvnode.protocol.types import ClientId, Millis, WallMillis

MARK = DOOR_PREFIX
"""What the names of these clients begin with. ZeroMQ's names begin with a zero byte."""
SHARED = ClientId(MARK + b"0")
"""The name under which the lone commands of all connections are asked, one list in each turn."""


class Ports:
    """All ports of one node, and their connections."""

    __slots__ = (
        "_abandoned", "_asked", "_chunks", "_counted_at", "_crowded", "_dismissed", "_failed_accepts", "_inputs",
        "_listened_at", "_lone", "_lone_messages", "_memory", "_now", "_number", "_overdue",
        "_read_ahead_room", "_recovers_until", "_resting", "_resumed", "_rid", "_rng", "_selected",
        "_selected_at", "_shares_from", "_sockets", "_stopping", "_tell", "_unaccepted", "_unread",
        "_unwatched", "_wall", "_withheld", "buffered", "bugs", "clients", "closing", "counts",
        "largest_pair_bytes", "oversized", "paged_keys", "ports", "usage_of", "warnings",
    )  # fmt: skip

    def __init__(self, sockets: Sockets, rng: Random, tell: Tell) -> None:
        self._sockets = sockets
        self._selected: list[tuple[ProtocolPort | PortClient, int]] = []
        """Sockets that are ready, and did not fit into the last turn."""
        self._selected_at: Millis = 0
        self.ports: dict[str, ProtocolPort] = {}
        """By protocol."""
        self.clients: dict[ClientId, PortClient] = {}
        self.bugs: list[Exception] = []
        """Each has cost a client its connection. The loop takes them out, and reports them."""
        self.counts: dict[str, PortCounts] = {}
        """Protocol -> the commands that its port has received."""
        self.oversized = Oversized()
        self.paged_keys: Container[bytes] = ()
        """Keys that the node expects to have large collections."""
        self.largest_pair_bytes: Callable[[], int] = lambda: config.PAIR_BYTES_CEILING
        self.warnings: list[Occurrence] = []
        """For the node's events. The loop takes them out."""
        self.usage_of: Callable[[PortClient], ClientUsage] = lambda _: ClientUsage()
        """Where the client of a connection is counted."""
        self._rng = rng
        self._tell = tell
        self._number = 0
        self._now: Millis = 0
        self._wall: WallMillis = 0
        self._asked: list[tuple[ClientId, list[Message]]] = []
        """What follows from answers, for the node's next turn."""
        self._failed_accepts = 0
        """How often there was no descriptor for a new connection."""
        self._unaccepted: dict[ProtocolPort, Millis] = {}
        """Ports at which connections may wait to be accepted, and since when."""
        self._resting: dict[ProtocolPort, Millis] = {}
        """Those of them that are not watched, and until when."""
        self._listened_at: Millis = -config.FRONT_TIMEOUT_MS
        """When the node last looked at its sockets; negative before its first turn."""
        self._chunks = SharedChunks()
        self.buffered = 0
        """The bytes in all connections' own buffers when they were counted, once in a turn, plus what
        subscribers have got since."""
        self._dismissed: dict[PortClient, Millis] = {}
        """Connections that somebody has ended, and when. Their commands may still be under way."""
        self.closing = LingeringClose(sockets)
        self._unread: dict[PortClient, None] = {}
        """Clients that have replies to take, or a backlog."""
        self._unwatched: dict[PortClient, None] = {}
        """Clients that are not read at present."""
        self._lone: dict[int, PortClient] = {}
        """Request id -> the connection whose lone command it is."""
        self._lone_messages: list[Message] = []
        """Those of this turn."""
        self._rid = 0
        self._shares_from: Millis = 0
        """Before this time no command is lone."""
        self._crowded = False
        """Whether those had `PIPELINE_BYTES_MAX` at the end of the last turn."""
        self._resumed: dict[PortClient, None] = {}
        """Connections that can go on in the next turn, although nothing arrives for them."""
        self._counted_at: Millis = 0
        """When the commands of each port were counted last."""
        self._withheld: dict[PortClient, Millis] = {}
        """Connections whose replies are withheld, and until when at most; 0 in the first turn."""
        self._stopping = False
        self._overdue = OverdueInput(sockets, self._withhold)
        self._read_ahead_room = config.PIPELINE_BYTES_MAX
        """While `kept_bytes` are more, nothing is read ahead."""
        self._recovers_until: Millis = 0
        """After a stall: until when only `PIPELINE_BYTES_MAX` limits that."""
        self._abandoned: AbandonedWrites | None = None
        self._memory: MemoryBudget | None = None
        self._inputs: InputMemory | None = None

    def attach(self, local: Local) -> None:
        """Serve this node. What clients send counts for its budget of memory from now on."""
        local.requests.doors = self.counts
        self.paged_keys = local.paged_keys.hinted
        self.largest_pair_bytes = lambda: local.caches.largest_pair_bytes
        self._abandoned = local.abandoned
        self._memory = local.memory
        self._inputs = InputMemory(local.memory, self._sockets, self._resume_soon)
        self._read_ahead_room = min(local.memory.limit // 4, config.PIPELINE_BYTES_MAX)

    def add_port(self, port: ProtocolPort) -> None:
        """Accept the connections of a port."""
        self.ports[port.protocol] = port
        self.counts[port.protocol] = port.counts
        self._sockets.listen(port, watched=True)

    @property
    def ready(self) -> bool:
        """Whether the node's next turn has something from here already."""
        return bool(self._asked or self._resumed)

    @property
    def visitors(self) -> list[Visitor]:
        """Who is connected."""
        return [
            client.visitor(self._now, *self._sockets.describe(client))
            for client in self.clients.values()
            if client not in self._dismissed
        ]

    @property
    def totals(self) -> dict[str, int]:
        """What Redis clients have done since the boot, by the names of INFO."""
        port = self.ports["redis"]
        self.collect()
        return {
            "total_connections_received": port.accepted,
            "total_commands_processed": port.commands,
            "total_net_input_bytes": port.received_bytes,
            "total_net_output_bytes": port.sent_bytes,
            "rejected_connections": port.rejected,
            "keyspace_hits": port.lookups.hits,
            "keyspace_misses": port.lookups.misses,
        }

    @property
    def commands(self) -> PortCounts:
        """The commands of Redis clients since the boot."""
        self.collect()
        return self.counts["redis"]

    def counters(self) -> dict[str, int]:
        """What the ports add to the counters of a report."""
        counters = {"oversized_writes": self.oversized.total}
        rejected = sum(port.rejected for port in self.ports.values())
        counters["connections_refused"] = rejected + self._failed_accepts
        counters["connections_abandoned"] = self._overdue.abandoned
        if port := self.ports.get("redis"):
            counters["subscribers_cut_off"] = port.cut_off
            counters["hits_redis"] = port.lookups.hits
            counters["misses_redis"] = port.lookups.misses
        return counters

    def collect(self) -> None:
        """Add what the connections have counted to their doors and their clients."""
        for client in self.clients.values():
            if client.usage.commands or client.usage.reply_bytes:
                self._collect(client)

    def _collect(self, client: PortClient) -> None:
        for name, count in client.usage.commands.items():
            client.port.counts.by_name[name] += count
        client.port.sent_bytes += client.usage.reply_bytes
        client.usage.move_to(self.usage_of(client))

    def views(self) -> tuple[DoorView, ...]:
        """Each port, and how much it is used."""
        return tuple(port.view for port in self.ports.values())

    def sender(self, name: bytes, rid: int) -> PortClient | None:
        """The connection of a request that is not answered yet; None if it is closed."""
        return self._lone.get(rid) if name == SHARED else self.clients.get(ClientId(name))

    def dismiss(self, number: int) -> None:
        """End a connection. The commands that have begun are answered, and no other begins."""
        client = self.clients.get(ClientId(MARK + b"%d" % number))
        if client is not None and client not in self._dismissed:
            self._dismissed[client] = self._now
            client.backlog.clear()
            client.desk.dismiss()
            self._resumed[client] = None

    def has_left(self, name: bytes, rid: int) -> bool:
        """Whether the client of a request that is not answered yet is seen to have closed."""
        client = self.sender(name, rid)
        return client is None or self._overdue.has_left(client)

    def presence(self, name: bytes, rid: int) -> Presence:
        """After a stall: whether the client of a request that is not answered yet still waits for it."""
        client = self.sender(name, rid)
        if client is None or client.name not in self.clients:
            return Presence.GONE
        return self._overdue.presence(client, rid)

    def on_stall(self, now: Millis, *, ends_writes: bool = False) -> None:
        """The node has stood still until now. ends_writes: for longer than any write may wait."""
        if now - self._listened_at >= config.FRONT_TIMEOUT_MS:
            self._after_stall(now)
        for client in self._overdue.interrupted:
            client.desk.on_stall(ends_writes=ends_writes)

    def interrupt_waiting(self, now: Millis, waited_ms: Millis) -> None:
        """Apply the rule for a stall to the connections that have waited so long for the node."""
        assert self._abandoned is not None
        for client in self.clients.values():
            if now - client.progress_at >= waited_ms and client.desk.awaits_answer:
                self._overdue.interrupt(client, now)
                self._abandoned.applies = True

    def stop(self) -> None:
        """The node stops: accept no connection or command, and close each one after its last reply."""
        self._stopping = True
        self._selected = []
        for port in self.ports.values():
            if port not in self._resting:
                self._sockets.listen(port, watched=False)
        self._resting.clear()
        self._unaccepted.clear()
        self._sockets.stop()
        for client in self.clients.values():
            client.backlog.clear()
            client.desk.stop(self._wall)
            self._resumed[client] = None

    @property
    def drained(self) -> bool:
        """Whether every client of a stopping node has its replies."""
        return not (self.clients or self.closing.connections)

    @property
    def timed(self) -> bool:
        """Whether a connection waits for nothing but time."""
        return bool(self._withheld or self._dismissed or self.closing.connections)

    def close(self) -> None:
        """Close every connection."""
        for client in list(self.clients.values()):
            self._close(client)
        self.closing.close_all()

    # ---- time ------------------------------------------------------------------------------

    def on_turn(self, now: Millis, wall: WallMillis, *, deaf: bool = False) -> None:
        """Time passes: close what was ended, and count the commands of the last second.

        deaf: the node has not looked at its sockets in this turn.
        """
        self._now, self._wall, self.oversized.wall = now, wall, wall
        if self._dismissed:
            self._close_dismissed(now)
        if self.closing.connections:
            self.closing.on_turn(now)
        if not deaf:
            if now - self._listened_at >= config.FRONT_TIMEOUT_MS:
                self._after_stall(now)
            self._listened_at = now
            if self._withheld:
                self._release_withheld(now)
            if self._unaccepted:
                self._accept_waiting(now)
        if self._inputs is not None and self._inputs.waiting:
            self._inputs.reclaim(now)
        passed = now - self._counted_at
        if passed >= config.COMMANDS_LATELY_MS:
            self._counted_at = now
            for port in self.ports.values():
                port.count(passed)
            self._close_departed_waiters()
            if self._abandoned is not None and self._abandoned.applies:
                self._overdue.forget_interrupted(now)
                self._abandoned.applies = now < self._recovers_until or bool(
                    self._overdue.interrupted
                )

    def _close_dismissed(self, now: Millis) -> None:
        """A flush is not waited for: to end its connection is the operator's way to abort it."""
        for client, since in list(self._dismissed.items()):
            desk = client.desk
            if desk.connection.idle or desk.is_flushing or now - since >= config.CLOSING_MS_MAX:
                self._close(client)

    def _after_stall(self, now: Millis) -> None:
        """The node has not read for long, so all that waits in it or in its sockets is overdue."""
        since, self._listened_at, self._now = self._listened_at, now, now
        if since < 0:
            return  # its first turn
        self._recovers_until = now + config.ABANDONED_WRITE_MS
        if self._abandoned is not None:
            self._abandoned.applies = True
        asked, self._asked = self._asked, []
        for name, messages in reversed(asked):
            if (client := self.clients.get(name)) is None:
                self._asked.insert(0, (name, messages))
            else:
                client.desk.hold(messages)
                self._resumed[client] = None
        self._withheld = dict.fromkeys(self._withheld, 0)
        for client in self.clients.values():
            client.progress_at = now
            self._overdue.on_stall(client, now, now - since)
        for port in () if self._stopping else self.ports.values():
            self._unaccepted.setdefault(port, since)

    def _close_departed_waiters(self) -> None:
        """A connection that is not read while it blocks would not notice that its client has left."""
        for client in list(self._unwatched):
            connection = client.desk.connection
            if connection.listener is not None and self._overdue.has_left(client):
                connection.hang_up()
                self._keeps_listener(client)

    def _withhold(self, client: PortClient) -> None:
        """Keep back a client's replies and commands, and read on until it has stopped sending."""
        client.withheld = True
        self._withheld.setdefault(client, 0)
        self._watch(client)

    def _release_withheld(self, now: Millis) -> None:
        """Let the clients go on that have stopped sending, or have had their time for that."""
        # After a stall all connections are overdue at once, and those of clients that have left free theirs.
        room = config.PIPELINE_BYTES_MAX if now < self._recovers_until else self._read_ahead_room
        for client, until in list(self._withheld.items()):
            if not until:  # its socket may not have been read for a while
                self._withheld[client] = now + config.BARRIER_MS_MAX
                continue
            connection = client.desk.connection
            has_unread = bool(self._sockets.unread_bytes(client))
            is_quiet = not has_unread and now >= client.heard_at + config.BARRIER_QUIET_MS
            may_read_ahead = client.overdue_bytes and self.kept_bytes < room
            if may_read_ahead and has_unread:
                continue
            if not is_quiet and now < until and (connection.barrier or may_read_ahead):
                continue
            del self._withheld[client]
            if is_quiet and client.overdue_bytes:
                self._overdue.before_step(client)
                client.overdue_bytes = 0
            client.withheld = False
            client.progress_at = now
            if connection.barrier is not None:
                if self._crowded and client.backlog:
                    connection.refuse()  # nobody knows what else it has sent
                client.barred = len(client.backlog)
                self._tend_barrier(client)
            self._resumed[client] = None
            self._flush(client, now)

    def _tend_barrier(self, client: PortClient) -> None:
        """Withhold the error of a refused read, or lift the barrier once it has done its work."""
        connection = client.desk.connection
        if connection.barrier is not None and connection.barrier.grown:
            connection.barrier.grown = False
            self._withhold(client)
        elif not (client.withheld or client.barred):
            connection.lift_barrier()

    @property
    def kept_bytes(self) -> int:
        """The replies that clients have not taken, and the commands that wait for that."""
        return self.buffered + self._chunks.size

    def cut_deaf(self, now: Millis) -> list[str]:
        """Keep what clients leave unread within its limit. Disconnect those that do nothing at all,
        and return who they were.
        """
        if not (self._unread or self._crowded or self.buffered or self.closing.buffered):
            return []
        clients = list(self._unread)
        self.buffered = sum([len(client.out) + len(client.backlog) for client in clients])
        self.buffered += self.closing.buffered
        if self._memory is not None:
            self._memory.at_ports = self.kept_bytes if self.buffered else 0
        was, self._crowded = self._crowded, self.kept_bytes >= config.PIPELINE_BYTES_MAX
        if self._crowded and self.closing.buffered:
            self.closing.shed()
        for client in clients if was or self._crowded else ():
            if self._crowded and client.behind and now - client.moved_at > config.PIPELINE_STALL_MS:
                client.desk.connection.refuse()
            self._watch(client)
        deaf = [g for g in clients if g.out and now - g.moved_at > config.UNSENT_MS_MAX]
        who = [
            f"the {client.port.protocol} client at {address_text(*client.peer)}" for client in deaf
        ]
        for client in deaf:
            self._cut_off(client)
        return who

    # ---- hearing ---------------------------------------------------------------------------

    def receive(self, now: Millis, wall: WallMillis) -> Iterator[tuple[ClientId, list[Message]]]:
        """What clients ask of the node now."""
        if now - self._listened_at >= config.FRONT_TIMEOUT_MS:
            self._after_stall(now)
        asked, self._asked = self._asked, []
        yield from asked
        resumed, self._resumed = self._resumed, {}
        for client in resumed:
            try:
                messages = self._resume(client, now, wall) if client.name in self.clients else []
            except Exception as bug:  # noqa: BLE001 -- as below
                messages = self._drop(client, bug)
            if messages:
                yield client.name, messages
        for client, data in self._read_ready(now):
            try:
                messages = self._take_in(client, data, now, wall)
            except Exception as bug:  # noqa: BLE001 -- only this connection's state is in doubt
                messages = self._drop(client, bug)
            if messages:
                yield client.name, messages
        if self._lone_messages:
            messages, self._lone_messages = self._lone_messages, []
            yield SHARED, messages

    def _read_ready(self, now: Millis) -> list[tuple[PortClient, bytes]]:
        """What the ready sockets hold; no bytes for one that has ended.

        All are read before any is parsed: code that runs between system calls finds the caches cold.
        """
        if not self._selected:
            self._selected_at = now
        ready, arrived = self._selected or self._sockets.ready(), []
        waited_ms = now - self._selected_at
        self._selected = ready[config.TURN_FRAMES_MAX :]
        room = config.TURN_BYTES_MAX
        for client, events in ready[: config.TURN_FRAMES_MAX]:
            if room < 0:
                self._selected = ready[ready.index((client, events)) :]
                break
            if type(client) is ProtocolPort:
                self._accept(client, now)
                continue
            if events != IN and client.events & OUT:
                self._flush(client, now)
                if client.moved_at == now:  # it reads, so it has not given up
                    client.progress_at = now
            if events & client.events & IN:
                if waited_ms:
                    self._overdue.on_late_read(client, waited_ms)
                try:
                    arrived.append((client, data := client.socket.recv(config.READ_BYTES)))
                    room -= len(data)
                except BlockingIOError:
                    continue
                except OSError:
                    arrived.append((client, b""))
                except Exception as bug:  # noqa: BLE001 -- as in `receive`
                    self._drop(client, bug)
        return arrived

    def _accept_waiting(self, now: Millis) -> None:
        """Go on with the ports at which connections were left waiting."""
        for port in list(self._unaccepted):
            if port in self._resting and self._resting[port] <= now:
                del self._resting[port]
                self._sockets.listen(port, watched=True)
            self._accept(port, now)

    def _accept(self, port: ProtocolPort, now: Millis) -> None:
        if port in self._resting:
            return
        for _ in range(config.TURN_ACCEPTS_MAX):
            sockets = len(self.clients) + len(self.closing.connections)
            try:
                accepted = self._sockets.accept(port, sockets, now)
            except BlockingIOError:
                self._unaccepted.pop(port, None)
                return
            except OSError:
                self._failed_accepts += 1
                self._unaccepted.setdefault(port, now)
                # The waiting connection would wake the loop without end.
                self._sockets.listen(port, watched=False)
                self._resting[port] = now + config.ACCEPT_PAUSE_MS
                return
            if accepted is None:
                port.rejected += 1
            else:
                self._add_client(port, *accepted, now)

    def _add_client(self, port: ProtocolPort, plain: Socket, peer: Endpoint, now: Millis) -> None:
        self._number += 1
        connection = port.speaks(self._number)
        connection.port = port.counts
        connection.buffered = True
        desk = port.desk(connection, self._rng, self._tell, port.lookups, self.oversized)
        desk.paged_keys = self.paged_keys
        desk.largest_pair_bytes = self.largest_pair_bytes
        if (socket := self._sockets.secure(port, plain, connection)) is None:
            return
        name = ClientId(MARK + b"%d" % self._number)
        client = self.clients[name] = PortClient(socket, peer, name, desk, port, now)
        port.connections += 1
        port.accepted += 1
        self._select(client, IN)
        if (waited_ms := now - self._unaccepted.get(port, now)) >= config.FRONT_TIMEOUT_MS:
            self._overdue.on_stall(client, now, waited_ms)

    def _take_in(
        self, client: PortClient, data: bytes, now: Millis, wall: WallMillis
    ) -> list[Message]:
        """Parse what a client has sent. The command of one that waits for each reply goes past its
        pipeline, into the list of this turn; what it sends before the reply waits in its backlog.
        """
        port, connection, client.moved_at = client.port, client.desk.connection, now
        port.received_bytes += len(data)
        client.heard_at = now
        if self._stopping and data:
            return []  # read all the same, for a client that reads only after it has written
        if client in self._overdue.interrupted:
            self._overdue.on_input(client, len(data))
        busy = client.out or client.backlog or client.withheld or connection.lone
        if client.overdue_bytes or client.desk.abandoned:
            client.overdue_bytes = max(client.overdue_bytes - len(data), 0)
            busy = True
        if data and not (
            busy or now < self._shares_from or client.input_bytes > config.INPUT_FREE_BYTES
        ):
            connection.receive_alone(data)
            if connection.lone is not None:
                client.progress_at = now
                self._rid = rid = self._rid + 1
                if (message := client.desk.ask_alone(rid, wall)) is not None:
                    self._lone[rid] = client
                    self._lone_messages.append(message)
                    return []
                connection.enqueue()
            elif not client.desk.awaits_answer:
                client.progress_at = now
            client.input_bytes += len(data)
            return self._serve(client, now, wall)
        if connection.idle and not client.backlog:
            client.progress_at = now
        if client.backlog or connection.lone or (data and client.behind):
            client.backlog += data
            client.ended = not data
            self._watch(client)
            if client.ended:
                connection.hang_up()
                self._keeps_listener(client)
            return []
        if not data:
            client.ended = True
            self._watch(client)
        return self._parse(client, data, now, wall)

    def _parse(
        self, client: PortClient, data: bytes, now: Millis, wall: WallMillis
    ) -> list[Message]:
        connection = client.desk.connection
        if data:
            client.input_bytes += len(data)
            connection.receive(data)
        if client.ended and not client.backlog:
            connection.end()
        return self._serve(client, now, wall)

    def _pauses(self, client: PortClient) -> bool:
        """Whether a client's commands must wait until it reads."""
        return client.behind and (
            client.withheld or self._crowded or client.unsent > len(client.backlog)
        )

    def _parses(self, client: PortClient) -> bool:
        """Whether more of a client's backlog can be parsed. Refused commands are only counted."""
        connection = client.desk.connection
        if not client.backlog or connection.lone:
            return False
        return connection.refused or not (
            connection.full or client.throttled or self._pauses(client)
        )

    def _resume(self, client: PortClient, now: Millis, wall: WallMillis) -> list[Message]:
        """Go on with what was held back. A refused connection ends when all is said."""
        data, connection = b"", client.desk.connection
        self._overdue.on_progress(client, now)
        if self._parses(client):
            size = min(client.barred or config.READ_BYTES, config.READ_BYTES)
            data = bytes(client.backlog[:size])
            del client.backlog[:size]
            client.barred = max(client.barred - size, 0)
        elif (
            connection.refused
            and connection.idle
            and not (client.out or connection.refusals or client.ended)
        ):
            with suppress(BlockingIOError, ConnectionError):
                data = client.socket.recv(config.READ_BYTES)
            client.ended = not data
        messages = self._parse(client, data, now, wall)
        self._watch(client)
        return messages

    def _serve(self, client: PortClient, now: Millis, wall: WallMillis) -> list[Message]:
        """Send what is due to the client, and return what is due to the node."""
        if client.overdue_bytes:
            self._overdue.before_step(client)
        client.paused = bool(client.out or client.overdue_bytes) and self._pauses(client)
        errand = client.desk.take(wall, paused=client.paused)
        client.closes = client.closes or errand.closes
        if client.input_bytes > config.INPUT_COUNTED_BYTES and self._inputs and not self._stopping:
            self._inputs.update(client, now)
        if client.desk.connection.barrier is not None:
            self._tend_barrier(client)
        if errand.output:
            if not client.out:
                client.moved_at = now
            self._send(client, errand.output, now)
        elif client.closes and not client.out:
            self._close(client)
        elif client.changes:
            self._watch(client)
        if client.desk.connection.listener is not None and not self._keeps_listener(client):
            return []  # the node is told that it has gone, and must not register it again
        if client.overdue_bytes and client.withheld:
            client.desk.hold(errand.messages)  # the next step of a begun command, such as a pop
            return []
        return errand.messages

    def _keeps_listener(self, client: PortClient) -> bool:
        """Close a subscriber that reads too slowly, or a waiter that has left. False if it is closed."""
        connection = client.desk.connection
        limit = config.SUBSCRIBER_BUFFER_BYTES
        if client.unsent > limit and any(connection.subscribed):
            self.warnings.append(
                SLOW_SUBSCRIBER_CLOSED(address=address_text(*client.peer), limit_mb=limit >> 20)
            )
            self._cut_off(client)
        elif connection.listener is not None and connection.listener.abandoned:
            self._close(client)
        return client.name in self.clients

    def _shed_subscribers(self) -> None:
        """All clients together have too much unread: close the subscribers that are furthest behind."""
        self.closing.shed()
        clients = list(self._unread)
        subscribers = [client for client in clients if any(client.desk.connection.subscribed)]
        subscribers.sort(key=lambda client: client.unsent)
        limit, closed = config.PIPELINE_BYTES_MAX, 0
        while subscribers and self.kept_bytes > limit * config.SHED_TO_SHARE:
            client = subscribers.pop()
            self.buffered -= len(client.out) + len(client.backlog)
            self._cut_off(client)
            closed += 1
        if closed:
            self.warnings.append(SLOW_SUBSCRIBERS_CLOSED(limit_mb=limit >> 20, subscribers=closed))

    # ---- answering -------------------------------------------------------------------------

    def hear(self, name: ClientId, messages: list[Message]) -> None:
        """The node's answers to a client."""
        now, wall = self._now, self._wall
        if name == SHARED:
            self._hear_lone(messages, now, wall)
            return
        client = self.clients.get(name)
        if client is None:
            return  # it has left
        connection = client.desk.connection
        try:
            if not connection.idle:
                if connection.listener is not None and self._sockets.has_hung_up(client):
                    connection.hang_up()  # a pop may follow, and this socket may be read only late
                self._overdue.on_progress(client, now)
            client.desk.hear(messages, wall)
            following = self._serve(client, now, wall)
        except Exception as bug:  # noqa: BLE001 -- as in `receive`
            following = self._drop(client, bug)
        if following:
            self._asked.append((name, following))
        if (
            client.out
            and self.kept_bytes > config.PIPELINE_BYTES_MAX
            and any(connection.subscribed)
        ):
            self._shed_subscribers()

    def _hear_lone(self, messages: list[Any], now: Millis, wall: WallMillis) -> None:
        """Pack all replies to lone commands, and then send them."""
        replies = []
        long_ago = now - config.FRONT_TIMEOUT_MS
        for message in messages:
            client = self._lone.pop(message.rid, None)
            if client is None or not (client.events or client.name in self.clients):
                continue
            try:
                reply = client.desk.hear_alone(message, wall)
            except Exception as bug:  # noqa: BLE001 -- as in `receive`
                self._drop(client, bug)
                continue
            if reply is None:
                self._shares_from = now + config.SHARED_REST_MS
            else:
                replies.append((client, reply))
            if reply is None or client.ended or self._stopping:
                self._resumed[client] = None
            if client.progress_at <= long_ago:
                self._overdue.on_progress(client, now)
        for client, reply in replies:
            try:
                sent = client.socket.send(reply) if reply and not client.out else 0
            except OSError:
                sent = 0  # `_flush` meets the error again, and acts on it
            client.usage.reply_bytes += sent
            client.moved_at = now
            if sent < len(reply) or client.backlog or client.closes or client.events != IN:
                self._send(client, reply[sent:], now)

    def _send(self, client: PortClient, output: bytes, now: Millis) -> None:
        """Send output behind what waits. That of subscribers, and a very large reply, wait in chunks."""
        connection = client.desk.connection
        is_subscriber = connection.listener is not None and any(connection.subscribed)
        if not (client.queue or is_subscriber or len(output) > config.UNCHUNKED_BYTES_MAX):
            client.out += output
            self._flush(client, now)
            return
        before = len(client.out)
        if client.queue or before + len(output) > config.CHUNK_BYTES:
            client.queue = client.queue or ChunkQueue(self._chunks)
            client.queue.extend(output)
            client.refill()
        else:
            client.out += output
        self._flush(client, now)
        self.buffered += len(client.out) - before

    def _flush(self, client: PortClient, now: Millis) -> None:
        if client.withheld:
            return self._watch(client)
        try:
            while client.out and (sent := client.socket.send(client.out)):
                del client.out[:sent]
                client.usage.reply_bytes += sent
                client.moved_at = now
                if client.out or client.queue is None:
                    break
                client.refill()
        except BlockingIOError:
            return self._watch(client)
        except OSError:  # the client has gone: its replies are dropped, its commands not
            if client.behind:  # but for those that waited for it to read
                client.backlog.clear()
                client.ended = True
                self._resumed[client] = None
            client.drop_output()
        if client.closes and not client.out:
            return self._close(client)
        return self._watch(client) if client.changes else None

    def _watch(self, client: PortClient) -> None:
        """Wait for what this connection can do next."""
        if client.name not in self.clients:
            return
        connection = client.desk.connection
        if self._stopping:
            listens = True
        elif connection.refused:
            listens = not (client.backlog and self._crowded)
        else:
            has_enough = connection.full or client.backlog or client.throttled
            listens = not (self._crowded if client.behind else has_enough)
        events = (IN if listens and not client.ended else 0) | (
            OUT if client.out and not client.withheld else 0
        )
        if client.out or client.backlog:
            self._unread[client] = None
        else:
            self._unread.pop(client, None)
        unpaused = client.paused and not self._pauses(client)
        if (
            unpaused
            or self._parses(client)
            or (connection.refused and connection.idle and not client.out)
        ):
            self._resumed[client] = None
        self._select(client, events)

    def _select(self, client: PortClient, events: int) -> None:
        """Watch a socket for these events."""
        if events != client.events:
            self._sockets.watch(client, events)
            client.events = events
            if events & IN:
                self._unwatched.pop(client, None)
            else:
                self._unwatched[client] = None

    def _resume_soon(self, client: PortClient) -> None:
        self._resumed[client] = None

    def _drop(self, client: PortClient, bug: Exception) -> list[Message]:
        """End a connection for a bug of ours. It asks the node nothing more."""
        self.bugs.append(bug)
        self._close(client)
        return []

    def _cut_off(self, client: PortClient) -> None:
        """Close the connection of a client that reads too slowly, without waiting for it."""
        if client.name in self.clients and any(client.desk.connection.subscribed):
            client.port.cut_off += 1
            self.usage_of(client).cut_off += 1
        if self._forget(client):
            client.drop_output()
            self._sockets.close(client)

    def _close(self, client: PortClient) -> None:
        """End a connection. Its client still gets the replies that are ready."""
        ended_at = self._dismissed.get(client, self._now)
        if self._forget(client):
            self.closing.add(client, self._now, ended_at)

    def _forget(self, client: PortClient) -> bool:
        """Release all that a connection has but its socket and its replies. False if that is done."""
        if self.clients.pop(client.name, None) is None:
            return False
        self._dismissed.pop(client, None)
        client.port.connections -= 1
        client.ended = True
        self._collect(client)
        if farewell := client.desk.close():
            self._asked.append((client.name, farewell))
        self._unread.pop(client, None)
        client.input_bytes = 0
        if self._inputs is not None:
            self._inputs.release(client)
        self._withheld.pop(client, None)
        client.backlog.clear()
        self._overdue.interrupted.pop(client, None)
        self._select(client, 0)
        self._unwatched.pop(client, None)
        return True
