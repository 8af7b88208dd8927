"""What the kernel knows of a client's TCP connection.

Promises: no call blocks. Never: decides when to close (`fronts/ports/closing.py` does).
"""

from __future__ import annotations

import fcntl
import select
import socket
import sys
import termios

HANGUP = getattr(select, "POLLRDHUP", select.POLLHUP)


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


def has_undelivered(connection: socket.socket) -> bool:
    """Whether the client's kernel has yet to acknowledge bytes that were sent."""
    try:
        return any(fcntl.ioctl(connection, termios.TIOCOUTQ, bytes(4)))
    except OSError:  # only Linux tells
        return False
