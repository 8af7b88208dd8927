"""The end of a client's TCP connection: noticing it, and closing without losing replies.

Promises: a lingering socket stays open until its replies have arrived. Never: blocks.

A socket that is closed while its client still sends is reset, and the kernel then drops the replies that
it has not delivered. So only the sending side is shut down at first, and further input is discarded.
"""

from __future__ import annotations

import fcntl
import os
import select
import socket
import sys
import termios
from contextlib import suppress

from kvnode import config
from kvnode.protocol.types import Millis

HANGUP = getattr(select, "POLLRDHUP", select.POLLHUP)
DISCARD_BYTES = 1024 * 1024


def has_hung_up(connection: socket.socket) -> bool:
    """Whether the client has closed its side, even if that is behind bytes that are not read yet."""
    poller = select.poll()
    poller.register(connection, HANGUP)
    return bool(poller.poll(0))


def unread_bytes(connection: socket.socket) -> int:
    """How many bytes have arrived from the client, and are not read yet."""
    try:
        return int.from_bytes(fcntl.ioctl(connection, termios.FIONREAD, bytes(4)), sys.byteorder)
    except OSError:
        return 0


def _has_undelivered(connection: socket.socket) -> bool:
    try:
        return any(fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4)))
    except OSError:  # only Linux tells
        return False


class LingeringSockets:
    """Connections whose last reply is with the kernel."""

    def __init__(self) -> None:
        self._quiet_since: dict[socket.socket, Millis] = {}
        self._tend_at: Millis = 0

    def __len__(self) -> int:
        return len(self._quiet_since)

    def add(self, connection: socket.socket, now: Millis) -> None:
        """Close a connection, with its TLS if it has any, and keep its socket."""
        with suppress(OSError):  # it is reset already
            with connection:
                plain = socket.socket(fileno=os.dup(connection.fileno()))
            self._quiet_since[plain] = now
            plain.setblocking(False)
            plain.shutdown(socket.SHUT_WR)

    def tend(self, now: Millis) -> None:
        """Discard input, and close the sockets that can lose nothing any more."""
        if now < self._tend_at:
            return
        self._tend_at = now + config.SLOW_TICK_MS
        scratch = bytearray(DISCARD_BYTES)
        for connection, since in list(self._quiet_since.items()):
            try:
                done = not connection.recv_into(scratch)
                self._quiet_since[connection] = now
            except BlockingIOError:
                done = now - since >= config.STOP_QUIET_MS and not _has_undelivered(connection)
            except OSError:
                done = True
            if done:
                del self._quiet_since[connection]
                connection.close()

    def close(self) -> None:
        """Close all sockets."""
        while self._quiet_since:
            self._quiet_since.popitem()[0].close()
