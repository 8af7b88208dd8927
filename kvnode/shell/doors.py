"""The front doors of a node: sockets for clients of Redis, memcached and DynamoDB.

Promises: thousands of connections cost the loop one descriptor. Commands that were received are
carried out, also if their client has gone. A client may write a long pipeline before it reads, within
`PIPELINE_BYTES_MAX` for all clients. Never: blocks, or knows what a command means.

    accept ─► bytes ─► `redis/connection.py` ─► `common/desk.py` ─► messages ─► the node, as from any client
    bytes ◄─ replies in order ◄───────────────────────────────◄ answers

Of a client that writes and does not read, either the commands or their replies must be kept, and
either may be a thousand times the other. So its commands wait as bytes, and go on while they are more
than its replies: it costs at most twice what the cheaper way would.
"""

from __future__ import annotations

import errno
import selectors
import socket
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from random import Random
from typing import Any

from kvnode import config
from kvnode.core.metering.counts import DOOR_PREFIX, ClientUsage, PortCounts
from kvnode.core.state.memory import MemoryBudget
from kvnode.fronts.common.connection import Connection, Visitor
from kvnode.fronts.common.desk import Desk, Tell
from kvnode.fronts.common.oversized import Oversized
from kvnode.fronts.dynamodb.connection import HttpDesk
from kvnode.fronts.memcached.tally import Tally
from kvnode.protocol.events import SLOW_SUBSCRIBER_CLOSED, SLOW_SUBSCRIBERS_CLOSED
from kvnode.protocol.eventtype import Occurrence
from kvnode.protocol.messages import DoorView, Message
from kvnode.protocol.types import ClientId, Millis, WallMillis
from kvnode.shell.closing import LingeringSockets, has_hung_up
from kvnode.shell.descriptors import DescriptorLimit
from kvnode.shell.fanout import ChunkQueue, SharedChunks
from kvnode.shell.guests import IN, OUT, Door, Guest, address_text
from kvnode.shell.inputs import InputMemory

MARK = DOOR_PREFIX
"""What the names of these clients begin with. ZeroMQ's names begin with a zero byte."""
SHARED = ClientId(MARK + b"0")
"""The name under which the lone commands of all connections are asked, one list in each turn."""
TOO_MANY_CLIENTS = {
    "redis": b"-ERR max number of clients reached\r\n",
    "memcached": b"ERROR Too many open connections\r\n",
    "dynamodb": b"HTTP/1.1 503 Too many open connections\r\nContent-Length: 0\r\n\r\n",
}
Admit = Callable[[str, socket.socket, Connection], socket.socket]
"""Gives a new connection of a protocol its login, and returns the socket to use: TLS, perhaps."""


def listener_at(host: str, port: int) -> socket.socket:
    """A listening socket. `[::]` takes IPv4 clients, too. Raises `OSError`."""
    name = "0.0.0.0" if host == "*" else host.strip("[]")  # noqa: S104 -- the operator asked for it
    found = socket.getaddrinfo(name, port, type=socket.SOCK_STREAM)
    family, _, _, _, place = min(found, key=lambda each: each[0] != socket.AF_INET)
    both = name == "::" and socket.has_dualstack_ipv6()
    listener = socket.create_server(place, family=family, backlog=1024, dualstack_ipv6=both)
    listener.setblocking(False)
    return listener


def tune(connection: socket.socket) -> None:
    """Set the options of a client's connection. TCP's keepalive ends it if the client's host is
    gone. Raises `OSError`.
    """
    connection.setblocking(False)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_KEEPIDLE", config.DOOR_IDLE_S),
        ("TCP_KEEPALIVE", config.DOOR_IDLE_S),  # the name of TCP_KEEPIDLE on macOS
        ("TCP_KEEPINTVL", config.DOOR_PROBE_S),
        ("TCP_KEEPCNT", config.KEEPALIVES),
    ):
        if hasattr(socket, name):
            connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


class Doors:
    """All front doors of one node, and who came in."""

    def __init__(self, rng: Random, tell: Tell, admit: Admit | None = None) -> None:
        """`admit` is given on a node with keys."""
        self._selector = selectors.DefaultSelector()
        own = getattr(self._selector, "fileno", None)
        self._descriptor: list[tuple[int, int]] = [(own(), IN)] if own is not None else []
        """That of epoll or kqueue; empty on a system that has neither."""
        self._selected: list[tuple[selectors.SelectorKey, int]] = []
        """Sockets that are ready, and did not fit into the last turn."""
        self._doors: dict[int, Door] = {}
        """Descriptor -> door."""
        self._guests: dict[int, Guest] = {}
        """Descriptor -> connection."""
        self.guests: dict[ClientId, Guest] = {}
        self.bugs: list[Exception] = []
        """Each has cost a client its connection. The loop takes them out, and reports them."""
        self.counts: dict[str, PortCounts] = {}
        """Protocol -> the commands that its door has received."""
        self.tally = Tally()
        self.oversized = Oversized()
        self.paged_keys: Container[bytes] = ()
        """Keys that the node expects to have large collections."""
        self.largest_pair_bytes: Callable[[], int] = lambda: config.PAIR_BYTES_CEILING
        self.warnings: list[Occurrence] = []
        """For the node's events. The loop takes them out."""
        self.usage_of: Callable[[Guest], ClientUsage] = lambda _: ClientUsage()
        """Where the client of a connection is counted."""
        self._rng = rng
        self._admit = admit
        self._tell = tell
        self._number = 0
        self._now: Millis = 0
        self._wall: WallMillis = 0
        self._asked: list[tuple[ClientId, list[Message]]] = []
        """What follows from answers, for the node's next turn."""
        self._limit = DescriptorLimit()
        self._failed_accepts = 0
        """How often there was no descriptor for a new connection."""
        self._warn_at: Millis = 0
        """Before this time no further warning about connections is given."""
        self._resting: dict[int, Millis] = {}
        """Descriptor of a listener that is not watched -> until when."""
        self._chunks = SharedChunks()
        self.buffered = 0
        """The bytes in all connections' own buffers when they were counted, once in a turn, plus what
        subscribers have got since."""
        self._dismissed: list[Guest] = []
        """Connections that somebody has ended. They may be in use until the turn is over."""
        self._unread: set[int] = set()
        """Descriptors of clients that have replies to take, or a backlog."""
        self._lone: dict[int, Guest] = {}
        """Request id -> the connection whose lone command it is."""
        self._lone_messages: list[Message] = []
        """Those of this turn."""
        self._rid = 0
        self._shares_from: Millis = 0
        """Before this time no command is lone."""
        self._crowded = False
        """Whether those had `PIPELINE_BYTES_MAX` at the end of the last turn."""
        self._resumed: dict[Guest, None] = {}
        """Connections that can go on in the next turn, although nothing arrives for them."""
        self._counted_at: Millis = 0
        """When the commands of each door were counted last."""
        self._withheld: dict[Guest, Millis] = {}
        """Connections whose replies are withheld, and until when at most; 0 in the first turn."""
        self._stopping = False
        self._lingering = LingeringSockets()
        self._inputs: InputMemory | None = None

    def count_input(self, memory: MemoryBudget) -> None:
        """Let what clients send count for the node's budget of memory."""
        self._inputs = InputMemory(memory, lambda guest: self._resumed.setdefault(guest))

    def open(
        self,
        protocol: str,
        host: str,
        port: int,
        speaks: Callable[[int], Connection],
        advertised: str = "",
    ) -> None:
        """Listen for clients. `speaks` makes the protocol machine of a connection from its number.

        Raises `OSError`.
        """
        listener = listener_at(host, port)
        address = advertised or address_text(*listener.getsockname()[:2])
        door = self._doors[listener.fileno()] = Door(protocol, listener, speaks, address)
        self.counts[protocol] = door.counts
        self._selector.register(listener.fileno(), IN)

    def descriptors(self) -> list[tuple[int, int]]:
        """What the loop has to poll: descriptors, each with its events."""
        return self._descriptor or [(k.fd, k.events) for k in self._selector.get_map().values()]

    @property
    def ready(self) -> bool:
        """Whether the node's next turn has something from here already."""
        return bool(self._asked or self._resumed)

    @property
    def visitors(self) -> list[Visitor]:
        """Who is connected."""
        return [guest.visitor(self._now) for guest in self._guests.values()]

    @property
    def totals(self) -> dict[str, int]:
        """What Redis clients have done since the boot, by the names of INFO."""
        door = next(door for door in self._doors.values() if door.protocol == "redis")
        self.collect()
        return {
            "total_connections_received": door.accepted,
            "total_commands_processed": door.commands,
            "total_net_input_bytes": door.received_bytes,
            "total_net_output_bytes": door.sent_bytes,
            "rejected_connections": door.rejected,
            "keyspace_hits": door.lookups.hits,
            "keyspace_misses": door.lookups.misses,
        }

    @property
    def commands(self) -> PortCounts:
        """The commands of Redis clients since the boot."""
        self.collect()
        return self.counts["redis"]

    def counters(self) -> dict[str, int]:
        """What the ports add to the counters of a report."""
        counters = {"oversized_writes": self.oversized.total}
        rejected = sum(door.rejected for door in self._doors.values())
        counters["connections_refused"] = rejected + self._failed_accepts
        for door in self._doors.values():
            if door.protocol == "redis":
                counters["subscribers_cut_off"] = door.cut_off
                counters["hits_redis"] = door.lookups.hits
                counters["misses_redis"] = door.lookups.misses
            elif door.protocol == "memcached":
                counters["hits_memcached"], counters["misses_memcached"] = self.tally.lookups
        return counters

    def collect(self) -> None:
        """Add what the connections have counted to their doors and their clients."""
        for guest in self._guests.values():
            if guest.usage.commands or guest.usage.reply_bytes:
                self._collect(guest)

    def _collect(self, guest: Guest) -> None:
        for name, count in guest.usage.commands.items():
            guest.door.counts.by_name[name] += count
        guest.door.sent_bytes += guest.usage.reply_bytes
        guest.usage.move_to(self.usage_of(guest))

    def views(self) -> tuple[DoorView, ...]:
        """Each door, and how much it is used."""
        return tuple(door.view for door in self._doors.values())

    def sender(self, name: bytes, rid: int) -> Guest | None:
        """The connection of a request that is not answered yet; None if it is closed."""
        return self._lone.get(rid) if name == SHARED else self.guests.get(ClientId(name))

    def dismiss(self, number: int) -> None:
        """End a connection. If it has just asked for that, it still gets its reply."""
        guest = self.guests.get(ClientId(MARK + b"%d" % number))
        if guest is not None:
            guest.closes = True
            self._dismissed.append(guest)

    def stop(self) -> None:
        """The node stops: accept no connection or command, and close each one after its last reply."""
        self._stopping = True
        self._selected = []
        for fd, door in self._doors.items():
            if self._resting.pop(fd, None) is None:
                self._selector.unregister(fd)
            door.listener.close()
        for guest in self._guests.values():
            guest.backlog.clear()
            guest.desk.stop(self._wall)
            self._resumed[guest] = None

    @property
    def drained(self) -> bool:
        """Whether every client of a stopping node has its replies."""
        return not (self._guests or self._lingering)

    # ---- hearing ---------------------------------------------------------------------------

    def on_turn(self, now: Millis, wall: WallMillis) -> None:
        """Time passes: close what was ended, and count the commands of the last second."""
        self._now, self._wall, self.oversized.wall = now, wall, wall
        while self._dismissed:
            self._close(self._dismissed.pop())
        if self._stopping:
            self._lingering.tend(now)
        if self._withheld:
            self._release_withheld(now)
        if self._inputs is not None and self._inputs.waiting:
            self._inputs.reclaim(now)
        if self._resting:
            for fd in [fd for fd, until in self._resting.items() if until <= now]:
                del self._resting[fd]
                self._selector.register(fd, IN)
        passed = now - self._counted_at
        if passed >= config.COMMANDS_LATELY_MS:
            self._counted_at = now
            for door in self._doors.values():
                door.count(passed)

    def _release_withheld(self, now: Millis) -> None:
        """Tell those clients of their refused reads that have stopped sending."""
        for guest, until in list(self._withheld.items()):
            if not until:  # its socket may not have been read for a while
                self._withheld[guest] = now + config.BARRIER_MS_MAX
            elif now >= min(until, guest.heard_at + config.BARRIER_QUIET_MS):
                del self._withheld[guest]
                if self._crowded and guest.backlog:
                    guest.desk.connection.refuse()  # nobody knows what else it has sent
                guest.withheld = False
                guest.barred = len(guest.backlog)
                self._tend_barrier(guest)
                self._resumed[guest] = None
                self._flush(guest, now)

    def _tend_barrier(self, guest: Guest) -> None:
        """Withhold the error of a refused read, or lift the barrier once it has done its work."""
        connection = guest.desk.connection
        if connection.barrier is not None and connection.barrier.grown:
            connection.barrier.grown = False
            guest.withheld = True
            self._withheld.setdefault(guest, 0)
            self._watch(guest)
        elif not (guest.withheld or guest.barred):
            connection.lift_barrier()

    @property
    def kept_bytes(self) -> int:
        """The replies that clients have not taken, and the commands that wait for that."""
        return self.buffered + self._chunks.size

    def cut_deaf(self, now: Millis) -> list[str]:
        """Keep what clients leave unread within its limit. Disconnect those that do nothing at all,
        and return who they were.
        """
        if not (self._unread or self._crowded or self.buffered):
            return []
        guests = [self._guests[fd] for fd in self._unread]
        self.buffered = sum([len(guest.out) + len(guest.backlog) for guest in guests])
        was, self._crowded = self._crowded, self.kept_bytes >= config.PIPELINE_BYTES_MAX
        for guest in guests if was or self._crowded else ():
            if self._crowded and guest.behind and now - guest.moved_at > config.PIPELINE_STALL_MS:
                guest.desk.connection.refuse()
            self._watch(guest)
        deaf = [g for g in guests if g.out and now - g.moved_at > config.UNSENT_MS_MAX]
        who = [
            f"the {guest.door.protocol} client at {guest.visitor(now).address}" for guest in deaf
        ]
        for guest in deaf:
            self._cut_off(guest)
        return who

    def receive(self, now: Millis, wall: WallMillis) -> Iterator[tuple[ClientId, list[Message]]]:
        """What clients ask of the node now."""
        asked, self._asked = self._asked, []
        yield from asked
        resumed, self._resumed = self._resumed, {}
        for guest in resumed:
            try:
                messages = self._resume(guest, now, wall) if guest.name in self.guests else []
            except Exception as bug:  # noqa: BLE001 -- as below
                messages = self._drop(guest, bug)
            if messages:
                yield guest.name, messages
        for guest, data in self._read_ready(now):
            try:
                messages = self._take_in(guest, data, now, wall)
            except Exception as bug:  # noqa: BLE001 -- only this connection's state is in doubt
                messages = self._drop(guest, bug)
            if messages:
                yield guest.name, messages
        if self._lone_messages:
            messages, self._lone_messages = self._lone_messages, []
            yield SHARED, messages

    def _read_ready(self, now: Millis) -> list[tuple[Guest, bytes]]:
        """What the ready sockets hold; no bytes for one that has ended.

        All are read before any is parsed: code that runs between system calls finds the caches cold.
        """
        ready, arrived = self._selected or self._selector.select(0), []
        self._selected = ready[config.TURN_FRAMES_MAX :]
        room = config.TURN_BYTES_MAX
        for key, events in ready[: config.TURN_FRAMES_MAX]:
            if room < 0:
                self._selected = ready[ready.index((key, events)) :]
                break
            if (guest := key.data) is None:
                self._accept(self._doors[key.fd])
                continue
            if events != IN and guest.events & OUT:
                self._flush(guest, now)
            if events & guest.events & IN:
                try:
                    arrived.append((guest, data := guest.socket.recv(config.READ_BYTES)))
                    room -= len(data)
                except BlockingIOError:
                    continue
                except OSError:
                    arrived.append((guest, b""))
                except Exception as bug:  # noqa: BLE001 -- as in `receive`
                    self._drop(guest, bug)
        return arrived

    def _accept(self, door: Door) -> None:
        for _ in range(config.TURN_ACCEPTS_MAX):
            try:
                connection, address = door.listener.accept()
            except OSError as error:
                if error.errno in (errno.EMFILE, errno.ENFILE):
                    self._failed_accepts += 1
                    # The waiting connection would wake the loop without end.
                    self._selector.unregister(door.listener.fileno())
                    self._resting[door.listener.fileno()] = self._now + config.ACCEPT_PAUSE_MS
                return  # nobody else is there
            if not self._has_room(connection):
                self._turn_away(door, connection)
                continue
            with suppress(OSError):  # macOS refuses options once the client has reset it
                tune(connection)
            self._number += 1
            name = ClientId(MARK + b"%d" % self._number)
            desk = (HttpDesk if door.protocol == "dynamodb" else Desk)(
                door.speaks(self._number), self._rng, self._tell, door.lookups, self.oversized
            )
            desk.connection.port = door.counts
            desk.paged_keys = self.paged_keys
            desk.largest_pair_bytes = self.largest_pair_bytes
            desk.connection.buffered = True
            if self._admit is not None:
                try:
                    connection = self._admit(door.protocol, connection, desk.connection)
                except OSError:  # it has gone already
                    connection.close()
                    continue
            guest = Guest(connection, name, desk, door, self._now)
            guest.peer = address[:2]
            door.connections += 1
            door.accepted += 1
            self._guests[connection.fileno()] = self.guests[name] = guest
            self._selector.register(connection.fileno(), IN, guest)

    def _has_room(self, connection: socket.socket) -> bool:
        """Whether a new connection may stay. Warns near the limit."""
        usage = connection.fileno(), len(self._guests)
        if self._now >= self._warn_at and (warning := self._limit.warning(*usage)):
            self._warn_at = self._now + config.WARNING_S * 1000
            self.warnings.append(warning)
        return self._limit.admits(*usage)

    def _turn_away(self, door: Door, connection: socket.socket) -> None:
        """Close a new connection, and say why unless its client may expect TLS."""
        door.rejected += 1
        with connection, suppress(OSError):
            if self._admit is None:
                connection.send(TOO_MANY_CLIENTS[door.protocol], socket.MSG_DONTWAIT)

    def _take_in(self, guest: Guest, data: bytes, now: Millis, wall: WallMillis) -> list[Message]:
        """Parse what a client has sent. The command of one that waits for each reply goes past its
        pipeline, into the list of this turn; what it sends before the reply waits in its backlog.
        """
        door, speaker, guest.moved_at = guest.door, guest.desk.connection, now
        door.received_bytes += len(data)
        guest.heard_at = now
        if self._stopping and data:
            return []  # read all the same, for a client that reads only after it has written
        busy = guest.out or guest.backlog or guest.withheld or speaker.lone
        if data and not (
            busy or now < self._shares_from or guest.input_bytes > config.INPUT_FREE_BYTES
        ):
            speaker.receive_alone(data)
            if speaker.lone is not None:
                self._rid = rid = self._rid + 1
                if (message := guest.desk.ask_alone(rid, wall)) is not None:
                    self._lone[rid] = guest
                    self._lone_messages.append(message)
                    return []
                speaker.enqueue()
            guest.input_bytes += len(data)
            return self._serve(guest, now, wall)
        if guest.backlog or speaker.lone or (data and guest.behind):
            guest.backlog += data
            guest.ended = not data
            self._watch(guest)
            if guest.ended:
                speaker.hang_up()
                self._keeps_listener(guest)
            return []
        if not data:
            guest.ended = True
            self._watch(guest)
        return self._parse(guest, data, now, wall)

    def _parse(self, guest: Guest, data: bytes, now: Millis, wall: WallMillis) -> list[Message]:
        speaker = guest.desk.connection
        if data:
            guest.input_bytes += len(data)
            speaker.receive(data)
        if guest.ended and not guest.backlog:
            speaker.end()
        return self._serve(guest, now, wall)

    def _pauses(self, guest: Guest) -> bool:
        """Whether a client's commands must wait until it reads."""
        return guest.behind and (
            guest.withheld or self._crowded or guest.unsent > len(guest.backlog)
        )

    def _parses(self, guest: Guest) -> bool:
        """Whether more of a client's backlog can be parsed. Refused commands are only counted."""
        speaker = guest.desk.connection
        if not guest.backlog or speaker.lone:
            return False
        return speaker.refused or not (speaker.full or guest.throttled or self._pauses(guest))

    def _resume(self, guest: Guest, now: Millis, wall: WallMillis) -> list[Message]:
        """Go on with what was held back. A refused connection ends when all is said."""
        data, speaker = b"", guest.desk.connection
        if self._parses(guest):
            size = min(guest.barred or config.READ_BYTES, config.READ_BYTES)
            data = bytes(guest.backlog[:size])
            del guest.backlog[:size]
            guest.barred = max(guest.barred - size, 0)
        elif (
            speaker.refused and speaker.idle and not (guest.out or speaker.refusals or guest.ended)
        ):
            with suppress(BlockingIOError, ConnectionError):
                data = guest.socket.recv(config.READ_BYTES)
            guest.ended = not data
        messages = self._parse(guest, data, now, wall)
        self._watch(guest)
        return messages

    def _serve(self, guest: Guest, now: Millis, wall: WallMillis) -> list[Message]:
        """Send what is due to the client, and return what is due to the node."""
        guest.paused = bool(guest.out) and self._pauses(guest)
        errand = guest.desk.take(wall, paused=guest.paused)
        guest.closes = guest.closes or errand.closes
        if guest.input_bytes > config.INPUT_COUNTED_BYTES and self._inputs and not self._stopping:
            self._inputs.update(guest)
        if guest.desk.connection.barrier is not None:
            self._tend_barrier(guest)
        if errand.output:
            if not guest.out:
                guest.moved_at = now
            self._send(guest, errand.output, now)
        elif guest.closes and not guest.out:
            self._close(guest)
        elif guest.changes:
            self._watch(guest)
        if guest.desk.connection.listener is not None and not self._keeps_listener(guest):
            return []  # the node is told that it has gone, and must not register it again
        return errand.messages

    def _keeps_listener(self, guest: Guest) -> bool:
        """Close a subscriber that reads too slowly, or a waiter that has left. False if it is closed."""
        connection = guest.desk.connection
        limit = config.SUBSCRIBER_BUFFER_BYTES
        if guest.unsent > limit and any(connection.subscribed):
            self.warnings.append(
                SLOW_SUBSCRIBER_CLOSED(address=address_text(*guest.peer), limit_mb=limit >> 20)
            )
            self._cut_off(guest)
        elif connection.listener is not None and connection.listener.abandoned:
            owes_replies = self._stopping and guest.out
            if not owes_replies:
                self._close(guest)
        return guest.name in self.guests

    def _shed_subscribers(self) -> None:
        """All clients together have too much unread: close the subscribers that are furthest behind."""
        guests = [self._guests[fd] for fd in self._unread]
        subscribers = [guest for guest in guests if any(guest.desk.connection.subscribed)]
        subscribers.sort(key=lambda guest: guest.unsent)
        limit, closed = config.PIPELINE_BYTES_MAX, 0
        while subscribers and self.kept_bytes > limit * config.SHED_TO_SHARE:
            guest = subscribers.pop()
            self.buffered -= len(guest.out) + len(guest.backlog)
            self._cut_off(guest)
            closed += 1
        self.warnings.append(SLOW_SUBSCRIBERS_CLOSED(limit_mb=limit >> 20, subscribers=closed))

    # ---- answering -------------------------------------------------------------------------

    def hear(self, name: ClientId, messages: list[Message]) -> None:
        """The node's answers to a client."""
        now, wall = self._now, self._wall
        if name == SHARED:
            self._hear_lone(messages, now, wall)
            return
        guest = self.guests.get(name)
        if guest is None:
            return  # it has left
        speaker = guest.desk.connection
        try:
            if speaker.listener is not None and not speaker.idle and has_hung_up(guest.socket):
                speaker.hang_up()  # a pop may follow, and this socket's turn to be read may be far
            guest.desk.hear(messages, wall)
            following = self._serve(guest, now, wall)
        except Exception as bug:  # noqa: BLE001 -- as in `receive`
            following = self._drop(guest, bug)
        if following:
            self._asked.append((name, following))
        if guest.out and self.kept_bytes > config.PIPELINE_BYTES_MAX and any(speaker.subscribed):
            self._shed_subscribers()

    def _hear_lone(self, messages: list[Any], now: Millis, wall: WallMillis) -> None:
        """Pack all replies to lone commands, and then send them."""
        replies = []
        for message in messages:
            guest = self._lone.pop(message.rid, None)
            if guest is None or not (guest.events or guest.name in self.guests):
                continue
            try:
                reply = guest.desk.hear_alone(message, wall)
            except Exception as bug:  # noqa: BLE001 -- as in `receive`
                self._drop(guest, bug)
                continue
            if reply is None:
                self._shares_from = now + config.SHARED_REST_MS
            else:
                replies.append((guest, reply))
            if reply is None or guest.ended or self._stopping:
                self._resumed[guest] = None
        for guest, reply in replies:
            try:
                sent = guest.socket.send(reply) if reply and not guest.out else 0
            except OSError:
                sent = 0  # `_flush` meets the error again, and acts on it
            guest.usage.reply_bytes += sent
            guest.moved_at = now
            if sent < len(reply) or guest.backlog or guest.closes or guest.events != IN:
                self._send(guest, reply[sent:], now)

    def _send(self, guest: Guest, output: bytes, now: Millis) -> None:
        """Send output behind what waits. That of subscribers, and a very large reply, wait in chunks."""
        speaker = guest.desk.connection
        is_subscriber = speaker.listener is not None and any(speaker.subscribed)
        if not (guest.queue or is_subscriber or len(output) > config.UNCHUNKED_BYTES_MAX):
            guest.out += output
            self._flush(guest, now)
            return
        before = len(guest.out)
        if guest.queue or before + len(output) > config.CHUNK_BYTES:
            guest.queue = guest.queue or ChunkQueue(self._chunks)
            guest.queue.extend(output)
            guest.refill()
        else:
            guest.out += output
        self._flush(guest, now)
        self.buffered += len(guest.out) - before

    def _flush(self, guest: Guest, now: Millis) -> None:
        if guest.withheld:
            return self._watch(guest)
        try:
            while guest.out and (sent := guest.socket.send(guest.out)):
                del guest.out[:sent]
                guest.usage.reply_bytes += sent
                guest.moved_at = now
                if guest.out or guest.queue is None:
                    break
                guest.refill()
        except BlockingIOError:
            return self._watch(guest)
        except OSError:  # the client has gone: its replies are dropped, its commands not
            if guest.behind:  # but for those that waited for it to read
                guest.backlog.clear()
                guest.ended = True
                self._resumed[guest] = None
            guest.drop_output()
        if guest.closes and not guest.out:
            return self._close(guest)
        return self._watch(guest) if guest.changes else None

    def _watch(self, guest: Guest) -> None:
        """Wait for what this connection can do next."""
        fd = guest.socket.fileno()
        if fd not in self._guests:
            return
        speaker = guest.desk.connection
        if self._stopping:
            listens = True
        elif speaker.refused:
            listens = not (guest.backlog and self._crowded)
        else:
            has_enough = speaker.full or guest.backlog or guest.throttled
            listens = not (self._crowded if guest.behind else has_enough)
        events = (IN if listens and not guest.ended else 0) | (
            OUT if guest.out and not guest.withheld else 0
        )
        (self._unread.add if guest.out or guest.backlog else self._unread.discard)(fd)
        unpaused = guest.paused and not self._pauses(guest)
        if unpaused or self._parses(guest) or (speaker.refused and speaker.idle and not guest.out):
            self._resumed[guest] = None
        self._select(guest, events)

    def _select(self, guest: Guest, events: int) -> None:
        """Watch a socket for these events. A selector takes none that is watched for nothing."""
        fd, before = guest.socket.fileno(), guest.events
        guest.events = events
        if events == before:
            return
        if not events:
            self._selector.unregister(fd)
        elif not before:
            self._selector.register(fd, events, guest)
        else:
            self._selector.modify(fd, events, guest)

    def _drop(self, guest: Guest, bug: Exception) -> list[Message]:
        """End a connection for a bug of ours. It asks the node nothing more."""
        self.bugs.append(bug)
        self._close(guest)
        return []

    def _cut_off(self, guest: Guest) -> None:
        """Close the connection of a client that reads too slowly."""
        if guest.name in self.guests and any(guest.desk.connection.subscribed):
            guest.door.cut_off += 1
            self.usage_of(guest).cut_off += 1
        self._close(guest)

    def _close(self, guest: Guest) -> None:
        fd = guest.socket.fileno()
        if self._guests.pop(fd, None) is not None:
            del self.guests[guest.name]
            guest.door.connections -= 1
            self._collect(guest)
            if farewell := guest.desk.close():
                self._asked.append((guest.name, farewell))
            self._unread.discard(fd)
            guest.input_bytes = 0
            if self._inputs is not None:
                self._inputs.release(guest)
            self._withheld.pop(guest, None)
            guest.drop_output()
            self._select(guest, 0)
            if self._stopping:
                self._lingering.add(guest.socket, self._now)
            else:
                guest.socket.close()

    def close(self) -> None:
        """Close every connection and every door."""
        for guest in list(self._guests.values()):
            self._close(guest)
        for door in self._doors.values():
            door.listener.close()
        self._lingering.close()
        self._selector.close()
