"""The client's sockets: one ZeroMQ DEALER for each node, connected when it is first needed.

Promises: a broken connection is noticed as soon as the kernel notices it, not when a deadline
passes. A malformed frame is dropped. Once there is a ring, each frame names the cluster and the
member that it is meant for, and the answers of any other node are kept apart. Links that are
dropped close themselves. Never: blocks.
"""

from __future__ import annotations

import os
import select
import struct
import sys
import threading
import weakref
from collections.abc import Callable, Iterable
from random import SystemRandom
from typing import TYPE_CHECKING, Any, TypeAlias

import zmq
import zmq.backend
from msgspec.structs import replace

from kvnode import config
from kvnode.auth import handshake
from kvnode.net.dialer import Dialer, new_dealer
from kvnode.net.resolver import Resolver, prefetch
from kvnode.protocol.codec import (
    CLIENT,
    PROTOCOL_VERSION,
    Decoder,
    Greeting,
    encode_batches,
    encode_greeting,
)
from kvnode.protocol.requests import ClientReply, ClientRequest, Failed, Got, Welcome, Written
from kvnode.protocol.ring import Ring

if TYPE_CHECKING:
    from kvnode.auth.keyfile import CurveKey

DIAL_S = 1.0
"""How long a new connection may take before it counts as broken."""
MONITOR_EVENT = struct.Struct("=hi")
"""The format of a monitor's message: event and value, as in zmq_socket_monitor(3). pyzmq has a
reader for it, but that one imports asyncio."""
WATCHED = zmq.EVENT_HANDSHAKE_SUCCEEDED | zmq.EVENT_DISCONNECTED | zmq.EVENT_CONNECT_RETRIED
WATCHED |= handshake.FAILED


# pyzmq's backend with plain numbers, for the reason given in `kvnode.shell.transport`.
_recv: Callable[..., bytes] = zmq.backend.Socket.recv
_send: Callable[..., object] = zmq.backend.Socket.send
_get: Callable[..., Any] = zmq.backend.Socket.get
NOBLOCK = int(zmq.NOBLOCK)
EVENTS, RCVMORE, POLLIN = int(zmq.EVENTS), int(zmq.RCVMORE), int(zmq.POLLIN)

OFTEN: TypeAlias = Welcome | Got | Written | Failed
"""What most clients hear, and no more. To learn all replies takes a tenth of the time of a `get`."""

Heard: TypeAlias = list[tuple[str, list[ClientReply]]]
"""Pairs of an address and the messages that came from there."""


class Link:
    """The connection to one node."""

    __slots__ = (
        "address", "backlog", "connected", "dialer", "dialled_at", "greeting", "meant", "monitor",
        "socket", "trusted", "used",
    )  # fmt: skip

    def __init__(
        self, address: str, socket: zmq.Socket[bytes], now: float, key: CurveKey | None
    ) -> None:
        self.address = address
        self.socket = socket
        self.monitor: zmq.Socket[bytes] = socket.get_monitor_socket(WATCHED)
        self.dialer = Dialer(socket, Resolver(address), now, key)
        self.dialled_at = now
        self.meant: Greeting
        self.greeting = b""
        """`meant`, encoded: how each frame begins."""
        self.trusted: Greeting | None = None
        """The last greeting that was found to be of the node that is meant."""
        self.connected = False
        self.used = False
        """Whether anything was sent since the connection broke last. What was not sent cannot have
        arrived."""
        self.backlog: list[bytearray] = []

    def address_to(self, greeting: Greeting, ring: Ring | None) -> None:
        """Mean the member that has this address in the ring, or else any node of its cluster."""
        if ring is not None:
            name = next((m.id for m in ring.members if m.address == self.address), None)
            greeting = replace(greeting, cluster_id=ring.cluster_id)
            if name is not None:
                greeting = replace(greeting, to=name, to_generation=ring.generation(name))
        self.meant, self.greeting, self.trusted = greeting, encode_greeting(greeting), None

    def means(self, node: Greeting) -> bool:
        """Whether the node that greets like this is the one that is meant."""
        meant = self.meant
        return meant.cluster_id in (0, node.cluster_id) and (
            not meant.to or (meant.to, meant.to_generation) == (node.name, node.generation)
        )

    def close(self) -> None:
        """Close both sockets."""
        # With too many unread events ZeroMQ's thread waits, and holds the lock that the next call needs.
        while _get(self.monitor, EVENTS) & POLLIN:
            self.monitor.recv_multipart()
        self.socket.disable_monitor()
        self.socket.close(0)


class Links:
    """All connections of one client."""

    def __init__(self, cluster_id: int = 0, key: CurveKey | None = None) -> None:
        """`cluster_id` names the only cluster whose nodes may answer; 0 if that is not known yet."""
        self._key = key
        self.refusals = handshake.Refusals(keyed=key is not None)
        """Address -> why the node there does not accept this client's key, or its lack of one."""
        self._context = zmq.Context()
        self._links: dict[str, Link] = {}
        # This keeps context and sockets out of the garbage until they are closed. A context that is
        # collected together with its sockets no longer knows them, and waits for them for ever.
        self._close = weakref.finalize(self, _close, self._context, self._links, os.getpid())
        self._close.atexit = False  # a daemon thread may still use them
        self._by_socket: dict[zmq.Socket[bytes], Link] = {}
        self.poller = zmq.Poller()
        self._decoder: Decoder[ClientReply] = Decoder(ClientReply, first=OFTEN)
        chance = SystemRandom()
        self._greeting = Greeting(
            version=PROTOCOL_VERSION,
            cluster_id=cluster_id,
            role=CLIENT,
            name=f"client-{chance.getrandbits(32):08x}",
            boot=chance.getrandbits(32),
        )
        self.ring: Ring | None = None
        """The ring that says who is meant at each address."""
        self.misdirected: list[tuple[str, Greeting, list[ClientReply]]] = []
        """Answers of other nodes than those that were meant. The pump takes them out."""
        self.other_version: int | None = None
        """The protocol version of a node that speaks another one than this client. None while there
        is no such node."""

    def follow(self, ring: Ring | None) -> None:
        """Mean the members of this ring from now on."""
        self.ring = ring
        if ring is not None:
            prefetch(member.address for member in ring.members)
        for link in self._links.values():
            link.address_to(self._greeting, ring)

    def sockets(self) -> list[zmq.Socket[bytes]]:
        """The sockets that have to be watched for answers."""
        return [link.socket for link in self._links.values()]

    def send(self, out: dict[str, list[ClientRequest]], now: float) -> dict[str, bool]:
        """Send batches. What a new connection cannot take yet waits here.

        Returns the addresses whose connection is broken. The value is True if nothing of the batch
        has left.
        """
        broken = {}
        for address, messages in out.items():
            link = self._links.get(address) or self._dial(address, now)
            frames = list(encode_batches(link.greeting, messages, config.CLIENT_BATCH_BYTES))
            link.backlog.extend(frames)
            if not self._push(link) and now - link.dialled_at > DIAL_S:
                broken[address] = len(link.backlog) >= len(frames)
                link.backlog.clear()
        return broken

    def _dial(self, address: str, now: float) -> Link:
        socket = new_dealer(self._context)
        socket.setsockopt(zmq.RCVHWM, config.SEND_HWM)
        link = Link(address, socket, now, self._key)
        link.address_to(self._greeting, self.ring)
        self._links[address] = link
        self._by_socket[socket] = link
        self.poller.register(socket, zmq.POLLIN)
        return link

    def _push(self, link: Link) -> bool:
        """Send what waits for a connection. Returns False while it is not connected."""
        backlog = link.backlog
        while backlog:
            try:
                _send(link.socket, backlog[0], NOBLOCK)
            except zmq.ZMQError:
                return False
            link.used = True
            backlog.pop(0)
        return True

    def poll(self, wait_ms: int) -> list[tuple[zmq.Socket[bytes], int]]:
        """The sockets on which something has arrived, after waiting so long for the first."""
        try:
            return self.poller.poll(wait_ms)
        except OverflowError:
            # pyzmq keeps `time.monotonic` in 32 bits, and a test has frozen that after the year 2038.
            if not self._readable():
                descriptors = select.poll()
                for socket in self._by_socket:
                    descriptors.register(socket.fileno(), select.POLLIN)
                descriptors.poll(wait_ms)
            return self._readable()

    def _readable(self) -> list[tuple[zmq.Socket[bytes], int]]:
        return [(socket, POLLIN) for socket in self._by_socket if _get(socket, EVENTS) & POLLIN]

    def hear(self, ready: Iterable[tuple[zmq.Socket[bytes], int]]) -> Heard:
        """Read everything that has arrived on these sockets."""
        heard: Heard = []
        for socket, _ in ready:
            self._drain(self._by_socket[socket], heard, ready=True)
        return heard

    def look(self, now: float) -> tuple[Heard, dict[str, bool]]:
        """Send what waited for a connection to be made, and find the connections that broke.

        Returns the last messages of the broken ones, and for each broken address whether anything
        was sent there.
        """
        heard: Heard = []
        broken: dict[str, bool] = {}
        for link in self._links.values():
            broke = self._watch(link, now)
            if not link.connected:
                link.dialer.failing(now)
            elif link.trusted is not None:
                link.dialer.connected(now)
            if broke:
                self._drain(link, heard)
                broken[link.address] = link.used
            elif link.backlog and not self._push(link) and now - link.dialled_at > DIAL_S:
                broken[link.address] = link.used
        for address in broken:
            self._links[address].backlog.clear()
            self._links[address].used = False
        return heard, broken

    def redial(self, address: str, now: float) -> None:
        """The wrong node answers at this address: resolve it again, and dial what it stands for."""
        self._links[address].dialer.failing(now)

    @property
    def connected(self) -> set[str]:
        """The addresses to which a connection stands."""
        return {address for address, link in self._links.items() if link.connected}

    def stalled(self, seconds: float) -> None:
        """This process has stood still: new connections get that much longer."""
        for link in self._links.values():
            link.dialled_at += seconds

    @property
    def dialling(self) -> bool:
        """Whether messages wait for a connection to be made, so that `look` should be called
        soon.
        """
        return any(link.backlog for link in self._links.values())

    def _drain(self, link: Link, heard: Heard, *, ready: bool = False) -> None:
        """Read everything that has arrived on a connection. `ready`: it is known that there is
        something, and to ask again would cost as much as to read it.
        """
        socket = link.socket
        for _ in range(config.TURN_FRAMES_MAX):
            if not (ready or _get(socket, EVENTS) & POLLIN):
                return
            ready = False
            frame = _recv(socket, NOBLOCK)
            while _get(socket, RCVMORE):
                frame = _recv(socket, NOBLOCK)
            read = self._decoder.read(frame)
            if read is None:
                continue
            greeting = read.greeting
            if greeting is link.trusted:
                heard.append((link.address, read.messages))
            elif greeting.version != PROTOCOL_VERSION:
                self.other_version = greeting.version
            elif link.means(greeting):
                link.trusted = greeting
                heard.append((link.address, read.messages))
            else:
                link.trusted = None
                self.misdirected.append((link.address, greeting, read.messages))

    def _watch(self, link: Link, now: float) -> bool:
        """Read the events of a connection.

        Returns True if it broke, or if nobody listens at its address and something waits to be
        sent.
        """
        broke = False
        while True:
            try:
                event, value = MONITOR_EVENT.unpack(link.monitor.recv_multipart(zmq.NOBLOCK)[0])
            except zmq.Again:
                return broke
            if event == zmq.EVENT_HANDSHAKE_SUCCEEDED:
                link.connected = True
                broke = False
                self.refusals.succeeded(link.address)
            elif event & handshake.FAILED:
                if link.dialer.handshake_failed(event, now):
                    self.refusals.failed(link.address, event, value)
                broke = broke or (bool(link.backlog) and not link.dialer.tries_other_key(now))
            elif event == zmq.EVENT_CONNECT_RETRIED:
                broke = broke or (bool(link.backlog) and not link.dialer.tries_other_key(now))
            elif link.connected:
                link.connected = False
                broke = True

    def close(self) -> None:
        """Close all connections at once, without waiting for what is unsent."""
        self._close()


def _close(context: zmq.Context[zmq.Socket[bytes]], links: dict[str, Link], pid: int) -> None:
    """Close the sockets of a `Links`, also of one that is being collected."""
    if os.getpid() != pid:
        return  # they are the parent's, and ZeroMQ's threads are not in this process
    for link in links.values():
        link.close()
    links.clear()
    if isinstance(sys.exc_info()[1], KeyboardInterrupt):
        # It may have struck while a socket was being made. Only the traceback holds that socket
        # now, and the context waits for its end.
        threading.Thread(target=context.destroy, args=(0,), name="closer", daemon=True).start()
    else:
        context.destroy(0)
