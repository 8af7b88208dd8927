"""Unread bytes: what this node sent and the other side has not received, as the kernel counts it.

Promises: all clients together leave little more than `UNREAD_BYTES_MAX` in this process, however
many ask and never read. A client that reads is not cut off. Never: costs more than one look for
each `UNREAD_LOOK_BYTES` sent.

    bytes sent ─ bytes that the other side's TCP has acknowledged = unread

    unread is more than what is free of the limit     the client is `slow`: its further requests are refused
    ... and nothing arrives any more                  it is `deaf`: its requests are not even decoded
    nothing has arrived for two seconds               it is disconnected, and so is a deaf one that reads again

ZeroMQ limits a connection's queue in frames, and tells nobody what is in it. But the kernel knows
how many bytes the other side has acknowledged (TCP_INFO in tcp(7)), and ZeroMQ tells on which
descriptor a frame came. The free part shrinks with what others leave unread: one client may leave
much, a hundred may leave little each (dynamic thresholds, Choudhury and Hahne). Where the kernel
does not tell (macOS, some sandboxes) everything counts as read, and there is no limit.
"""

from __future__ import annotations

import itertools
import socket
import struct
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import zmq
import zmq.backend

from kvnode import config
from kvnode.protocol.activity import ClientLabel
from kvnode.protocol.types import Millis

_get: Callable[..., Any] = zmq.backend.Socket.get
"""pyzmq's backend with plain numbers, for the reason given in `transport.py`."""
EVENTS, POLLIN = int(zmq.EVENTS), int(zmq.POLLIN)
NUMBERS = itertools.count()
"""Numbers for the names of monitors: no two may be the same in a process."""
EVENT = struct.Struct("=hi")
"""A monitor's message: event and value (zmq_socket_monitor(3))."""
ACKED = struct.Struct("=Q")
ACKED_AT, INFO_BYTES = 120, 128
"""Where `tcpi_bytes_acked` stands in the kernel's struct, and how many bytes of the struct are
asked for."""
SEGMENTS = struct.Struct("=100xI52xI")
"""`tcpi_total_retrans` and `tcpi_data_segs_out` in the same struct."""
TCP_INFO: int | None = getattr(socket, "TCP_INFO", None) if sys.platform == "linux" else None
"""The option that asks the kernel; None on systems whose kernel has none, or another one."""


class Line:
    """One connection: how many bytes were sent over it, and how many have arrived."""

    __slots__ = (
        "_end",
        "acked",
        "fd",
        "ignored",
        "look_at",
        "moved_at",
        "rests_until",
        "sender",
        "sent",
    )

    def __init__(self, fd: int, user: str = "") -> None:
        """`user` is the identity at the other end, on a secured node."""
        self.fd = fd
        self._end = _look(fd)[0]
        """Address of the other end. If the descriptor leads elsewhere, another connection has it by
        now."""
        host, port = self._end[:2] if isinstance(self._end, tuple) else ("", 0)
        self.sender = ClientLabel("native", host, b"", user), port
        self.sent = 0
        self.acked = 0
        self.look_at = config.UNREAD_LOOK_BYTES
        """Once `sent` is larger than this, it is time to look."""
        self.moved_at: Millis = 0
        """When something was last seen to have arrived."""
        self.rests_until: Millis = 0
        """Until when the connection need not be looked at again."""
        self.ignored = False
        """Whether a request from there was dropped without a look. Then the client must not wait
        for an answer."""

    @property
    def is_open(self) -> bool:
        """Whether the descriptor still leads to that end."""
        return self._end is not None and _look(self.fd)[0] == self._end

    @property
    def unread(self) -> int:
        """Bytes that had not arrived at the last look, and bytes sent since."""
        return self.sent - self.acked

    def look(self, now: Millis) -> bool:
        """Ask the kernel how much has arrived. False if the connection is gone."""
        end, acked = _look(self.fd)
        if not end or end != self._end:
            return False
        if acked is None:
            acked = self.sent
        if acked > self.acked:
            self.moved_at = now
        # The kernel counts ZeroMQ's own bytes (headers, heartbeats), too. Where more has arrived
        # than was sent, the count begins there again.
        self.acked = acked
        self.sent = max(self.sent, acked)
        self.look_at = self.sent + config.UNREAD_LOOK_BYTES
        return True

    @property
    def connected(self) -> bool:
        """Whether the connection is still open. Any thread may ask."""
        return self._end is not None and _look(self.fd)[0] == self._end

    def cut(self) -> None:
        """Close the connection. ZeroMQ notices, and drops what it kept for it."""
        if _look(self.fd)[0] == self._end:
            with suppress(OSError):  # it has just ended by itself
                link = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, self.fd)
                try:
                    link.shutdown(socket.SHUT_RDWR)
                finally:
                    link.detach()


def _look(fd: int) -> tuple[object, int | None]:
    """The other end of a TCP connection, and how many bytes it has acknowledged.

    The first is None where there is no connection, the second where the kernel does not tell.
    """
    try:
        link = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, fd)
    except OSError:  # closed
        return None, 0
    try:
        info = (
            link.getsockopt(socket.IPPROTO_TCP, TCP_INFO, INFO_BYTES)
            if TCP_INFO is not None
            else b""
        )
        return link.getpeername(), ACKED.unpack_from(info, ACKED_AT)[0] if len(
            info
        ) == INFO_BYTES else None
    except OSError:
        return None, 0
    finally:
        link.detach()  # it is ZeroMQ's, and not ours to close


def _segments(fd: int) -> tuple[int, int] | None:
    """The segments with data that a connection has sent, and sent again; None if that is not known."""
    if TCP_INFO is not None:
        with (
            suppress(OSError, struct.error),
            socket.fromfd(fd, socket.AF_INET, socket.SOCK_STREAM) as link,
        ):
            again, sent = SEGMENTS.unpack(
                link.getsockopt(socket.IPPROTO_TCP, TCP_INFO, SEGMENTS.size)
            )
            return sent, again
    return None


class PeerLine:
    """What was sent to a peer on one socket, over whatever connection that has now."""

    __slots__ = ("_line", "_monitor", "_segments", "full", "sent")

    def __init__(self, dealer: zmq.Socket[bytes]) -> None:
        """Watch a socket that is not connected yet: its monitor will tell the descriptor."""
        name = f"inproc://told-{next(NUMBERS)}"
        dealer.monitor(name, zmq.EVENT_CONNECTED)
        self._monitor: zmq.Socket[bytes] = dealer.context.socket(zmq.PAIR)
        # No limit here: ZeroMQ's own thread would wait for room, and every connection with it.
        self._monitor.setsockopt(zmq.RCVHWM, 0)
        self._monitor.connect(name)
        self._line: Line | None = None
        self._segments = (0, 0)
        self.sent = 0
        """Bytes since the last look."""
        self.full = False
        """Whether the peer gets nothing until it has read."""

    def close(self) -> None:
        """Stop watching. The socket is closed."""
        self._monitor.close(0)

    def listen(self) -> None:
        """Learn of new connections. To be called now and then: some peers come and go ten times a
        second.
        """
        while _get(self._monitor, EVENTS) & POLLIN:
            # What was kept for the connection before this one is gone with it.
            self._line = Line(EVENT.unpack(self._monitor.recv_multipart()[0])[1])
            self._segments = (0, 0)

    def take_segments(self) -> tuple[int, int]:
        """The segments with data that were sent since the last call, and those sent again."""
        self.listen()
        counts = _segments(self._line.fd) if self._line and self._line.is_open else None
        if counts is None:
            return 0, 0
        sent, again = self._segments
        self._segments = counts
        return (counts[0] - sent) % (1 << 32), (counts[1] - again) % (1 << 32)

    def look(self) -> bool:
        """Ask how much has arrived. True if the peer must read before it gets more."""
        self.listen()
        line = self._line
        if line is not None:
            line.sent += self.sent
            self.full = line.look(0) and line.unread > config.PEER_BYTES_MAX
        self.sent = 0
        return self.full


class Unread:
    """The connections of clients, and which of them do not keep up."""

    def __init__(self) -> None:
        self.lines: dict[bytes, Line] = {}
        """Every connection from which something came."""
        self._by_fd: dict[int, bytes] = {}
        self.behind: dict[bytes, Line] = {}
        """Connections with much unread at the last look. Empty in good times."""
        self._look_at: Millis = 0
        self.slow: frozenset[bytes] = frozenset()
        """Connections that leave more than their share unread."""
        self.deaf: frozenset[bytes] = frozenset()
        """Those of them that read nothing at all."""

    def begin(self, connection: bytes, fd: int, user: str = "") -> None:
        """Note the first frame of a connection."""
        former = self._by_fd.get(fd)
        if former is not None:  # a descriptor is used again once its connection is closed
            self.lines.pop(former, None)
        self._by_fd[fd] = connection
        self.lines[connection] = Line(fd, user)

    def look(self, connection: bytes, line: Line, now: Millis) -> bool:
        """Look whether the bytes sent to a client arrive. False if its connection is gone."""
        there = line.look(now)
        if there and line.unread > config.UNREAD_LOOK_BYTES and connection not in self.behind:
            line.moved_at = now
            self.behind[connection] = line
        return there

    def left_by(self, connection: bytes, now: Millis) -> int | None:
        """How many bytes a client has not read; None if it is gone."""
        line = self.lines.get(connection)
        if line is None:
            return None
        if line.unread > config.UNREAD_LOOK_BYTES and now >= line.rests_until:
            if not self.look(connection, line, now):
                return None
            if line.moved_at < now:
                line.rests_until = now + config.UNREAD_LOOK_MS
        return line.unread

    @property
    def timed(self) -> bool:
        """Whether `watch` must be called."""
        return bool(self.behind)

    def watch(self, now: Millis) -> int:
        """Look at the connections that do not keep up. Returns how many were disconnected."""
        if now < self._look_at:
            return 0
        self._look_at = now + config.UNREAD_LOOK_MS
        over: list[Line] = []
        for connection, line in list(self.behind.items()):
            there = line.look(now)
            still = now - line.moved_at
            if there and (still > config.UNREAD_MS_MAX or (line.ignored and not still)):
                over.append(line)
            elif there and line.unread > config.UNREAD_LOOK_BYTES:
                continue
            del self.behind[connection]
        free = config.UNREAD_BYTES_MAX - sum(line.unread for line in self.behind.values())
        self.slow = frozenset(c for c, line in self.behind.items() if line.unread > free)
        self.deaf = frozenset(
            c for c in self.slow if now - self.behind[c].moved_at >= 2 * config.UNREAD_LOOK_MS
        )
        for line in over:
            line.cut()
        return len(over)
