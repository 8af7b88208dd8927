"""The transport: batches of messages over ZeroMQ, one frame for each peer and turn.

Promises: it never blocks. What cannot be handed over is counted and reported as lost. A malformed,
foreign or oversized frame is dropped and counted.
Never: accepts a frame of another cluster, or decides who is a member: the node does.

    ROUTER  one, bound: hears everyone, and answers clients
    DEALER  two to each peer, for data and control: what this node says to it. They set no routing id.
            With one, a restarted peer would be ignored until its old connection is found dead.

Each message is one frame (`protocol/codec.py`). With ZeroMQ's option `IMMEDIATE` a peer that is not
connected refuses at once; otherwise messages would wait for it without end.
"""

from __future__ import annotations

import time
from collections import Counter, deque
from collections.abc import Callable, Iterable
from typing import Any

import zmq
import zmq.backend

from kvnode import config
from kvnode.core.state.outbox import Sends
from kvnode.protocol.codec import (
    CLIENT,
    NODE,
    PROTOCOL_VERSION,
    Decoder,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.messages import CONTROL, Message, Put
from kvnode.protocol.ring import Member, Ring
from kvnode.protocol.types import Address, NodeId
from kvnode.shell.doors import Doors
from kvnode.shell.sharing import Received, Sharing
from kvnode.shell.unread import PeerLine, Unread

# The hot path calls pyzmq's backend with plain numbers. The comfortable interface (enums, defaults,
# an exception when nothing is there) costs one to four microseconds a call.
_recv: Callable[..., bytes] = zmq.backend.Socket.recv
_send: Callable[..., object] = zmq.backend.Socket.send
_get: Callable[..., Any] = zmq.backend.Socket.get
NOBLOCK = int(zmq.NOBLOCK)
SNDMORE = int(zmq.NOBLOCK | zmq.SNDMORE)
EVENTS, RCVMORE = int(zmq.EVENTS), int(zmq.RCVMORE)
POLLIN, POLLOUT = int(zmq.POLLIN), int(zmq.POLLOUT)


class Transport:
    """This node's sockets."""

    def __init__(self, me: NodeId, boot: int, listen: str) -> None:
        self._me = me
        self._boot = boot
        self._context = zmq.Context()
        self._router = self._context.socket(zmq.ROUTER)
        self._tune(self._router)
        self._router.setsockopt(zmq.ROUTER_MANDATORY, 1)
        self._data: dict[NodeId, zmq.Socket[bytes]] = {}
        self._control: dict[NodeId, zmq.Socket[bytes]] = {}
        self._told: dict[NodeId, PeerLine] = {}
        """Peer -> how much of the data sent to it has not arrived yet."""
        self._addresses: dict[NodeId, str] = {}
        self._former: dict[NodeId, str] = {}
        self._cluster_id = 0
        self._greeting = b""
        self._decoder: Decoder[Message] = Decoder(Message)
        self.unread = Unread()
        """The record of who does not read what this node says."""
        self.sharing = Sharing(self.unread, self._accept)
        """The queues of clients that ask for more than fits into one turn."""
        self.drained = True
        """Whether the last `receive` left nothing behind."""
        self._kept: dict[NodeId, deque[tuple[float, zmq.Socket[bytes], bytearray]]] = {}
        self.counters: Counter[str] = Counter()
        self.doors: Doors | None = None
        """Where clients come in that do not speak our protocol, if they may."""
        try:
            self._router.setsockopt(zmq.IPV6, listen.startswith("["))
            self._router.bind(f"tcp://{listen}")
        except zmq.ZMQError:
            self.close()
            raise

    @property
    def router(self) -> zmq.Socket[bytes]:
        """The socket to poll."""
        return self._router

    def join_ring(self, ring: Ring, outside: tuple[Member, ...] = ()) -> list[NodeId]:
        """Speak for this ring's cluster, to its members and to the nodes known outside. Returns
        those that cannot be dialled.

        A former member is spoken to only if it asks, and until the ring changes again.
        """
        self._cluster_id = ring.cluster_id
        self._greeting = encode_greeting(
            Greeting(
                version=PROTOCOL_VERSION,
                cluster_id=ring.cluster_id,
                role=NODE,
                name=self._me,
                boot=self._boot,
            )
        )
        wanted = {m.id: m.address for m in (*outside, *ring.members) if m.id != self._me}
        self._former = {
            m.id: m.address for m in ring.removed if m.id not in wanted and m.id != self._me
        }
        for peer in [p for p in self._addresses if wanted.get(p) != self._addresses[p]]:
            self._data.pop(peer).close(0)
            self._told.pop(peer).close()
            self._control.pop(peer).close(0)
            del self._addresses[peer]
        missing = [peer for peer in wanted if peer not in self._addresses]
        return [peer for peer in missing if not self._reach(peer, wanted[peer])]

    def _reach(self, peer: NodeId, address: str) -> bool:
        """Dial a peer. False if its address cannot be dialled: then nothing is ever sent to it."""
        data, control = self._context.socket(zmq.DEALER), self._context.socket(zmq.DEALER)
        told = PeerLine(data)
        try:
            self._dial(data, address)
            self._dial(control, address)
        except (zmq.ZMQError, UnicodeError):
            data.close(0)
            told.close()
            control.close(0)
            self.counters["undialled"] += 1
            return False
        self._addresses[peer], self._data[peer], self._control[peer] = address, data, control
        self._told[peer] = told
        return True

    def _dial(self, dealer: zmq.Socket[bytes], address: str) -> None:
        self._tune(dealer)
        dealer.setsockopt(zmq.IMMEDIATE, 1)
        dealer.setsockopt(zmq.RECONNECT_IVL, config.REDIAL_MS)
        dealer.setsockopt(zmq.RECONNECT_IVL_MAX, config.REDIAL_MS_MAX)
        dealer.setsockopt(zmq.IPV6, address.startswith("["))  # else `localhost` might mean ::1
        dealer.connect(f"tcp://{address}")

    def _tune(self, socket: zmq.Socket[bytes]) -> None:
        socket.setsockopt(zmq.LINGER, 0)
        socket.setsockopt(zmq.SNDHWM, config.SEND_HWM)
        socket.setsockopt(zmq.RCVHWM, config.RECEIVE_HWM)
        socket.setsockopt(zmq.MAXMSGSIZE, config.FRAME_BYTES_MAX)
        socket.setsockopt(zmq.HANDSHAKE_IVL, config.HANDSHAKE_MS)
        # TCP itself notices a dead connection. ZeroMQ's heartbeats are off: libzmq 4.3 aborts the
        # process if it must answer one on a connection that broke while nobody read from it
        # (zeromq/libzmq#4841).
        socket.setsockopt(zmq.TCP_KEEPALIVE, 1)
        socket.setsockopt(zmq.TCP_KEEPALIVE_IDLE, config.KEEPALIVE_S)
        socket.setsockopt(zmq.TCP_KEEPALIVE_INTVL, config.KEEPALIVE_S)
        socket.setsockopt(zmq.TCP_KEEPALIVE_CNT, config.KEEPALIVES)
        socket.setsockopt(zmq.TCP_MAXRT, config.KEEPALIVES * config.KEEPALIVE_S * 1000)

    # ---- hearing ---------------------------------------------------------------------------

    def receive(self) -> list[Received]:
        """The messages that have arrived, up to a limit, control messages first. To be called when
        the router is ready.
        """
        data: list[Received] = []
        control: list[Received] = []
        router, unread, waiting = self._router, self.unread, self.sharing.queues
        now = time.monotonic_ns() / 1e6
        size = asked = 0
        self.drained = False
        for turn in range(config.TURN_FRAMES_MAX):
            if size > config.TURN_BYTES_MAX:
                break
            if turn and not _get(router, EVENTS) & POLLIN:
                self.drained = True
                break
            try:
                connection = _recv(router, NOBLOCK)
            except zmq.Again:  # it was called without need
                self.drained = True
                break
            frame = (
                _recv(router, NOBLOCK) if connection in unread.lines else self._first(connection)
            )
            size += len(frame)
            if connection in unread.deaf:
                # Not even decoded. The client is disconnected soon, and so learns that nobody will
                # answer this.
                unread.lines[connection].ignored = True
                received = self._drop("unread")
            elif connection in waiting:
                self.sharing.keep(connection, frame, now)
                received = None
            else:
                received = self._accept(connection, frame)
            while _get(router, RCVMORE):
                # A message of ours has one frame. Who sends more is not one of us.
                _recv(router, NOBLOCK)
                received = self._drop("malformed")
            if received is not None:
                sender, messages = received
                if isinstance(sender, str):
                    size += config.MESSAGE_BYTES_MIN * len(messages)
                    first = messages[0] if messages else None
                    (control if type(first) in CONTROL else data).append(received)
                else:
                    asked += len(messages)
                    data.append(received)
        if asked > config.TURN_REQUESTS or waiting:
            data = self.sharing.share(data, now)
        return control + data if control else data

    def _first(self, connection: bytes) -> bytes:
        """The first frame of a new connection. It tells the connection's descriptor."""
        frame = self._router.recv(zmq.NOBLOCK, copy=False)
        self.unread.begin(connection, int(frame["__fd"]))
        return frame.bytes

    def _accept(self, connection: bytes, frame: bytes) -> Received | None:
        """The sender and messages of a frame; None if the frame is dropped."""
        read = self._decoder.read(frame)
        if read is None:
            return self._drop("malformed")
        greeting, messages, dropped = read
        if dropped:
            self.counters["dropped_messages"] += dropped
        if greeting.version != PROTOCOL_VERSION:
            return self._drop("other_version")
        if greeting.role == NODE:
            if greeting.cluster_id != self._cluster_id:
                return self._drop("foreign")
            peer = NodeId(greeting.name)
            if peer in self._former and peer not in self._addresses:
                self._reach(peer, self._former.pop(peer))
            return peer, messages
        if greeting.role != CLIENT or greeting.cluster_id not in (0, self._cluster_id):
            return self._drop("foreign")
        return connection, messages

    def _drop(self, why: str) -> Received | None:
        self.counters["dropped_" + why] += 1
        return None

    # ---- speaking --------------------------------------------------------------------------

    def tell(self, control: Sends) -> list[NodeId]:
        """Hand over control messages. They leave at once or never. Returns the peers that could not
        take theirs.
        """
        for told in self._told.values():
            told.listen()
        lost: list[NodeId] = []
        for to, messages in control.items():
            if not isinstance(to, str):
                self._send_client(to, messages)
                continue
            dealer = self._control.get(NodeId(to))
            try:
                for frame in encode_batches(self._greeting, messages) if dealer is not None else ():
                    _send(dealer, frame, NOBLOCK)
            except zmq.ZMQError:
                lost.append(NodeId(to))
        return lost

    def send(self, sends: Iterable[tuple[Address, list[Message]]]) -> list[NodeId]:
        """Hand over batches. Returns the peers that could not take theirs."""
        lost: list[NodeId] = []
        for to, messages in sends:
            if isinstance(to, str):
                if not self._send_peer(NodeId(to), messages):
                    lost.append(NodeId(to))
            else:
                self._send_client(to, messages)
        return lost

    def connected(self, peer: NodeId) -> bool:
        """Whether the connection to a peer stands. It falls in the moment in which a process ends,
        long before the silence is noticed.
        """
        dealer = self._control.get(peer)
        return dealer is not None and bool(_get(dealer, EVENTS) & POLLOUT)

    def send_damaged(
        self, peer: NodeId, messages: list[Message], damage: Callable[[bytearray, int], bytes]
    ) -> None:
        """Send a batch whose frames `damage` has spoilt, for fault injection. Its second argument
        is where the batch begins.
        """
        dealer = self._data.get(peer)
        for frame in encode_batches(self._greeting, messages) if dealer is not None else ():
            try:
                _send(dealer, damage(frame, len(self._greeting)), NOBLOCK)
            except zmq.ZMQError:
                self.counters["lost"] += len(messages)

    def _send_peer(self, peer: NodeId, messages: list[Message]) -> bool:
        """Hand a batch to a peer. Returns False if the peer does not read, or is not connected. In
        the second case the batch is kept for a moment.
        """
        dealer = self._data.get(peer)
        if dealer is None:
            self.counters["lost"] += len(messages)
            return False
        if peer in self._kept:
            self.retry()
            if peer in self._kept:  # what waits for others does not matter
                return self._keep_all(peer, dealer, messages)
        told = self._told[peer]
        if told.full and told.look():
            self.counters["lost"] += len(messages)
            return False
        for frame in encode_batches(self._greeting, messages):
            try:
                _send(dealer, frame, NOBLOCK)
            except zmq.ZMQError:
                return self._keep_all(peer, dealer, messages)
            told.sent += len(frame)
        if told.sent > config.PEER_LOOK_BYTES:
            told.look()
        return True

    def _keep_all(self, peer: NodeId, dealer: zmq.Socket[bytes], messages: list[Message]) -> bool:
        """Keep a batch for a moment, without clients' puts. Those count as lost: another owner is
        asked for them, so this one must not carry them out later.
        """
        kept = [message for message in messages if type(message) is not Put]
        for frame in encode_batches(self._greeting, kept) if kept else ():
            self._keep(peer, dealer, frame)
        return False

    def _keep(self, peer: NodeId, dealer: zmq.Socket[bytes], frame: bytearray) -> None:
        kept = self._kept.setdefault(peer, deque())
        size = len(frame) + sum(len(earlier) for _, _, earlier in kept)
        while kept and (len(kept) >= config.KEPT_FRAMES_MAX or size > config.KEPT_BYTES_MAX):
            size -= len(kept.popleft()[2])
            self.counters["lost"] += 1
        kept.append((time.monotonic() + config.KEPT_MS / 1000, dealer, frame))

    @property
    def keeping(self) -> bool:
        """Whether frames wait for a connection to come up. If so, call `retry` soon."""
        return bool(self._kept)

    def retry(self) -> bool:
        """Send the frames of peers whose connection has come up. True when none is left.

        A restarted peer asks before our connection to it is up again. Without this its first
        requests would get no answer before their deadline.
        """
        now = time.monotonic()
        for peer, kept in list(self._kept.items()):
            while kept:
                expires, dealer, frame = kept[0]
                if expires <= now or dealer.closed:
                    self.counters["lost"] += 1
                else:
                    try:
                        _send(dealer, frame, NOBLOCK)
                    except zmq.ZMQError:
                        break
                kept.popleft()
            if not kept:
                del self._kept[peer]
        return not self._kept

    def _send_client(self, client: bytes, messages: list[Message]) -> None:
        if self.doors is not None and client in self.doors.guests:
            return self.doors.hear(client, messages)
        line = self.unread.lines.get(client)
        for frame in encode_batches(self._greeting, messages, config.CLIENT_BATCH_BYTES):
            try:
                _send(self._router, client, SNDMORE)
                _send(self._router, frame, NOBLOCK)
            except zmq.ZMQError:
                self.counters["clients_gone"] += 1
                return None
            self.sharing.told += len(frame)
            if line is not None:
                line.sent += len(frame)
        # After the last frame, not before the next one: who asks once may never be told more.
        if line is not None and line.sent > line.look_at:
            self.unread.look(client, line, time.monotonic_ns() / 1e6)
        return None

    def close(self) -> None:
        """Close every socket, listed here or not. One that was left open would keep this waiting
        for ever.
        """
        self._context.destroy(linger=0)
